//! `./plumbline order`.

use std::{path::Path, str::FromStr, time::Duration};

use contracts::{
    InvalidQuantity, InvalidSku, OrderId, Quantity, Sku, Timestamp,
    order::{Order, OrderStatus, PlaceOrder, RejectionReason, RequestedOrderLine, TimelineEntry},
    rest::{Page, Problem},
};
use reqwest::{Client, Response};
use serde::de::DeserializeOwned;

use crate::{
    CommandError,
    output::{self, Cell, Style, Table},
    shop_options::ShopOptions,
};

/// Place an order, wait for its decision and show its timeline
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(after_help = "Examples:
  ./plumbline order 85123A=6 22423=1
  ./plumbline order 85123A=6 --customer 17850 --key my-order-1    the key makes a retry safe
  ./plumbline order 85123A=6 --order-url http://127.0.0.1:8081    on an external shop
  ./plumbline order show ID --json                                an earlier order")]
pub(crate) struct OrderCommand {
    #[command(subcommand)]
    action: Option<OrderAction>,

    /// Product and quantity
    #[arg(value_name = "SKU=QTY", required = true)]
    lines: Vec<LineArgument>,

    /// Customer ID
    #[arg(long, value_name = "ID")]
    customer: Option<String>,

    /// Idempotency key; makes it safe to repeat the command
    #[arg(long, value_name = "KEY")]
    key: Option<String>,

    /// Seconds to wait for the decision
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u8).range(..=30))]
    wait: u8,

    #[command(flatten)]
    common: CommonOptions,
}

#[derive(Debug, clap::Subcommand)]
enum OrderAction {
    /// Show an order and its timeline
    Show {
        /// Order ID
        id: OrderId,

        #[command(flatten)]
        common: CommonOptions,
    },
}

#[derive(Debug, clap::Args)]
struct CommonOptions {
    /// Print the order and its timeline as JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    shop: ShopOptions,
}

#[derive(Debug, Clone)]
struct LineArgument {
    sku: Sku,
    quantity: Quantity,
}

#[derive(Debug, thiserror::Error)]
enum InvalidLineArgument {
    #[error("expected SKU=QUANTITY, e.g. 85123A=6")]
    Form,
    #[error("the SKU {0}")]
    Sku(#[from] InvalidSku),
    #[error("the quantity {0}")]
    Quantity(#[from] InvalidQuantity),
}

impl FromStr for LineArgument {
    type Err = InvalidLineArgument;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (sku, quantity) = text.rsplit_once('=').ok_or(InvalidLineArgument::Form)?;
        let number: i64 = quantity.parse().map_err(|_| InvalidQuantity)?;
        Ok(Self { sku: sku.parse()?, quantity: number.try_into()? })
    }
}

impl OrderCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        let CommonOptions { json, shop } =
            self.action.as_ref().map_or(&self.common, |OrderAction::Show { common, .. }| common);
        let base = shop.order_urls(data_dir).await?.swap_remove(0);
        let client = client(&base);
        let (order, trace) = match &self.action {
            None => self.place(&client, &base).await?,
            Some(OrderAction::Show { id, .. }) => {
                let url = format!("{base}/orders/{id}");
                (read_response(&url, client.get(&url).send().await).await?, None)
            }
        };
        let timeline = timeline(&client, &base, order.id).await?;
        if *json {
            let all = serde_json::json!({ "order": order, "timeline": timeline, "trace_id": trace });
            return Ok(output::line(serde_json::to_string_pretty(&all)?)?);
        }
        output::line(render(&order, &timeline, output::colour()).trim_end())?;
        if let (Some(trace), Some(page)) = (trace, shop.traces(data_dir).await) {
            output::line(format_args!("\ntrace {page}/trace/{trace}"))?;
        }
        Ok(())
    }

    async fn place(&self, client: &Client, base: &str) -> Result<(Order, Option<String>), HttpError> {
        let url = format!("{base}/orders");
        let body = PlaceOrder {
            customer_id: self.customer.clone(),
            lines: self.lines.iter().map(LineArgument::to_body).collect(),
        };
        let timeout = Duration::from_secs(u64::from(self.wait) + 5);
        let mut request = client.post(&url).header("Prefer", format!("wait={}", self.wait)).timeout(timeout);
        if let Some(key) = &self.key {
            request = request.header("Idempotency-Key", key);
        }
        let response = request.json(&body).send().await;
        let trace = response.as_ref().ok().and_then(trace_id);
        Ok((read_response(&url, response).await?, trace))
    }
}

/// Returns a client that uses `http_proxy` only for other machines.
fn client(base: &str) -> Client {
    let builder = Client::builder().timeout(Duration::from_secs(10));
    let is_local = driver::Targets::parse([base]).is_ok();
    if is_local { builder.no_proxy() } else { builder }.build().expect("a client without TLS can always be built")
}

