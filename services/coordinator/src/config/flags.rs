//! The supported flags, with etcd's names and defaults.

#[derive(Debug)]
pub(super) struct Flag {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) default: &'static str,
    /// Help text, or the alternative to an unsupported flag. Empty if the flag has no effect.
    pub(super) help: &'static str,
    /// Whether the flag has an effect. Others are accepted for scripts that start etcd.
    pub(super) has_effect: bool,
}

/// Whether a flag takes a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Value,
    /// True if given without a value.
    Boolean,
}

/// Flags that have an effect, by section of the help text.
pub(super) const SECTIONS: &[(&str, &[Flag])] = &[
    (
        "Member",
        &[
            value("name", "default", "Name of this member in --initial-cluster and in member lists."),
            value("data-dir", "", "Directory of the log and snapshots; by default '${name}.etcd'."),
            value("snapshot-count", "10000", "Log entries between two snapshots."),
            value("heartbeat-interval", "100", "Milliseconds between the leader's heartbeats."),
            value("election-timeout", "1000", "Milliseconds without a heartbeat after which an election starts."),
            value("listen-peer-urls", "http://localhost:2380", "URLs at which other members connect."),
            value("listen-client-urls", "http://localhost:2379", "URLs at which clients connect, by gRPC or HTTP."),
            value(
                "quota-backend-bytes",
                "0",
                "Store size in bytes at which writes are rejected; 0 for 2 GiB, negative for no limit.",
            ),
            boolean("enable-grpc-gateway", "true", "Serve the API as JSON under /v3/."),
            value("max-txn-ops", "128", "Limit of operations per transaction."),
            value("max-request-bytes", "1572864", "Size limit of a request."),
            value(
                "watch-progress-notify-interval",
                "10m",
                "Interval of progress notifications for idle watchers that request them.",
            ),
            value(
                "snapshot-catchup-entries",
                "5000",
                "Number of log entries kept after a snapshot for slow followers.",
            ),
        ],
    ),
    (
        "Clustering",
        &[
            value("initial-advertise-peer-urls", "http://localhost:2380", "URLs that other members use for this one."),
            value("initial-cluster", "", "All members at the first start: name=url,name=url."),
            value(
                "initial-cluster-state",
                "new",
                "'new' when bootstrapping a new cluster, 'existing' when joining one. Ignored on restarts.",
            ),
            value(
                "initial-cluster-token",
                "etcd-cluster",
                "Token that distinguishes clusters bootstrapped with the same URLs.",
            ),
            value("advertise-client-urls", "http://localhost:2379", "URLs of this member in member lists."),
            value("max-learners", "1", "Number of learners at which this member refuses to add another."),
            boolean(
                "pin-initial-cluster",
                "false",
                "Reach members at their URLs in --initial-cluster, also after a restart. Not in etcd.",
            ),
            boolean("strict-reconfig-check", "true", "Refuse membership changes that endanger the quorum."),
            value("auto-compaction-retention", "0", "Amount of history to keep; 0 keeps all."),
            value(
                "auto-compaction-mode",
                "periodic",
                "'periodic' for retention by time (in hours without a unit), 'revision' by number of revisions.",
            ),
        ],
    ),
    (
        "Security",
        &[
            value("cert-file", "", "Certificate of the client port."),
            value("key-file", "", "Private key of that certificate."),
            boolean("client-cert-auth", "false", "Require certificates from clients."),
            value("trusted-ca-file", "", "CA that signs the clients' certificates."),
            value("peer-cert-file", "", "Certificate for connections between members."),
            value("peer-key-file", "", "Private key of that certificate."),
            boolean("peer-client-cert-auth", "false", "Require certificates from members."),
            value("peer-trusted-ca-file", "", "CA that signs the members' certificates."),
        ],
    ),
    (
        "Monitoring and logging",
        &[
            value("listen-metrics-urls", "", "Additional URLs for metrics and health checks only."),
            value("log-level", "info", "One of debug, info, warn, error, panic, fatal."),
            value("log-format", "json", "json or console."),
            value("log-outputs", "default", "Comma-separated list of 'stderr', 'stdout' or file paths."),
        ],
    ),
];

/// Flags of `snapshot restore` that a running member does not have.
const RESTORE_FLAGS: &[Flag] = &[
    value("bump-revision", "0", "Amount to add to the revision, so that clients never see a revision twice."),
    boolean("mark-compacted", "false", "Mark all older revisions as compacted; cancels watches on them."),
];

/// Flags of a member that `snapshot restore` has too.
const SHARED_RESTORE_FLAGS: [&str; 5] =
    ["name", "data-dir", "initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls"];

