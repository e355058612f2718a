//! A consumer session: one membership in the group, from loading the inbox offsets until they are contradicted.

use std::{collections::BTreeSet, fmt::Display, sync::Arc};

use rdkafka::error::KafkaError;
use sqlx::PgPool;
use tokio::{task::spawn_blocking, time::sleep};
use tokio_util::sync::CancellationToken;

use super::{
    Config, Handler,
    buffer::{BufferReader, MessageBuffer},
    fetcher::Fetcher,
    offsets::InboxOffsets,
    processor::{BatchBuilder, BatchProcessor},
};
use crate::RETRY_BACKOFF;

pub(super) struct Session {
    offsets: Arc<InboxOffsets>,
    fetcher: Arc<Fetcher>,
    ended: CancellationToken,
}

/// Runs one session after another until the consumer is stopped.
pub(super) async fn run_all(
    first: Session,
    config: Config,
    inbox: PgPool,
    handler: impl Handler,
    stopped: CancellationToken,
) {
    let mut next = Some(first);
    while let Some(session) = next {
        let offsets = session.offsets.clone();
        session.run(&config, &handler).await;
        let restart = async {
            retry(|| offsets.reset_diverged()).await;
            retry(|| async { Session::new(&config, &inbox, &stopped) }).await
        };
        next = stopped.run_until_cancelled(restart).await;
    }
}

impl Session {
    pub(super) fn new(config: &Config, inbox: &PgPool, stopped: &CancellationToken) -> Result<Self, KafkaError> {
        let ended = stopped.child_token();
        let offsets = Arc::new(InboxOffsets::new(inbox.clone(), config.clone(), ended.clone()));
        Ok(Self { fetcher: Arc::new(Fetcher::new(config, offsets.clone())?), offsets, ended })
    }

    async fn run(self, config: &Config, handler: &impl Handler) {
        let Self { offsets, fetcher, ended } = self;
        let partitions: BTreeSet<_> = config
            .subscribed
            .iter()
            .flat_map(|&topic| (0..i32::from(topic.partitions())).map(move |n| (topic, n)))
            .collect();
        let load = async {
            retry(|| offsets.refresh(partitions.clone())).await;
            // If Kafka doesn't answer, the monitor tries again.
            offsets.verify().await;
        };
        ended.run_until_cancelled(load).await;

        // The next batch fills up while one is being processed.
        let buffer = Arc::<MessageBuffer>::default();
        let fetch_thread = fetcher.clone().spawn(&config.batching, buffer.clone(), ended.clone());
        let builder = BatchBuilder { offsets: offsets.clone(), fetcher: fetcher.clone(), group: config.group.clone() };
        let reader = BufferReader { buffer, settings: config.batching.clone() };
        tokio::select! {

            () = offsets.monitor() => {}
            () = BatchProcessor::new(builder, reader, handler).run(ended) => {}
        }
        // Dropping the client blocks until it has left the group. A thread that panicked has already logged it.
        let _ = spawn_blocking(move || drop((fetch_thread.join(), fetcher))).await;
    }
}

async fn retry<T, E: Display, F: Future<Output = Result<T, E>>>(attempt: impl Fn() -> F) -> T {
    let mut backoff = RETRY_BACKOFF;
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => tracing::warn!(%error, "failed to start the consumer, retrying"),
        }
        sleep(backoff.next_delay()).await;
    }
}
