//! The interface between `./plumbline test`, which starts shared servers, and the test programs.

use crate::servers::Server;

/// The environment variable with the addresses of running servers: `ServerEndpoints` as JSON.
pub const SERVERS_VARIABLE: &str = "PLUMBLINE_TEST_SERVERS";
/// The environment variable with the endpoints of running coordinators, separated by commas.
pub const COORDINATORS_VARIABLE: &str = "PLUMBLINE_TEST_COORDINATORS";
/// The environment variable that selects the trace store of shops in tests: `embedded` (default) or `jaeger`.
pub const TRACES_VARIABLE: &str = "PLUMBLINE_TEST_TRACES";
/// Servers that all tests share.
pub const SHARED_SERVERS: [Server; 2] = [Server::Postgres, Server::Kafka];
