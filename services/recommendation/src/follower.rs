//! Copies the model from the instance that builds it.

use std::time::Duration;

use coordination::{
    Backoff,
    discovery::{self, Instances},
    election::{self, Candidate, Observer},
};
use reqwest::Client;
use service::health::Component;
use telemetry::{
    context::TRACEPARENT,
    names::{http, rpc},
    spans,
};
use tokio::time::{Instant, sleep};

use crate::{
    builder::DUTY,
    metric_definitions::METRICS,
    model::Model,
    shared_model::{ModelDelta, SharedModel},
};

/// Interval between polls. The copy is at most this much older than the original, plus the time of a request.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Backoff after failures.
const RETRY_BACKOFF: Backoff = Backoff::new(POLL_INTERVAL, Duration::from_secs(1));
/// Timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Polls the builder for new orders.
pub struct ModelFollower {
    leader: Observer,
    instances: Instances,
    http: Client,
    model: SharedModel,
    component: Component,
    /// Build id and position of the last response.
    position: Option<(u64, u64)>,
    /// A new build while it is loading. Requests use the previous one until then.
    next: Option<Model>,
    backoff: Backoff,
    last_response: Instant,
}

/// Reason the model could not be fetched.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("no instance builds the model")]
    NoBuilder,
    #[error(transparent)]
    Http(#[from] reqwest::Error),
}

impl ModelFollower {
    /// Creates a follower. The component becomes ready when the first build is complete.
    ///
    /// Must be called within a runtime.
    pub fn new(candidate: &Candidate, model: SharedModel, component: Component) -> Self {
        let Candidate { cluster, service, .. } = candidate;
        Self {
            leader: election::observe(cluster, &candidate.election(&DUTY)),
            instances: discovery::watch(cluster, service),
            http: Client::builder().no_proxy().build().expect("a client without TLS can always be built"),
            model,
            component,
            position: None,
            next: None,
            backoff: RETRY_BACKOFF,
            last_response: Instant::now(),
        }
    }

    /// Fetches the whole model again, for example after a change of the window size.
    pub fn reset(&mut self) {
        (self.position, self.next) = (None, None);
    }

    /// Returns the time since the last response.
    pub fn time_since_response(&self) -> Duration {
        self.last_response.elapsed()
    }

    /// Fetches new orders once and adds them to a model with this window size. Then waits if there are no more. Cancel
    /// safe.
    pub async fn poll(&mut self, window: usize) {
        match self.fetch().await {
            Ok(delta) => {
                self.backoff.reset();
                self.last_response = Instant::now();
                let complete = delta.complete;
                self.apply(delta, window);
                if complete {
                    sleep(POLL_INTERVAL).await;
                }
            }
            Err(error) => {
                METRICS.follow_failures.add(1, &[]);
                tracing::debug!(%error, "fetching the model failed");
                self.backoff.wait().await;
            }
        }
    }

    async fn fetch(&self) -> Result<ModelDelta, Error> {
        let leader = self.leader.leader().ok_or(Error::NoBuilder)?;
        let builder = self.instances.list().into_iter().find(|instance| instance.id.as_str() == leader.candidate);
        let builder = builder.ok_or(Error::NoBuilder)?;
        let query = self.position.map(|(build, position)| format!("?build={build}&position={position}"));
        let url = format!("http://{}/model{}", builder.address, query.unwrap_or_default());
        // Loading a whole build is rare and always recorded; the ten polls per second only if they fail or are slow.
        let mut span = spans::client("GET").only_notable(self.position.is_some()).start();
        span.set(http::REQUEST_METHOD, "GET");
        span.set(http::URL_FULL, &url);
        if let Some((address, port)) = builder.address.rsplit_once(':') {
            span.set(rpc::SERVER_ADDRESS, address);
            span.set(rpc::SERVER_PORT, port.parse().unwrap_or(0));
        }
        let mut request = self.http.get(url).timeout(REQUEST_TIMEOUT);
        if let Some(context) = span.context() {
            request = request.header(TRACEPARENT, context.to_header().as_str());
        }
        let result = async {
            let response = request.send().await?;
            span.set(http::RESPONSE_STATUS_CODE, i64::from(response.status().as_u16()));
            response.error_for_status()?.json().await
        };
        let result = result.await;
        if let Err(error) = &result {
            let class = if error.is_timeout() { "timeout" } else { "http" };
            span.fail(class, error);
        }
        Ok(result?)
    }

    fn apply(&mut self, delta: ModelDelta, window: usize) {
        let ModelDelta { build, orders, position, complete } = delta;
        if self.position.is_none_or(|(current, _)| current != build) {
            self.next = Some(Model::new(window));
        }
        self.position = Some((build, position));
        match self.next.take() {
            None => self.model.add_orders(orders.iter().map(|order| (order.order_id, &order.skus))),
            Some(mut next) => {
                for order in &orders {
                    next.add_order(order.order_id, &order.skus);
                }
                if complete {
                    self.model.replace(next, None);
                    self.component.ready();
                } else {
                    self.next = Some(next);
                }
            }
        }
    }
}
