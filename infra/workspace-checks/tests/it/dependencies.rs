//! Allowed dependencies: between the crates of the workspace, and on client libraries, which are used only by the
//! crates that own them.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use crate::cargo_metadata::{Package, WORKSPACE};

const SHARED: &[&str] = &["contracts", "service", "telemetry", "messaging", "coordination", "locks", "cache"];

/// Allowed dependencies of each crate of the workspace.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("contracts", &[]),
    ("telemetry", &[]),
    // Registration, service discovery and live settings are the same for all services.
    ("service", &["contracts", "telemetry", "coordination"]),
    // Batch sizes are live settings.
    ("messaging", &["contracts", "telemetry", "coordination"]),
    ("coordination", &["telemetry"]),
    // The cluster stores fencing epochs and the current lock strategy.
    ("locks", &["contracts", "telemetry", "coordination"]),
    // Cache policy and ttl are live settings.
    ("cache", &["contracts", "telemetry", "coordination"]),
    ("consensus", &[]),
    ("duration", &[]),
    ("coordinator", &["consensus", "duration"]),
    ("order", SHARED),
    ("inventory", SHARED),
    ("recommendation", SHARED),
    ("local", &[]),
    ("testkit", &["contracts", "coordination", "local", "messaging", "service"]),
    ("traces", &["duration"]),
    // The command manages members and settings of the cluster, whose protocol only `coordination` implements.
    // `simulate` runs the consensus library directly. `locks` inspects and benchmarks locks, for which there is no
    // service, and only that crate accesses Redis.
    // The services, the coordinator and the trace store are programs in the same binary.
    (
        "plumbline",
        &[
            "contracts",
            "consensus",
            "coordination",
            "duration",
            "locks",
            "local",
            "driver",
            "audit",
            "service",
            "order",
            "inventory",
            "recommendation",
            "coordinator",
            "traces",
        ],
    ),
    ("workspace-checks", &[]),
    ("driver", &["contracts"]),
    // `messaging` counts the messages on dead-letter topics, because only that crate accesses Kafka.
    ("audit", &["contracts", "messaging"]),
];

/// Additional dev-dependencies that any crate may have: they start real servers.
const ALLOWED_DEV_DEPENDENCIES: &[&str] = &["local", "testkit"];

#[test]
fn crates_use_only_allowed_dependencies() {
    let allowed_dependencies: BTreeMap<&str, &[&str]> = ALLOWED_DEPENDENCIES.iter().copied().collect();
    let members: Vec<&str> = WORKSPACE.members().map(|package| package.name.as_str()).collect();
    let mut errors = Vec::new();
    for package in WORKSPACE.members() {
        let Some(allowed) = allowed_dependencies.get(package.name.as_str()) else {
            errors
                .push(format!("{}: missing in ALLOWED_DEPENDENCIES; add an entry with its dependencies", package.name));
            continue;
        };
        for dependency in package.dependencies.iter().filter(|dependency| members.contains(&dependency.name.as_str())) {
            let is_for_tests =
                ALLOWED_DEV_DEPENDENCIES.contains(&dependency.name.as_str()) || dependency.name == package.name;
            let allowed_in_tests = dependency.is_dev() && is_for_tests;
            if !allowed_in_tests && !allowed.contains(&dependency.name.as_str()) {
                errors.push(format!("{}: must not use {}", package.name, dependency.name));
            }
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn every_entry_is_an_existing_crate() {
    let unknown: Vec<_> = ALLOWED_DEPENDENCIES
        .iter()
        .filter(|(name, _)| WORKSPACE.members().all(|package| package.name != *name))
        .collect();
    assert!(unknown.is_empty(), "unknown crates in ALLOWED_DEPENDENCIES: {unknown:?}");
}

/// Starts the servers. May use any client library, to check when a server is ready.
const SERVER_LAUNCHER: &str = "local";

struct ClientLibrary {
    /// Package name, and its name in source code.
    package: &'static str,
    module: &'static str,
    owners: &'static [&'static str],
    /// Files and directories where a service may use it. Other owners may use it anywhere.
    service_paths: &'static [&'static str],
}

const fn client(package: &'static str, module: &'static str, owners: &'static [&'static str]) -> ClientLibrary {
    ClientLibrary { package, module, owners, service_paths: &[] }
}

