//! A relay session: reads frames, sends them and deletes the acknowledged ones, all concurrently.

use std::{collections::BTreeMap, time::Duration};

use contracts::{Timestamp, event::Topic};
use rdkafka::error::KafkaError;
use sqlx::{Connection, PgConnection, postgres::PgConnectOptions};
use telemetry::context::TraceContext;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout_at},
};
use tokio_util::sync::CancellationToken;

use super::{
    Config, Waker,
    buckets::OwnedBuckets,
    producer::{FrameDelivery, Producer},
};
use crate::{
    crash,
    database::with_timeout,
    metric_definitions::METRICS,
    outbox::{Frame, FrameDecodeError, OutboxMessage},
    trace,
};

/// Reading pauses while this many messages are unacknowledged, to bound memory while Kafka is slow.
const MAX_IN_FLIGHT: i64 = 20_000;
/// How long a session waits for acknowledgements at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The relay pauses for this multiple of the usual read duration, so it is busy at most a ninth of the time. When
/// processors are overloaded, reads take longer, and each then covers more frames.
const PAUSE_FACTOR: u32 = 8;
const MAX_PAUSE: Duration = Duration::from_millis(32);

/// Uses `id <> ALL(in flight)` instead of `id > last`, because IDs become visible out of order and a skipped row would
/// be lost. The primary key serves both the order and the search; rows of other buckets are few and are filtered out.
const SELECT_FRAMES: &str = "SELECT id, written_at, messages FROM outbox
     WHERE bucket = ANY($1) AND id <> ALL($2) ORDER BY id LIMIT $3";
/// Connection option that disables synchronous commit, for the connection that deletes frames. Frames that reappear
/// after a crash of the database are sent again, as they are when a relay dies between acknowledgement and deletion.
const ASYNC_COMMIT: [(&str, &str); 1] = [("synchronous_commit", "off")];
const DELETE_FRAMES: &str = "DELETE FROM outbox WHERE id = ANY($1)";

#[derive(Debug, thiserror::Error)]
pub(super) enum SessionError {
    #[error("database: {0}")]
    Database(#[from] sqlx::Error),
    #[error("Kafka: {0}")]
    Kafka(#[from] KafkaError),
    #[error("fatal Kafka producer error: {0}")]
    Fatal(String),
    #[error("outbox row {id}: {source}")]
    Frame { id: i64, source: FrameDecodeError },
    #[error("failed to deliver all messages of outbox row {id}")]
    Undelivered { id: i64 },
    #[error("the task that deletes acknowledged outbox rows stopped")]
    DeleterStopped,
}

/// Runs a session until it fails (`Err`) or the relay is stopped (`Ok`).
pub(super) async fn run(
    config: &Config,
    waker: &Waker,
    owned: OwnedBuckets,
    stopped: CancellationToken,
) -> Result<(), SessionError> {
    let (delivered, acknowledged) = mpsc::unbounded_channel();
    let producer = Producer::new(config, delivered)?;
    let reader = connect(&config.database, &[]).await?;
    let (deleted_sender, deleted) = mpsc::unbounded_channel();
    let deleting = connect(&config.database, &ASYNC_COMMIT).await?;
    let deleter = tokio::spawn(delete_acknowledged(deleting, acknowledged, deleted_sender));
    let mut session = RelaySession { config, producer, reader, in_flight: BTreeMap::new(), messages: 0, deleted };
    let result = session.relay(waker, owned, stopped).await;
    METRICS.relay_in_flight.add(-session.messages, &[]);
    drop(session);
    match deleter.await {
        Ok(Err(error)) => Err(error),
        _ => result,
    }
}

struct RelaySession<'a> {
    config: &'a Config,
    producer: Producer,
    reader: PgConnection,
    /// Frames that are sent but not deleted yet, with their number of messages.
    in_flight: BTreeMap<i64, i64>,
    messages: i64,
    deleted: mpsc::UnboundedReceiver<Vec<i64>>,
}

impl RelaySession<'_> {
    async fn relay(
        &mut self,
        waker: &Waker,
        mut owned: OwnedBuckets,
        stopped: CancellationToken,
    ) -> Result<(), SessionError> {
        let (mut not_before, mut pacer) = (Instant::now(), ReadPacer::default());
        while !stopped.is_cancelled() {
            sleep_until(not_before).await;
            let started_at = Instant::now();
            let max_frames = self.config.pacing.max_frames.count();
            let buckets: Vec<i16> = owned.borrow_and_update().iter().map(|&bucket| bucket as i16).collect();
            let sent = if buckets.is_empty() || self.messages >= MAX_IN_FLIGHT {
                0
            } else {
                self.send_frames(&buckets, max_frames).await?
            };
            if sent == max_frames {
                self.remove_deleted()?;
                not_before = Instant::now();
                continue;
            }
            not_before = pacer.next_read(started_at, Instant::now(), self.config.pacing.min_read_interval.get());
            tokio::select! {
                () = waker.0.notified() => {}
                () = tokio::time::sleep(self.config.poll_interval) => {}
                ids = self.deleted.recv() => self.remove_in_flight(&ids.ok_or(SessionError::DeleterStopped)?),
                _ = owned.changed() => {}
                () = stopped.cancelled() => {}
            }
            self.remove_deleted()?;
            if let Some(reason) = self.producer.fatal_error() {
                return Err(SessionError::Fatal(reason));
            }
        }
        self.drain().await
    }