/// Flags that are accepted but have no effect.
pub(super) const IGNORED: &[Flag] = &[
    ignored("pre-vote", Kind::Boolean, "true"),
    ignored("enable-v2", Kind::Boolean, "false"),
    ignored("logger", Kind::Value, "zap"),
    ignored("max-snapshots", Kind::Value, "5"),
    ignored("max-wals", Kind::Value, "5"),
    ignored("initial-election-tick-advance", Kind::Boolean, "true"),
    ignored("enable-pprof", Kind::Boolean, "false"),
    ignored("metrics", Kind::Value, "basic"),
    ignored("cors", Kind::Value, "*"),
    ignored("host-whitelist", Kind::Value, "*"),
    ignored("socket-reuse-port", Kind::Boolean, "false"),
    ignored("socket-reuse-address", Kind::Boolean, "false"),
    ignored("backend-batch-interval", Kind::Value, ""),
    ignored("backend-batch-limit", Kind::Value, "0"),
    ignored("backend-bbolt-freelist-type", Kind::Value, "map"),
    ignored("max-concurrent-streams", Kind::Value, "4294967295"),
    ignored("grpc-keepalive-min-time", Kind::Value, "5s"),
    ignored("grpc-keepalive-interval", Kind::Value, "2h"),
    ignored("grpc-keepalive-timeout", Kind::Value, "20s"),
    ignored("raft-read-timeout", Kind::Value, "5s"),
    ignored("raft-write-timeout", Kind::Value, "5s"),
    ignored("memory-mlock", Kind::Boolean, "false"),
    ignored("v2-deprecation", Kind::Value, "write-only"),
    ignored("enable-log-rotation", Kind::Boolean, "false"),
    ignored("log-rotation-config-json", Kind::Value, ""),
    ignored("warning-apply-duration", Kind::Value, "100ms"),
    ignored("warning-unary-request-duration", Kind::Value, "300ms"),
    ignored("compaction-batch-limit", Kind::Value, "1000"),
    ignored("compaction-sleep-interval", Kind::Value, "10ms"),
    ignored("experimental-initial-corrupt-check", Kind::Boolean, "false"),
    ignored("corrupt-check-time", Kind::Value, "0s"),
    ignored("compact-hash-check-time", Kind::Value, "1m"),
    ignored("experimental-compact-hash-check-enabled", Kind::Boolean, "false"),
    ignored("experimental-enable-lease-checkpoint", Kind::Boolean, "false"),
    ignored("bootstrap-defrag-threshold-megabytes", Kind::Value, "0"),
    ignored("downgrade-check-time", Kind::Value, "5s"),
    ignored("feature-gates", Kind::Value, ""),
    ignored("auth-token", Kind::Value, "simple"),
    ignored("auth-token-ttl", Kind::Value, "300"),
    ignored("bcrypt-cost", Kind::Value, "10"),
    ignored("self-signed-cert-validity", Kind::Value, ""),
    ignored("distributed-tracing-address", Kind::Value, ""),
    ignored("distributed-tracing-instance-id", Kind::Value, ""),
    ignored("distributed-tracing-sampling-rate", Kind::Value, ""),
    ignored("distributed-tracing-service-name", Kind::Value, ""),
    ignored("peer-skip-client-san-verification", Kind::Boolean, "false"),
    ignored("experimental-enable-lease-checkpoint-persist", Kind::Boolean, "false"),
    ignored("experimental-stop-grpc-service-on-defrag", Kind::Boolean, "false"),
    ignored("experimental-txn-mode-write-with-shared-buffer", Kind::Boolean, "true"),
    ignored("proxy", Kind::Value, "off"),
    ignored("enable-distributed-tracing", Kind::Boolean, "false"),
];

