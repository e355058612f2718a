//! Metrics of this member, served in Prometheus's text format with etcd's names.

use std::{
    collections::BTreeMap,
    fmt::{Display, Write as _},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use crate::{engine::Engine, grpc::methods::Method, version};

/// Number of buckets of a [`Histogram`]. The limits double from 1 ms to 8.192 s, as in etcd.
const BUCKETS: usize = 14;

/// Metrics recorded while the member runs. Others are read from the engine on request.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Pending calls.
    pub pending: Gauge,
    /// Proposals that timed out.
    pub failed: Gauge,
    /// Reads that timed out.
    pub slow_reads: Gauge,
    /// Durations of log writes, including the sync.
    pub fsync: Histogram,
    /// Time from receiving a proposal to applying it on this member.
    pub commit: Histogram,
    /// Time to save a snapshot.
    pub snapshot: Histogram,
    /// Durations of the steps that applied entries to the store.
    pub(crate) apply: Histogram,
    pub(crate) client_sent: Gauge,
    pub(crate) client_received: Gauge,
    pub(crate) calls: Family<&'static Method, CallMetrics>,
    pub(crate) peers: Family<u64, PeerMetrics>,
}

#[derive(Debug, Default)]
pub(crate) struct CallMetrics {
    pub(crate) started: u64,
    /// By status code.
    pub(crate) handled: [u64; 17],
    pub(crate) duration: Histogram,
}

#[derive(Debug, Default)]
pub(crate) struct PeerMetrics {
    pub(crate) sent_bytes: usize,
    pub(crate) received_bytes: usize,
    pub(crate) failures: usize,
    pub(crate) round_trip: Histogram,
}

/// Metrics by label, created at their first use.
#[derive(Debug)]
pub(crate) struct Family<K, M>(Mutex<BTreeMap<K, M>>);