/// Returns the trace ID in the `traceresponse` header, which contains version, trace ID, span ID and flags.
fn trace_id(response: &Response) -> Option<String> {
    let context = response.headers().get("traceresponse")?.to_str().ok()?;
    context.split('-').nth(1).map(str::to_owned)
}

impl LineArgument {
    fn to_body(&self) -> RequestedOrderLine {
        RequestedOrderLine::new(&self.sku, self.quantity.get())
    }
}

async fn timeline(client: &Client, base: &str, id: OrderId) -> Result<Vec<TimelineEntry>, HttpError> {
    let url = format!("{base}/orders/{id}/timeline");
    let page: Page<TimelineEntry> = read_response(&url, client.get(&url).send().await).await?;
    Ok(page.items)
}

fn render(order: &Order, timeline: &[TimelineEntry], colour: bool) -> String {
    let style = match order.status {
        OrderStatus::Confirmed => Style::Success,
        OrderStatus::Pending => Style::Warning,
        OrderStatus::Rejected | OrderStatus::Cancelled => Style::Error,
    };
    let status = style.paint(order.status.as_str(), colour);
    let mut text = format!("order {}  {status}  {}\n\n{}\n", order.id, order.total, lines(order).render(colour));
    if let Some(rejection) = &order.rejection {
        text += &format!("\n{}\n", explain(rejection));
    }
    text + "\n" + &timeline_table(timeline).render(colour)
}

fn lines(order: &Order) -> Table {
    let mut table = Table::new([Cell::text("SKU"), Cell::number("QUANTITY"), Cell::number("PRICE")]);
    for line in &order.lines {
        table.row([Cell::text(&line.sku), Cell::number(line.quantity), Cell::number(line.unit_price)]);
    }
    table
}

fn explain(rejection: &RejectionReason) -> String {
    match rejection {
        RejectionReason::ReservationExpired => "the reservation expired before the order was confirmed".to_owned(),
        RejectionReason::InsufficientStock { lines } => {
            let shortages = lines.iter().map(|line| {
                format!(
                    "insufficient stock of {}: {} requested, {} available",
                    line.sku, line.requested, line.available
                )
            });
            shortages.collect::<Vec<_>>().join("\n")
        }
    }
}

/// Formats the timeline with the time since its first entry.
fn timeline_table(timeline: &[TimelineEntry]) -> Table {
    let mut table =
        Table::new([Cell::text("STEP"), Cell::text("SERVICE"), Cell::number("ELAPSED"), Cell::text("TIME")]);
    let first: Option<Timestamp> = timeline.first().map(|entry| entry.at);
    for entry in timeline {
        let micros = first.map_or(0, |first| entry.at.micros_since(first));
        let sign = if micros < 0 { "-" } else { "" };
        let after = output::format_duration(Duration::from_micros(micros.unsigned_abs()));
        let step = serde_json::to_value(entry.step).ok().and_then(|step| step.as_str().map(str::to_owned));
        table.row([
            Cell::text(step.unwrap_or_default()),
            Cell::text(&entry.service),
            Cell::number(format_args!("{sign}{after}")),
            Cell::text(entry.at).styled(Style::Dim),
        ]);
    }
    table
}

/// An error from a request to a service.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HttpError {
    #[error("no response from {url}: {source}")]
    NoResponse { url: String, source: reqwest::Error },
    /// An error response with problem details.
    #[error("{url} returned status {status}: {}", explain_problem(.problem))]
    Problem { url: String, status: u16, problem: Box<Problem> },
    /// The body can't be parsed.
    #[error("invalid response from {url} (status {status}): {source}")]
    InvalidResponse { url: String, status: u16, source: reqwest::Error },
}

fn explain_problem(problem: &Problem) -> String {
    let errors = problem.errors.iter().map(|error| {
        let place = error.pointer.as_deref().or(error.parameter.as_deref()).unwrap_or_default();
        format!("\n  {place}: {}", error.detail)
    });
    format!("{}{}", problem.detail, errors.collect::<String>())
}

/// Returns the body of a successful response.
async fn read_response<T: DeserializeOwned>(
    url: &str,
    response: Result<Response, reqwest::Error>,
) -> Result<T, HttpError> {
    let response = response.map_err(|source| HttpError::NoResponse { url: url.to_owned(), source })?;
    let status = response.status();
    let invalid = |source| HttpError::InvalidResponse { url: url.to_owned(), status: status.as_u16(), source };
    if status.is_success() {
        return response.json().await.map_err(invalid);
    }
    let problem = Box::new(response.json().await.map_err(invalid)?);
    Err(HttpError::Problem { url: url.to_owned(), status: status.as_u16(), problem })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_parsed_as_sku_and_quantity() {
        let line: LineArgument = "BAG 500=12".parse().unwrap();
        assert_eq!((line.sku.as_str(), line.quantity.get()), ("BAG 500", 12));
        for (text, reason) in [("85123A", "SKU=QUANTITY"), ("=1", "SKU"), ("A=0", "quantity"), ("A=1.5", "quantity")] {
            let error = text.parse::<LineArgument>().unwrap_err().to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