/// Flags of etcd that are rejected, since ignoring them would be unsafe. Each has an alternative.
pub(super) const UNSUPPORTED: &[Flag] = &[
    unsupported("auto-tls", Kind::Boolean, "false", "create certificates and set --cert-file and --key-file"),
    unsupported(
        "peer-auto-tls",
        Kind::Boolean,
        "false",
        "create certificates and set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file",
    ),
    unsupported("client-cert-file", Kind::Value, "", "remove it: the JSON gateway needs no certificate"),
    unsupported("client-key-file", Kind::Value, "", "remove it: the JSON gateway needs no certificate"),
    unsupported(
        "peer-client-cert-file",
        Kind::Value,
        "",
        "use a --peer-cert-file that is valid for servers and clients",
    ),
    unsupported("peer-client-key-file", Kind::Value, "", "use --peer-key-file"),
    unsupported("listen-client-http-urls", Kind::Value, "", "--listen-client-urls serves both HTTP and gRPC"),
    unsupported("wal-dir", Kind::Value, "", "the log is in --data-dir; place that on the disk meant for the log"),
    unsupported("client-crl-file", Kind::Value, "", "use short-lived certificates instead"),
    unsupported("peer-crl-file", Kind::Value, "", "use short-lived certificates instead"),
    unsupported("client-cert-allowed-hostname", Kind::Value, "", "use a separate CA for clients"),
    unsupported("peer-cert-allowed-cn", Kind::Value, "", "use a separate CA for members"),
    unsupported("peer-cert-allowed-hostname", Kind::Value, "", "use a separate CA for members"),
    unsupported("cipher-suites", Kind::Value, "", "remove it: only strong cipher suites are enabled"),
    unsupported("tls-min-version", Kind::Value, "TLS1.2", "remove it: TLS 1.2 and 1.3 are supported"),
    unsupported("tls-max-version", Kind::Value, "", "remove it: TLS 1.2 and 1.3 are supported"),
    unsupported("config-file", Kind::Value, "", "use flags or environment variables such as ETCD_NAME"),
    unsupported("discovery", Kind::Value, "", "list the members in --initial-cluster"),
    unsupported("discovery-endpoints", Kind::Value, "", "list the members in --initial-cluster"),
    unsupported("discovery-srv", Kind::Value, "", "list the members in --initial-cluster"),
    unsupported(
        "force-new-cluster",
        Kind::Boolean,
        "false",
        "restore a snapshot of a running member instead: coordinator snapshot restore",
    ),
    unsupported("unsafe-no-fsync", Kind::Boolean, "false", "acknowledged writes are always synced to disk"),
];

const fn value(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Value, default, help, has_effect: true }
}

const fn boolean(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Boolean, default, help, has_effect: true }
}

const fn ignored(name: &'static str, kind: Kind, default: &'static str) -> Flag {
    Flag { name, kind, default, help: "", has_effect: false }
}

const fn unsupported(name: &'static str, kind: Kind, default: &'static str, alternative: &'static str) -> Flag {
    Flag { name, kind, default, help: alternative, has_effect: true }
}

/// Returns a flag by its name, or by the name it had in etcd while it was experimental.
pub(super) fn find(name: &str) -> Option<&'static Flag> {
    let sections = SECTIONS.iter().flat_map(|(_, flags)| flags.iter());
    sections
        .chain(IGNORED)
        .chain(UNSUPPORTED)
        .find(|flag| flag.name == name || name.strip_prefix("experimental-") == Some(flag.name))
}

/// Returns a flag of `snapshot restore`.
pub(super) fn find_restore(name: &str) -> Option<&'static Flag> {
    RESTORE_FLAGS
        .iter()
        .find(|flag| flag.name == name)
        .or_else(|| find(name).filter(|_| SHARED_RESTORE_FLAGS.contains(&name)))
}

/// Returns the text of `--help`.
pub(super) fn help() -> String {
    use std::fmt::Write as _;
    let mut text = String::from(
        "Usage:\n\n  coordinator [flags]\n    Start a member of the coordination cluster (etcd v3 API).\n\n  \
         coordinator --version\n    Show the version.\n\n  \
         coordinator snapshot status FILE\n    Show the contents of a snapshot saved with `etcdctl snapshot save`.\n\n  \
         coordinator snapshot restore FILE [flags]\n    Restore a snapshot to the data directory of a member of a new cluster.\n\n\
         Flags can be set as environment variables, e.g. ETCD_NAME for --name. Flags take precedence.\n",
    );
    for (section, flags) in SECTIONS {
        let _written_to_memory = write!(text, "\n{section}:\n");
        for Flag { name, default, help, .. } in *flags {
            let _written_to_memory = write!(text, "  --{name} '{default}'\n    {help}\n");
        }
    }
    let _written_to_memory = write!(text, "\nRestore:\n  --{}\n    See above.\n", SHARED_RESTORE_FLAGS.join(", --"));
    for Flag { name, default, help, .. } in RESTORE_FLAGS {
        let _written_to_memory = write!(text, "  --{name} '{default}'\n    {help}\n");
    }
    text.push_str("\nAccepted for compatibility, ignored:\n");
    for flag in IGNORED {
        let _written_to_memory = writeln!(text, "  --{}", flag.name);
    }
    text.push_str("\nNot supported:\n");
    for Flag { name, help, .. } in UNSUPPORTED {
        let _written_to_memory = write!(text, "  --{name}\n    {help}\n");
    }
    text
}