impl<K, M> Default for Family<K, M> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord, M: Default> Family<K, M> {
    pub(crate) fn with(&self, key: K, update: impl FnOnce(&mut M)) {
        update(self.all().entry(key).or_default());
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<K, M>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A counter or gauge.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    /// Sets the value.
    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    /// Adds one.
    pub fn count(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn add(&self, amount: usize) {
        self.0.fetch_add(amount as u64, Ordering::Relaxed);
    }

    /// Returns the value.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A histogram of durations.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BUCKETS],
    count: AtomicU64,
    nanos: AtomicU64,
}

impl Histogram {
    /// Records a duration.
    pub fn observe(&self, duration: Duration) {
        let millis = duration.as_secs_f64() * 1_000.0;
        if let Some(bucket) = (0..BUCKETS).find(|bucket| millis <= f64::from(1_u32 << bucket)) {
            self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        }
        self.count.fetch_add(1, Ordering::Relaxed);
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        self.nanos.fetch_add(nanos, Ordering::Relaxed);
    }

    /// Returns the cumulative buckets with their upper limits in seconds, the number of durations, and their sum in
    /// seconds.
    #[must_use]
    pub fn read(&self) -> (Vec<(f64, u64)>, u64, f64) {
        let mut total = 0;
        let cumulative = self.buckets.iter().enumerate().map(|(index, bucket)| {
            total += bucket.load(Ordering::Relaxed);
            (f64::from(1_u32 << index) / 1_000.0, total)
        });
        let buckets = cumulative.collect();
        let sum = Duration::from_nanos(self.nanos.load(Ordering::Relaxed)).as_secs_f64();
        (buckets, self.count.load(Ordering::Relaxed), sum)
    }
}

/// Returns the text of `/metrics`.
pub(crate) fn text(engine: &Engine) -> String {
    let mut metrics = MetricsText(String::new());
    metrics.raft(engine);
    metrics.log(engine);
    metrics.store(engine);
    metrics.disk(engine);
    metrics.clients(engine.metrics());
    metrics.peers(engine.metrics());
    metrics.process();
    metrics.0
}

struct MetricsText(String);

impl MetricsText {
    fn raft(&mut self, engine: &Engine) {
        let status = engine.status();
        let metrics = engine.metrics();
        let changes = engine.leadership().borrow().changes;
        let member = engine.identity().member_id;
        let learner = engine.store().members().get(member).is_some_and(|member| member.is_learner);
        self.gauge("etcd_server_has_leader", "1 if this member knows a leader.", u8::from(status.leader != 0));
        self.gauge("etcd_server_is_leader", "1 if this member leads.", u8::from(status.is_leader));
        self.gauge("etcd_server_is_learner", "1 if this member is a learner.", u8::from(learner));
        self.counter("etcd_server_leader_changes_seen_total", "Leaders this member has known.", changes);
        self.gauge("etcd_server_proposals_committed_total", "Committed log entries.", status.committed);
        self.gauge("etcd_server_proposals_applied_total", "Applied log entries.", status.applied);
        self.gauge("etcd_server_proposals_pending", "Calls waiting for Raft.", metrics.pending.get());
        self.counter("etcd_server_proposals_failed_total", "Proposals that timed out.", metrics.failed.get());
        self.counter(
            "etcd_server_slow_read_indexes_total",
            "Linearizable reads that timed out.",
            metrics.slow_reads.get(),
        );
        self.labelled("etcd_server_id", "This member's ID, as a label.", &format!("server_id=\"{member:x}\""));
        self.labelled(
            "etcd_server_version",
            "The implemented etcd release, as a label.",
            &format!("server_version=\"{}\"", version::ETCD),
        );
        self.labelled(
            "etcd_cluster_version",
            "Its major and minor version, as a label.",
            &format!("cluster_version=\"{}\"", &version::CLUSTER[..3]),
        );
    }

    /// Metrics that etcd does not have.
    fn log(&mut self, engine: &Engine) {
        let (status, metrics) = (engine.status(), engine.metrics());
        self.gauge("plumbline_raft_term", "The current term.", status.term);
        self.gauge("plumbline_raft_last_index", "Index of the last log entry.", status.last);
        self.gauge(
            "plumbline_raft_committed_index",
            "Index of the last entry known to be committed.",
            status.committed,
        );
        self.gauge("plumbline_raft_applied_index", "Index of the last entry applied to the store.", status.applied);
        self.histogram(
            "plumbline_raft_commit_duration_seconds",
            "Time from receiving a proposal to applying it on this member.",
            &metrics.commit,
        );
    }

    fn store(&mut self, engine: &Engine) {
        let (size, in_use, revision, compacted) = {
            let store = engine.store();
            (store.size(), store.size_in_use(), store.revision(), store.compact_revision())
        };
        self.gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the store.", size);
        self.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the store without compacted history.", in_use);
        self.gauge("etcd_debugging_mvcc_current_revision", "Latest revision.", revision);
        self.gauge("etcd_debugging_mvcc_compact_revision", "Revision up to which history is compacted.", compacted);
        self.gauge(
            "etcd_server_quota_backend_bytes",
            "Size at which writes are rejected.",
            engine.limits().quota_bytes,
        );
    }

    fn disk(&mut self, engine: &Engine) {
        let metrics = engine.metrics();
        self.histogram("etcd_disk_wal_fsync_duration_seconds", "Time to write and sync the log.", &metrics.fsync);
        self.histogram(
            "etcd_disk_backend_commit_duration_seconds",
            "Time to apply entries to the store, which is in memory.",
            &metrics.apply,
        );
        self.histogram("etcd_snap_db_save_total_duration_seconds", "Time to save a snapshot.", &metrics.snapshot);
    }

    fn clients(&mut self, metrics: &Metrics) {
        self.counter("etcd_network_client_grpc_sent_bytes_total", "Size of responses.", metrics.client_sent.get());
        self.counter(
            "etcd_network_client_grpc_received_bytes_total",
            "Size of requests.",
            metrics.client_received.get(),
        );
        let all = metrics.calls.all();
        let calls = all.iter().map(|(method, calls)| {
            let (service, name) = method.names();
            (format!(r#"grpc_method="{name}",grpc_service="{service}",grpc_type="{}""#, method.kind), calls)
        });
        // All codes from the first call on, so that `rate` sees the first failure.
        let handled = calls.clone().flat_map(|(labels, calls)| {
            (0..)
                .zip(calls.handled)
                .map(move |(code, count)| (format!(r#"grpc_code="{}",{labels}"#, code_name(code)), count))
        });
        self.counters("grpc_server_handled_total", "Finished calls.", handled);
        self.counters(
            "grpc_server_started_total",
            "Started calls.",
            calls.clone().map(|(labels, calls)| (labels, calls.started)),
        );
        self.histograms(
            "grpc_server_handling_seconds",
            "Duration of calls.",
            calls.map(|(labels, calls)| (labels, &calls.duration)),
        );
    }

    fn peers(&mut self, metrics: &Metrics) {
        let all = metrics.peers.all();
        let peers = |label: &'static str| all.iter().map(move |(id, peer)| (format!(r#"{label}="{id:x}""#), peer));
        let sent = peers("To").map(|(labels, peer)| (labels, peer.sent_bytes));
        self.counters("etcd_network_peer_sent_bytes_total", "Size of sent Raft messages.", sent);
        let received = peers("From").map(|(labels, peer)| (labels, peer.received_bytes));
        self.counters("etcd_network_peer_received_bytes_total", "Size of received Raft messages.", received);
        let failures = peers("To").map(|(labels, peer)| (labels, peer.failures));
        self.counters("etcd_network_peer_sent_failures_total", "Lost and failed connections.", failures);
        let round_trips = peers("To").map(|(labels, peer)| (labels, &peer.round_trip));
        self.histograms("etcd_network_peer_round_trip_time_seconds", "Duration of pings.", round_trips);
    }

    fn process(&mut self) {
        if let Some(pages) = resident_pages() {
            self.gauge("process_resident_memory_bytes", "Resident memory size in bytes.", pages * 4_096);
        }
        if let Ok(open) = std::fs::read_dir("/proc/self/fd") {
            self.gauge("process_open_fds", "Number of open file descriptors.", open.count());
        }
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        let _written_to_memory = write!(self.0, "# HELP {name} {help}\n# TYPE {name} gauge\n{name} {value}\n");
    }

    fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        let _written_to_memory = write!(self.0, "# HELP {name} {help}\n# TYPE {name} counter\n{name} {value}\n");
    }

    fn labelled(&mut self, name: &str, help: &str, label: &str) {
        let _written_to_memory = write!(self.0, "# HELP {name} {help}\n# TYPE {name} gauge\n{name}{{{label}}} 1\n");
    }

    fn counters(&mut self, name: &str, help: &str, series: impl Iterator<Item = (String, impl Display)>) {
        let _written_to_memory = write!(self.0, "# HELP {name} {help}\n# TYPE {name} counter\n");
        self.0.extend(series.map(|(labels, value)| format!("{name}{{{labels}}} {value}\n")));
    }

    fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) {
        self.histograms(name, help, [(String::new(), histogram)].into_iter());
    }

    fn histograms<'a>(&mut self, name: &str, help: &str, series: impl Iterator<Item = (String, &'a Histogram)>) {
        let _written_to_memory = write!(self.0, "# HELP {name} {help}\n# TYPE {name} histogram\n");
        for (labels, histogram) in series {
            let (buckets, count, sum) = histogram.read();
            let (before, only) =
                if labels.is_empty() { Default::default() } else { (format!("{labels},"), format!("{{{labels}}}")) };
            let buckets = buckets
                .into_iter()
                .map(|(limit, total)| (limit.to_string(), total))
                .chain([("+Inf".to_owned(), count)]);
            self.0.extend(buckets.map(|(limit, total)| format!("{name}_bucket{{{before}le=\"{limit}\"}} {total}\n")));
            let _written_to_memory = write!(self.0, "{name}_sum{only} {sum}\n{name}_count{only} {count}\n");
        }
    }
}

/// Returns the name of a status code in gRPC for Go.
fn code_name(code: i32) -> String {
    match tonic::Code::from(code) {
        tonic::Code::Ok => "OK".to_owned(),
        tonic::Code::Cancelled => "Canceled".to_owned(),
        other => format!("{other:?}"),
    }
}

/// Returns the number of resident pages, the second field of the file (proc(5)).
fn resident_pages() -> Option<u64> {
    std::fs::read_to_string("/proc/self/statm").ok()?.split(' ').nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative() {
        let histogram = Histogram::default();
        for millis in [1, 3, 20_000] {
            histogram.observe(Duration::from_millis(millis));
        }
        let (buckets, count, sum) = histogram.read();
        assert_eq!(buckets[..3], [(0.001, 1), (0.002, 1), (0.004, 2)]);
        assert_eq!((buckets[BUCKETS - 1], count), ((8.192, 2), 3));
        assert!((sum - 20.004).abs() < 1e-9);
    }
}
