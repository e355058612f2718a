//! `./plumbline up` and `./plumbline down`.

use std::{path::Path, time::Duration};

use local::shop::{PartEvent, Service};

use crate::{
    CommandError,
    control::{self, ControlError, ControlRequest, ShopStatus},
    data_folder::{self, DataFolderLock},
    detached,
    output::{self, Style},
    shop_options,
    start_options::StartOptions,
    supervisor::{self, SupervisorEvent},
    undo,
};

/// Time for the supervisor to exit after all parts have stopped.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Start the shop: databases, Kafka, coordinators and services
#[derive(Debug, clap::Args)]
#[command(after_help = "Services inherit PLUMBLINE_* and OTEL_* environment variables; see `plumbline-order --help`.

Examples:
  ./plumbline up                                       in the foreground, until Ctrl-C
  ./plumbline up -d --instances order=2,inventory=3    in the background, until `./plumbline down`
  ./plumbline up -d --replica                          with a replica of PostgreSQL, see `./plumbline replica`
  ./plumbline up --jaeger                              with Jaeger instead of the built-in trace store
  ./plumbline up -d --data-dir /tmp/b --port-offset 1000    a second shop on the same machine")]
pub(crate) struct UpCommand {
    /// Run in the background; returns when the shop is ready
    #[arg(short, long)]
    detach: bool,

    #[command(flatten)]
    start_options: StartOptions,
}

impl UpCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        if self.detach {
            let shop_status = start_detached(data_dir, &self.start_options).await?;
            output::line(format_args!("\n{}\n\nStop it with `./plumbline down`.", summary(&shop_status)))?;
            return Ok(());
        }
        let folder = data_dir.to_owned();
        supervisor::run(data_dir, &self.start_options, move |event| {
            // The shop keeps running even if nobody reads the output.
            let _ = match event {
                SupervisorEvent::Part(event) => show(&event),
                SupervisorEvent::Ready(shop_status) => {
                    let folder = folder.clone();
                    tokio::spawn(async move { undo::recover(&folder).await });
                    output::line(format_args!("\n{}\n\nPress Ctrl-C to stop.", summary(&shop_status)))
                }
            };
        })
        .await?;
        Ok(())
    }
}

/// Starts a shop in the background and prints its progress.
pub(crate) async fn start_detached(data_dir: &Path, options: &StartOptions) -> Result<ShopStatus, CommandError> {
    let shown = detached::start(data_dir, options, |event| drop(show(&event)));
    let shop_status = shown.await?;
    undo::recover(data_dir).await;
    Ok(shop_status)
}

/// Stops the shop and waits until its supervisor has exited.
pub(crate) async fn down(data_dir: &Path) -> Result<(), CommandError> {
    match control::send_request(data_dir, &ControlRequest::Stop, |event| drop(show(&event))).await {
        // A supervisor that is still starting doesn't accept requests yet, but handles signals.
        Err(ControlError::NotListening { pid, .. }) => detached::terminate(pid),
        // The supervisor exits right after its response, or another command has already stopped it.
        Ok(_) | Err(ControlError::Ended { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    if control::wait_until_stopped(data_dir, TIMEOUT).await {
        return Ok(output::line("stopped")?);
    }
    let pid = DataFolderLock::owner(data_dir).ok().flatten().unwrap_or(0);
    Err(CommandError::StillRunning { pid, log: data_folder::supervisor_log(data_dir) })
}

fn show(event: &PartEvent) -> std::io::Result<()> {
    let colour = output::colour();
    let done = Style::Success.paint(&format!("{:<9}", event.action.to_string()), colour);
    let detail = Style::Dim.paint(&event.detail, colour);
    let took = if event.took.is_zero() { String::new() } else { output::format_duration(event.took) };
    output::line(format!("{:<18}{done}{took:>12}   {detail}", event.part).trim_end())
}

/// Returns the addresses of a running shop as text.
pub(crate) fn summary(shop_status: &ShopStatus) -> String {
    let mut lines = vec![format!("ready in {}", output::format_duration(shop_status.started_in))];
    for (service, addresses) in &shop_status.endpoints.services {
        let urls: Vec<String> = addresses.iter().map(|address| format!("http://{address}")).collect();
        let docs = if *service == Service::Order { "  (API page: /docs)" } else { "" };
        lines.push(format!("{:<18}{}{docs}", service.name(), urls.join("  ")));
    }
    if !shop_status.endpoints.coordinators.is_empty() {
        lines.push(format!("{:<18}{}", "coordinators", shop_options::coordinator_urls(shop_status).join("  ")));
    }
    if let Some(address) = shop_status.endpoints.traces {
        lines.push(format!("{:<18}http://{address}", "traces"));
    }
    lines.push(format!("{:<18}{}", "operator token", shop_status.endpoints.operator_token.display()));
    lines.join("\n")
}
