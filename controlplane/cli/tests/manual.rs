//! `keelstone version`, `completion` and `man`.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // real processes

mod common;

use std::{fs, os::unix::fs::PermissionsExt, process::Command};

use common::{fails, ok};

#[test]
fn the_version_names_the_release_the_commit_and_kubernetes() {
    let text = ok(&["version"]);
    assert_eq!(text, ok(&["--version"]));
    assert!(text.starts_with(&format!("keelstone {}\n", env!("CARGO_PKG_VERSION"))), "{text}");
    assert!(text.ends_with("\nKubernetes: v1.37.0\n"), "{text}");
    let commit = text.lines().find_map(|line| line.strip_prefix("commit: ")).unwrap();
    let git = |arguments: &[&str]| Command::new("git").args(arguments).output().is_ok_and(|git| git.status.success());
    match option_env!("KEELSTONE_COMMIT") {
        Some(given) => assert_eq!(commit, given),
        None if git(&["ls-files", "--error-unmatch", "Cargo.toml"]) => assert!(git(&["cat-file", "-e", commit])),
        None => assert_eq!(commit, "unknown"),
    }
}

#[test]
fn the_help_is_grouped_and_unlisted_commands_still_work() {
    let help = ok(&["--help"]);
    assert!(help.contains("\nLocal cluster:\n  up ") && !help.contains("hollow"), "{help}");
    assert_eq!([ok(&["-h"]), ok(&["help"])], [help.as_str(); 2]);
    assert!(ok(&["hollow", "--help"]).contains("--nodes") && ok(&["balancer", "--help"]).contains("--masters"));
    assert!(ok(&["help", "status"]).contains("The exit code is 0"));
}

#[test]
fn bash_completes_commands_and_flags() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("script"), ok(&["completion", "bash"])).unwrap();
    let complete = |words: &str| {
        let program = format!(
            "source ./script; COMP_WORDS=(keelstone {words}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
             _keelstone keelstone ${{COMP_WORDS[-1]}} ${{COMP_WORDS[-2]}}; echo -n ${{COMPREPLY[@]}}"
        );
        let bash = Command::new("bash").args(["-c", &program]).current_dir(&dir).output().unwrap();
        String::from_utf8(bash.stdout).unwrap()
    };
    assert_eq!(complete("mach"), "machines");
    assert_eq!(complete("up --work"), "--workers");
    assert_eq!(complete("controller-manager --kubec"), "--kubeconfig");
    assert_eq!(complete("store --quota"), "--quota-backend-bytes");
    assert_eq!(complete("store member prom"), "promote");
    assert!(fails(&["completion", "no-shell"]).contains("zsh"));
}

#[test]
fn every_user_may_read_the_manual_pages() {
    let dir = tempfile::tempdir().unwrap();
    let pages = dir.path().join("man1");
    ok(&["man", pages.to_str().unwrap()]);
    let title = concat!("\"keelstone ", env!("CARGO_PKG_VERSION"), "\"");
    for (name, text) in
        [("keelstone.1", title), ("keelstone-hollow.1", "nodes"), ("keelstone-store-snapshot-save.1", "endpoints")]
    {
        assert!(fs::read_to_string(pages.join(name)).unwrap().contains(text), "{name}");
        assert_eq!(fs::metadata(pages.join(name)).unwrap().permissions().mode() & 0o777, 0o644);
    }
    assert!(fails(&["man", pages.join("keelstone.1").to_str().unwrap()]).contains("cannot write manual pages"));
}