    /// Reads the next frames and passes them to the producer. Returns their number.
    async fn send_frames(&mut self, buckets: &[i16], max_frames: usize) -> Result<usize, SessionError> {
        let in_flight: Vec<i64> = self.in_flight.keys().copied().collect();
        let rows: Vec<(i64, time::OffsetDateTime, Vec<u8>)> = with_timeout(
            sqlx::query_as(SELECT_FRAMES)
                .bind(buckets)
                .bind(in_flight)
                .bind(max_frames as i64)
                .fetch_all(&mut self.reader),
        )
        .await?;
        for (id, written_at, bytes) in &rows {
            let mut messages = Frame::decode(bytes).map_err(|source| SessionError::Frame { id: *id, source })?;
            messages.iter_mut().for_each(OutboxMessage::shrink_dead_letter);
            let dwell = trace::duration(Timestamp::now().micros_since(Timestamp::from(*written_at)));
            METRICS.outbox_dwell.record(dwell, sampled_trace(&messages));
            crash::point("relay.before-send");
            let count = messages.len() as i64;
            self.in_flight.insert(*id, count);
            self.messages += count;
            METRICS.relay_in_flight.add(count, &[]);
            self.producer.send(*id, &messages, dwell).await?;
            count_sent(&messages, &self.config.topics);
        }
        Ok(rows.len())
    }

    fn remove_deleted(&mut self) -> Result<(), SessionError> {
        loop {
            match self.deleted.try_recv() {
                Ok(ids) => self.remove_in_flight(&ids),
                Err(mpsc::error::TryRecvError::Empty) => return Ok(()),
                Err(mpsc::error::TryRecvError::Disconnected) => return Err(SessionError::DeleterStopped),
            }
        }
    }

    fn remove_in_flight(&mut self, ids: &[i64]) {
        for id in ids {
            if let Some(count) = self.in_flight.remove(id) {
                self.messages -= count;
                METRICS.relay_in_flight.add(-count, &[]);
            }
        }
    }

    async fn drain(&mut self) -> Result<(), SessionError> {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        while !self.in_flight.is_empty() {
            match timeout_at(deadline, self.deleted.recv()).await {
                Ok(Some(ids)) => self.remove_in_flight(&ids),
                Ok(None) => return Err(SessionError::DeleterStopped),
                Err(_) => {
                    tracing::warn!(
                        frames = self.in_flight.len(),
                        "stopped with unacknowledged frames; they will be sent again"
                    );
                    break;
                }
            }
        }
        Ok(())
    }
}

