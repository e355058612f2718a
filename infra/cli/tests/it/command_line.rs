//! Help, completions and errors of the command line, without a running shop.

use std::{fs, os::unix::net::UnixListener};

use crate::installation::{Installation, Outcome, plumbline};

fn assert_rejected(arguments: &[&str], words: &[&str]) {
    Outcome::of(&mut plumbline(arguments)).failure(2, words);
}

#[test]
fn invalid_values_are_rejected_with_an_explanation() {
    assert_rejected(&["up", "--instances", "kafka=2"], &["--instances", "order, inventory or recommendation"]);
    assert_rejected(&["up", "--instances", "order=0"], &["1 to 20"]);
    assert_rejected(&["up", "--port-offset", "50000"], &["--port-offset", "50000"]);
    assert_rejected(&["up", "--coordinators", "2"], &["--coordinators", "0, 1, 3, 5"]);
    assert_rejected(&["kill", "orders"], &["unknown part", "inventory#2"]);
    assert_rejected(&["order", "85123A"], &["85123A=6"]);
    assert_rejected(&["order", "85123A=0"], &["quantity", "1 to 1000000"]);
    assert_rejected(&["order"], &["SKU=QTY"]);
    assert_rejected(&["frobnicate"], &["frobnicate"]);
}

#[test]
fn invalid_sale_and_lock_options_are_rejected() {
    let sale = ["load", "flash-sale"];
    let with = |more: &[&'static str]| [&sale[..], more].concat();
    assert_rejected(&with(&["--sku", "a/b"]), &["--sku", "'/'"]);
    assert_rejected(&with(&["--rate", "0"]), &["--rate", "greater than 0"]);
    assert_rejected(&with(&["--instances", "21"]), &["--instances", "1..=20"]);
    assert_rejected(&with(&["--before", "3"]), &["--others"]);
    assert_rejected(&with(&["--instances", "2", "--inventory-url", "http://127.0.0.1:1"]), &["--inventory-url"]);
    assert_rejected(&["scale"], &["SERVICE=N"]);
    assert_rejected(&["scale", "kafka=2"], &["order, inventory or recommendation"]);
    assert_rejected(&["locks", "bench", "--strategies", "database"], &["--strategies", "order's transaction"]);
    assert_rejected(&["locks", "bench", "--strategies", "zookeeper"], &["--strategies", "redis-fenced"]);
    assert_rejected(&["locks", "bench", "--hold", "4"], &["--hold", "1ms"]);
    assert_rejected(&["locks", "bench", "--contenders", "0"], &["--contenders", "1..=1000"]);
}

#[test]
fn invalid_sale_is_rejected_before_connecting() {
    let shop = Installation::new();
    shop.run(&["load", "flash-sale", "--stock", "0"]).failure(1, &["units on sale must be between 1 and"]);
    shop.run(&["load", "flash-sale", "--buyers", "0"]).failure(1, &["buyers must be between 1 and"]);
    let external = ["load", "flash-sale", "--order-url", "http://127.0.0.1:1"];
    shop.run(&external).failure(1, &["--order-database", "--inventory-database", "--kafka"]);
    for arguments in [&["load", "flash-sale"][..], &["scale", "order=2"], &["locks", "show"], &["locks", "bench"]] {
        shop.run(arguments).failure(1, &["no shop is running in", "plumbline up"]);
    }
}

#[test]
fn invalid_read_options_are_rejected() {
    let check = |more: &[&'static str]| [&["consistency", "check"][..], more].concat();
    assert_rejected(&check(&["--ttl", "2"]), &["--ttl", "1ms"]);
    assert_rejected(&check(&["--faults", "--order-url", "http://127.0.0.1:1"]), &["--order-url"]);
    assert_rejected(&["load", "browse"], &["--rate", "--saturate"]);
    assert_rejected(
        &["load", "browse", "--saturate", "--level", "linearizable"],
        &["--level", "monotonic or eventual"],
    );
    assert_rejected(&["load", "stampede", "--sku", "a/b"], &["--sku", "'/'"]);
    let shop = Installation::new();
    for arguments in [&["consistency", "check"][..], &["load", "browse", "--saturate"], &["load", "stampede"]] {
        shop.run(arguments).failure(1, &["no shop is running in", "plumbline up"]);
        let help = Outcome::of(&mut plumbline(&[arguments, &["--help"]].concat())).success();
        assert!(help.stdout.contains("Usage:") && help.stdout.contains("Examples:"), "{}", help.stdout);
    }
}

#[test]
fn help_is_shown_without_arguments() {
    assert_rejected(&[], &["Usage:", "Examples:", "plumbline demo"]);
}

#[test]
fn every_command_has_help() {
    for command in ["up", "down", "status", "logs", "restart", "kill", "order", "cluster", "settings"] {
        let help = Outcome::of(&mut plumbline(&[command, "--help"])).success();
        assert!(help.stdout.contains("Usage:") && help.stdout.contains("--data-dir"), "{command}: {}", help.stdout);
    }
}

#[test]
fn sale_and_lock_commands_have_help_with_examples() {
    for command in [&["scale"][..], &["load", "flash-sale"], &["locks", "show"], &["locks", "bench"]] {
        let help = Outcome::of(&mut plumbline(&[command, &["--help"]].concat())).success();
        assert!(help.stdout.contains("Usage:") && help.stdout.contains("Examples:"), "{command:?}: {}", help.stdout);
    }
    let locks = Outcome::of(&mut plumbline(&["locks", "--help"])).success();
    assert!(!locks.stdout.contains("contend "), "hidden command in the help: {}", locks.stdout);
}

#[test]
fn completions_contain_the_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let script = Outcome::of(&mut plumbline(&["completions", shell])).success();
        assert!(script.stdout.contains("plumbline") && script.stdout.contains("PLUMBLINE_COMPLETE"), "{shell}");
    }
    assert!(Installation::new().complete(&["re"]).contains("restart"));
}