const CLIENTS: &[ClientLibrary] = &[
    client("rdkafka", "rdkafka", &["messaging"]),
    client("redis", "redis", &["locks"]),
    client("memcache", "memcache", &["cache"]),
    client("etcd-client", "etcd_client", &["coordination"]),
    client("raft", "raft", &["consensus"]),
    ClientLibrary {
        // Services access their own databases. The audit reads the databases independently of the services.
        service_paths: &["src/store.rs", "src/store/", "tests/"],
        ..client("sqlx", "sqlx", &["messaging", "audit", "order", "inventory", "testkit"])
    },
];

#[test]
fn manifests_use_only_allowed_client_libraries() {
    let mut errors = Vec::new();
    for package in WORKSPACE.members().filter(|package| package.name != SERVER_LAUNCHER) {
        for client in CLIENTS.iter().filter(|client| !client.owners.contains(&package.name.as_str())) {
            if package.dependencies.iter().any(|dependency| dependency.name == client.package) {
                errors.push(format!(
                    "{}: must not use {}; only {} may",
                    package.name,
                    client.package,
                    client.owners.join(", ")
                ));
            }
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn sources_use_client_libraries_only_where_allowed() {
    let mut errors = Vec::new();
    for package in WORKSPACE.members().filter(|package| package.name != SERVER_LAUNCHER) {
        let root = package.manifest_path.parent().expect("a manifest is in a directory");
        for file in rust_files(root) {
            let text = fs::read_to_string(&file).expect("source files are readable");
            let path = file
                .strip_prefix(root)
                .expect("the file is in the directory of the crate")
                .to_string_lossy()
                .into_owned();
            for client in CLIENTS.iter().filter(|client| !client.allows_use_in(package, &path)) {
                if let Some(line) = text.lines().position(|line| uses_module(line, client.module)) {
                    let location = file.strip_prefix(&WORKSPACE.workspace_root).unwrap_or(&file);
                    errors.push(format!("{}:{}: must not use {} here", location.display(), line + 1, client.module));
                }
            }
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

impl ClientLibrary {
    fn allows_use_in(&self, package: &Package, path: &str) -> bool {
        let is_service = package.manifest_path.starts_with(WORKSPACE.workspace_root.join("services"));
        let path_allowed = !is_service || self.service_paths.iter().any(|prefix| path.starts_with(prefix));
        self.owners.contains(&package.name.as_str()) && path_allowed
    }
}

/// Returns whether the code on this line uses the module: `redis::…`, `use redis;`. Comments and strings don't count.
fn uses_module(line: &str, module: &str) -> bool {
    let code = line.split("//").next().unwrap_or_default();
    let code: String = code.split('"').step_by(2).collect();
    code.match_indices(module).any(|(start, _)| {
        let starts_path = !code[..start].ends_with(|c: char| c.is_alphanumeric() || matches!(c, '_' | ':' | '.'));
        let rest = &code[start + module.len()..];
        let imported = code[..start].ends_with("use ") && rest.starts_with([';', ' ']);
        starts_path && (rest.starts_with("::") || imported)
    })
}

fn rust_files(directory: &Path) -> Vec<PathBuf> {
    let entries =
        fs::read_dir(directory).expect("directories of crates are readable").flatten().map(|entry| entry.path());
    let files = entries.flat_map(|path| match path {
        path if path.is_dir() => rust_files(&path),
        path if path.extension().is_some_and(|extension| extension == "rs") => vec![path],
        _ => Vec::new(),
    });
    files.collect()
}

#[test]
fn uses_of_a_module_are_recognized() {
    for line in
        ["use redis::Client;", "    let c: redis::Client = x;", "use redis;", "pub use redis as r;", "&redis::cmd()"]
    {
        assert!(uses_module(line, "redis"), "{line}");
    }
    for line in ["use locks::redis::Lock;", "// redis::Client", "fn redis() {}", "use predis::x;", "start(redis);"] {
        assert!(!uses_module(line, "redis"), "{line}");
    }
}
