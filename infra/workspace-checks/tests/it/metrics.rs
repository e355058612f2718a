//! The table of metrics in telemetry's README matches the code.

use std::{collections::BTreeSet, fs, path::Path};

/// Name, type, unit and crate of each metric.
type Metrics = BTreeSet<[String; 4]>;

const CONSTRUCTORS: [(&str, &str); 9] = [
    ("_observable_counter(", "counter"),
    ("_observable_gauge(", "gauge"),
    ("_up_down_counter(", "up-down"),
    ("u64_counter(", "counter"),
    ("u64_gauge(", "gauge"),
    ("i64_gauge(", "gauge"),
    ("f64_gauge(", "gauge"),
    ("64_histogram(", "histogram"),
    ("DurationHistogram::new(", "seconds"),
];

#[test]
fn the_table_lists_exactly_the_metrics_in_the_code() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_else(|error| panic!("{path}: {error}"));
    let names = read("shared/telemetry/src/names.rs");
    let mut defined = Metrics::new();
    for directory in ["shared", "services"] {
        for entry in
            fs::read_dir(root.join(directory)).expect("the directories of the workspace are readable").flatten()
        {
            let name = entry.file_name().to_string_lossy().into_owned();
            if let Ok(source) = fs::read_to_string(entry.path().join("src/metric_definitions.rs")) {
                defined.extend(instruments(&source, &names, &name));
            }
        }
    }
    let self_metrics = read("shared/telemetry/src/export/self_metrics.rs");
    let exporter_metrics: Vec<&str> = quoted(&self_metrics).filter(|name| name.starts_with("otel.sdk.")).collect();
    assert!(defined.len() > 40 && exporter_metrics.len() == 9, "{} and {exporter_metrics:?}", defined.len());
    let table = table(&read("shared/telemetry/README.md"));
    let (of_telemetry, of_other_crates): (Metrics, Metrics) =
        table.into_iter().partition(|row| row[0].starts_with("otel.sdk."));
    assert_eq!(of_other_crates, defined, "the table (left) differs from the code (right)");
    let documented: Vec<&str> = of_telemetry.iter().map(|row| row[0].as_str()).collect();
    let exporter_metrics = BTreeSet::from_iter(exporter_metrics);
    assert_eq!(
        BTreeSet::from_iter(documented),
        exporter_metrics,
        "the table (left) differs from the metrics of the exporters (right)"
    );
}

/// Returns the instruments that a source file defines.
fn instruments(source: &str, names: &str, crate_name: &str) -> Metrics {
    let mut metrics = Metrics::new();
    let mut rest = source;
    while let Some((position, constructor, kind)) = next_constructor(rest) {
        let after_call = &rest[position + constructor.len()..];
        let arguments = after_call.trim_start().trim_start_matches('&').trim_start();
        let arguments = arguments.strip_prefix("meter,").unwrap_or(arguments).trim_start();
        let end = arguments.find([',', ')']).expect("the call is complete");
        let name = match arguments.strip_prefix('"') {
            Some(literal) => literal.split('"').next().unwrap_or_default().to_owned(),
            None => constant(names, arguments[..end].trim()),
        };
        let instrument = &arguments[..arguments.find(".build()").unwrap_or(arguments.len())];
        let unit = match kind {
            "seconds" => "s",
            _ => instrument.split_once("with_unit(\"").and_then(|(_, unit)| unit.split('"').next()).unwrap_or(""),
        };
        let kind = if kind == "seconds" { "histogram" } else { kind };
        metrics.insert([name, kind.to_owned(), unit.to_owned(), crate_name.to_owned()]);
        rest = arguments;
    }
    metrics
}

fn next_constructor(source: &str) -> Option<(usize, &'static str, &'static str)> {
    let calls =
        CONSTRUCTORS.iter().filter_map(|(constructor, kind)| Some((source.find(constructor)?, *constructor, *kind)));
    calls.min_by_key(|(position, _, _)| *position)
}

/// Returns the value of a constant such as `http::NAME`.
fn constant(names: &str, path: &str) -> String {
    let name = path.rsplit("::").next().unwrap_or(path);
    let value = names.split_once(&format!("pub const {name}: &str = \"")).map(|(_, rest)| rest);
    value
        .and_then(|rest| rest.split('"').next())
        .unwrap_or_else(|| panic!("{path} is not defined in names.rs"))
        .to_owned()
}

fn quoted(source: &str) -> impl Iterator<Item = &str> {
    source.split('"').skip(1).step_by(2)
}

/// Parses the table below the heading `### Every metric`.
fn table(readme: &str) -> Metrics {
    let (_, section) = readme.split_once("### Every metric").expect("the README has the table");
    let section = section.split("\n## ").next().unwrap_or(section);
    let rows = section.lines().filter(|line| line.starts_with("| `"));
    rows.map(|row| {
        let cells: Vec<String> = row.split('|').map(|cell| cell.trim().trim_matches('`').to_owned()).collect();
        let [_, name, kind, unit, crate_name, ..] = &cells[..] else { panic!("{row}") };
        [name, kind, unit, crate_name].map(String::clone)
    })
    .collect()
}