#[test]
fn test_command_refers_to_the_script() {
    Outcome::of(&mut plumbline(&["test", "--", "x"])).failure(1, &["./plumbline test"]);
}

#[test]
fn commands_report_that_no_shop_is_running() {
    let installation = Installation::new();
    for arguments in
        [&["status"][..], &["down"], &["kill", "order"], &["restart", "kafka"], &["order", "A=1"], &["cluster"]]
    {
        let folder = installation.data_dir().to_str().unwrap();
        installation.run(arguments).failure(1, &["no shop is running in", folder, "plumbline up"]);
    }
    installation.run(&["logs"]).failure(1, &["no logs found", "plumbline up"]);
}

#[test]
fn missing_data_folder_has_no_shop() {
    let missing = plumbline(&["status", "--data-dir", "/nowhere/at/all"]).output().unwrap();
    assert!(String::from_utf8(missing.stderr).unwrap().contains("no shop is running in /nowhere/at/all"));
}

#[test]
fn socket_of_a_killed_supervisor_is_ignored() {
    let installation = Installation::new();
    drop(UnixListener::bind(installation.data_dir().join("supervisor.socket")).unwrap());
    installation.run(&["status"]).failure(1, &["no shop is running in"]);
}

#[test]
fn unusable_data_folder_is_reported() {
    let installation = Installation::new();
    let file = installation.data_dir().join("file");
    fs::write(&file, "").unwrap();
    let folder = file.join("data");
    let mut up = plumbline(&["up", "--data-dir", folder.to_str().unwrap()]);
    Outcome::of(&mut up).failure(1, &["can't use data folder", "--data-dir"]);
}

#[test]
fn a_load_beyond_the_limit_of_open_files_is_refused() {
    let mut limited = std::process::Command::new("sh");
    let script = "ulimit -n 256 && exec \"$0\" load stampede";
    let shop = Installation::new();
    limited.args(["-c", script, env!("CARGO_BIN_EXE_plumbline")]).env("PLUMBLINE_DATA_DIR", shop.data_dir());
    Outcome::of(&mut limited).failure(1, &["only 256 are allowed", "ulimit -n"]);
}
