//! A checkout on Windows has the same bytes.

use std::{fs, path::Path, process::Command};

#[test]
fn git_does_not_convert_line_endings() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let clone = tempfile::tempdir().unwrap();
    for file in [".gitattributes", "plumbline"] {
        fs::copy(root.join(file), clone.path().join(file)).unwrap();
    }
    for arguments in ["init", "add .", "-c core.autocrlf=true checkout-index --all --prefix=windows/"] {
        let output = Command::new("git")
            .args(arguments.split(' '))
            .current_dir(&clone)
            .env_remove("GIT_DIR")
            .env_remove("GIT_INDEX_FILE")
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert!(!fs::read(clone.path().join("windows/plumbline")).unwrap().contains(&b'\r'));
}
