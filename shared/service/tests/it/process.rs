//! Tests of a service as a process, with the example `hello`, which cargo builds together with the tests.

use std::{
    path::PathBuf,
    process::{Output, Stdio},
    time::Duration,
};

use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
    time::timeout,
};

use crate::client::Request;

const TIMEOUT: Duration = Duration::from_secs(20);

fn hello() -> Command {
    let tests = std::env::current_exe().unwrap();
    let built: PathBuf = tests.parent().unwrap().parent().unwrap().join("examples/hello");
    let mut command = Command::new(built);
    command.env_clear().kill_on_drop(true);
    command
}

async fn run(command: &mut Command) -> (i32, String, String) {
    let Output { status, stdout, stderr } = timeout(TIMEOUT, command.output()).await.unwrap().unwrap();
    (status.code().unwrap(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
}

async fn start(command: &mut Command) -> (Child, String) {
    let mut child = command.env("PLUMBLINE_LISTEN", "127.0.0.1:0").stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let line = timeout(TIMEOUT, lines.next_line()).await.unwrap().unwrap().expect("the service prints its address");
    (child, line.strip_prefix("http://").unwrap().to_owned())
}

#[tokio::test]
async fn help_lists_all_variables_with_their_defaults() {
    let (code, out, _) = run(hello().arg("--help")).await;
    assert_eq!(code, 0);
    for expected in ["PLUMBLINE_LISTEN", "127.0.0.1:8089", "PLUMBLINE_DRAIN_SECONDS", "PLUMBLINE_LOG_FORMAT", "OTEL_"] {
        assert!(out.contains(expected), "{expected}: {out}");
    }
}

#[tokio::test]
async fn all_configuration_errors_are_reported_together() {
    let mut wrong = hello();
    wrong.env("PLUMBLINE_LISTEN", "here").env("PLUMBLINE_HTTP_WORKERS", "0").env("PLUMBLINE_LOG_FORMAT", "xml");
    let (code, _, err) = run(&mut wrong).await;
    assert_eq!(code, 2);
    for expected in ["PLUMBLINE_LISTEN=here", "PLUMBLINE_HTTP_WORKERS=0: must be from 1 to 64", "pretty or json"] {
        assert!(err.contains(expected), "{expected}: {err}");
    }
}

#[tokio::test]
async fn unknown_arguments_are_rejected() {
    let (code, _, err) = run(hello().arg("--port")).await;
    assert_eq!(code, 2, "{err}");
    assert!(err.contains("--port"), "{err}");
}

#[tokio::test]
async fn a_port_in_use_is_reported_with_its_variable() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (code, _, err) = run(hello().env("PLUMBLINE_LISTEN", &address)).await;
    assert_eq!(code, 1);
    assert!(err.contains(&format!("PLUMBLINE_LISTEN={address}")), "{err}");
}

#[tokio::test]
async fn signals_shut_the_service_down_gracefully() {
    for signal in ["-TERM", "-INT"] {
        let (mut child, address) = start(&mut hello()).await;
        let response = Request::new("GET", "/hello/you").send(address.parse().unwrap()).await;
        assert_eq!((response.status, response.text()), (200, "Hello, you"));
        let pid = child.id().unwrap().to_string();
        let killed = Command::new("kill").args([signal, &pid]).status().await.unwrap();
        assert!(killed.success());
        let status = timeout(TIMEOUT, child.wait()).await.unwrap().unwrap();
        assert_eq!(status.code(), Some(0), "{signal}");
    }
}

#[tokio::test]
async fn the_environment_names_the_service_and_unknown_values_do_not_stop_it() {
    let variables = [
        ("OTEL_SERVICE_NAME", "Staging"),
        ("OTEL_RESOURCE_ATTRIBUTES", "service.namespace=a%2Cb,service.name=other"),
        ("OTEL_TRACES_EXPORTER", "console"),
    ];
    let (_child, address) = start(hello().envs(variables).stderr(Stdio::null())).await;
    let metrics = Request::new("GET", "/metrics").send(address.parse().unwrap()).await;
    assert!(metrics.text().contains(r#"service_name="Staging",service_namespace="a,b""#), "{}", metrics.text());
}

#[tokio::test]
async fn a_low_soft_limit_of_open_files_is_raised() {
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -Sn 64 && exec \"$0\""]).arg(hello().as_std().get_program()).kill_on_drop(true);
    let (child, _) = start(&mut limited).await;
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", child.id().unwrap())).unwrap();
    let soft = limits.split("Max open files").nth(1).unwrap().split_whitespace().next().unwrap();
    assert!(soft.parse::<u64>().unwrap() >= 1_024, "{limits}");
}
