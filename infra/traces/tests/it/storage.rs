//! The memory limit, eviction and the journal.

use std::fs;

use prost::Message as _;

use crate::program::{Program, request, span, text};

#[tokio::test]
async fn memory_stays_within_the_limit() {
    let program = Program::start(&["--memory=2MiB"]);
    let mut sent = 0;
    while program.metric("spans_evicted_total").await < 5_000.0 {
        for _ in 0..10 {
            let spans = (0..100).map(|_| {
                sent += 1;
                let mut span = span(sent.into(), sent, 0, "flood");
                span.attributes = vec![text("number", &format!("{sent:0100}"))];
                span
            });
            let response = program.post_protobuf(request("flood", spans.collect()).encode_to_vec()).await;
            assert_eq!(response.status(), 200);
        }
        assert!(program.metric("memory_bytes").await <= f64::from(2 << 20));
        assert!(sent < 200_000, "no spans were evicted");
    }
    let stored = program.metric("spans").await;
    assert_eq!(stored + program.metric("spans_evicted_total").await, sent as f64);
    assert!(stored > 2_000.0, "{stored} spans in 2 MiB");

    let response = program.get("/api/services").await;
    let evicted: u64 = response.headers()["x-evicted-spans"].to_str().unwrap().parse().unwrap();
    assert!(evicted >= 5_000);
    let (_, state) = program.get_json("/state").await;
    assert_eq!(state["evicted_spans"], evicted);
    assert!(state["oldest_start"].as_u64().unwrap() > 0);
    assert_eq!(program.get_json("/api/traces/1").await.0, 404, "the oldest trace was evicted");
    assert_eq!(program.get_json(&format!("/api/traces/{sent:x}")).await.0, 200, "the newest trace is stored");
}

#[tokio::test]
async fn unique_names_stay_within_the_memory_limit() {
    let program = Program::start(&["--memory=1MiB"]);
    let mut round = 0;
    while program.metric("spans_evicted_total").await == 0.0 {
        // Each span has a new service, a new name and a new attribute key.
        let mut all = request("first", Vec::new());
        for number in 0..200 {
            let id = round * 200 + number + 1;
            let mut span = span(id.into(), id, 0, &format!("name-{id}"));
            span.attributes = vec![text(&format!("key-{id}"), "x")];
            all.resource_spans.extend(request(&format!("service-{id}"), vec![span]).resource_spans);
        }
        assert_eq!(program.post_protobuf(all.encode_to_vec()).await.status(), 200);
        assert!(program.metric("memory_bytes").await <= f64::from(1 << 20));
        round += 1;
        assert!(round < 100, "no spans were evicted");
    }
}

async fn send(program: &Program, trace: u128) {
    let body = request("shop", vec![span(trace, 1, 0, "GET /"), span(trace, 2, 1, "SELECT")]).encode_to_vec();
    assert_eq!(program.post_protobuf(body).await.status(), 200);
}

#[tokio::test]
async fn acknowledged_spans_survive_a_kill() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("spans");
    let file = format!("--file={}", path.display());
    let mut program = Program::start(&[&file]);
    for trace in 1..=20 {
        send(&program, trace).await;
    }
    program.kill();
    // Append an incomplete record, as after a crash during a write.
    let mut bytes = fs::read(&path).unwrap();
    let length = bytes.len() as u64;
    bytes.extend_from_slice(&[200, 0, 0, 0, 1, 2, 3]);
    fs::write(&path, &bytes).unwrap();

    let mut program = Program::start(&[&file]);
    assert_eq!(program.metric("spans").await, 40.0);
    assert_eq!(program.metric("file_bytes").await, length as f64);
    assert_eq!(program.get_json("/api/traces/14").await.1["data"][0]["spans"].as_array().unwrap().len(), 2);
    send(&program, 21).await;
    assert!(program.terminate(), "SIGTERM must lead to a successful exit");

    let program = Program::start(&[&file]);
    assert_eq!(program.metric("spans").await, 42.0);
}

#[tokio::test]
async fn startup_errors_name_the_cause() {
    let mut program = Program::start(&[]);
    let used_address = format!("--otlp-grpc={}", program.otlp_grpc);
    for (flags, message) in [
        (&[used_address.as_str()][..], "otlp-grpc"),
        (
            &["--otlp-grpc=127.0.0.1:0", "--otlp-http=127.0.0.1:0", "--query=127.0.0.1:0", "--file=/nowhere/spans"],
            "/nowhere/spans",
        ),
        (&["--memory=much", "--max-depth=0"], "\"0\" for --max-depth"),
        (&["--nothing"], "unknown flag --nothing"),
    ] {
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_plumbline-traces")).args(flags).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && text.contains(message), "{flags:?}: {text}");
    }
    assert!(program.terminate());
}

#[tokio::test]
async fn a_search_returns_the_newest_traces_whatever_their_chunks() {
    let program = Program::start(&["--memory=2MiB"]);
    let mut spans: Vec<_> = (1..=3_001).map(|id| span(id, 1, 0, "work")).collect();
    let first = spans[0].start_time_unix_nano;
    for (span, n) in spans.iter_mut().zip(0..) {
        span.start_time_unix_nano = first + n;
    }
    let shuffled = (0..3_001).map(|n| spans[n * 1_237 % 3_001].clone()).collect();
    program.post_protobuf(request("shop", shuffled).encode_to_vec()).await;
    let (_, found) = program.get_json("/api/traces?service=shop&limit=20").await;
    let ids = found["data"]
        .as_array()
        .unwrap()
        .iter()
        .map(|trace| u32::from_str_radix(trace["traceID"].as_str().unwrap(), 16).unwrap());
    assert_eq!(Vec::from_iter(ids), Vec::from_iter((2_982..=3_001).rev()));
}