/// The schedule of outbox reads, derived from the duration of recent reads.
#[derive(Debug, Default)]
struct ReadPacer {
    /// Moving average of the read duration. Each read counts one eighth, so a single slow one has little effect.
    average_duration: Duration,
}

impl ReadPacer {
    /// Returns the time of the next read, after a read from `started_at` until `ended_at`.
    fn next_read(&mut self, started_at: Instant, ended_at: Instant, min_read_interval: Duration) -> Instant {
        self.average_duration = (self.average_duration * 7 + (ended_at - started_at)) / 8;
        (started_at + min_read_interval).max(ended_at + MAX_PAUSE.min(self.average_duration * PAUSE_FACTOR))
    }
}

/// Returns the first sampled trace context of a frame.
fn sampled_trace(messages: &[OutboxMessage<'_>]) -> Option<TraceContext> {
    messages.iter().find_map(|message| match message {
        OutboxMessage::Event { trace, .. } => trace.filter(|trace| trace.is_sampled()),
        OutboxMessage::DeadLetter { .. } => None,
    })
}

fn count_sent(messages: &[OutboxMessage<'_>], topics: &crate::TopicNames) {
    for topic in Topic::ALL {
        let of_topic =
            |message: &&OutboxMessage<'_>| matches!(message, OutboxMessage::Event { topic: t, .. } if *t == topic);
        let count = messages.iter().filter(of_topic).count() as u64;
        if count > 0 {
            METRICS.sent(topics.name(topic), count);
        }
    }
}

/// Deletes acknowledged frames, many per statement, until the session and its producer have ended.
async fn delete_acknowledged(
    mut connection: PgConnection,
    mut acknowledged: mpsc::UnboundedReceiver<FrameDelivery>,
    deleted: mpsc::UnboundedSender<Vec<i64>>,
) -> Result<(), SessionError> {
    let mut batch = Vec::new();
    while acknowledged.recv_many(&mut batch, 1_000).await > 0 {
        if let Some(undelivered) = batch.iter().find(|frame| frame.failed) {
            return Err(SessionError::Undelivered { id: undelivered.id });
        }
        crash::point("relay.acknowledged");
        let ids: Vec<i64> = batch.drain(..).map(|frame| frame.id).collect();
        with_timeout(sqlx::query(DELETE_FRAMES).bind(&ids).execute(&mut connection)).await?;
        if deleted.send(ids).is_err() {
            break;
        }
    }
    Ok(())
}

/// Connects with scans disabled, so that the primary key is always used: the outbox is empty when the statements are
/// planned, but may be large later.
async fn connect(database: &PgConnectOptions, additional: &[(&str, &str)]) -> Result<PgConnection, sqlx::Error> {
    let without_scans = [("enable_seqscan", "off"), ("enable_bitmapscan", "off")];
    let options = database.clone().options(without_scans.iter().chain(additional).copied());
    with_timeout(PgConnection::connect_with(&options)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_pause_grows_with_the_usual_read_duration_but_not_after_one_slow_read() {
        let (mut pacer, started_at) = (ReadPacer::default(), Instant::now());
        let mut next_read =
            |duration: Duration| pacer.next_read(started_at, started_at + duration, 8 * MS) - started_at;
        assert_eq!(next_read(MS / 2), 8 * MS, "the minimum interval is longer");
        assert_eq!(next_read(4 * MS).max(8 * MS + MS / 2), 8 * MS + MS / 2, "a single slow read has little effect");
        for _ in 0..50 {
            next_read(3 * MS);
        }
        assert!((next_read(3 * MS).as_secs_f64() * 1e3 - 27.0).abs() < 0.5, "{:?}", next_read(3 * MS));
        for _ in 0..50 {
            next_read(100 * MS);
        }
        assert_eq!(next_read(100 * MS), 132 * MS);
    }
}
