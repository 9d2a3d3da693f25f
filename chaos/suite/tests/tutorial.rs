//! Runs the tutorial as its reader does: every `sh` block of the page in one shell, on real containers. A `text` block
//! has lines that the commands before it must print.
#![allow(clippy::disallowed_methods, clippy::unwrap_used, clippy::expect_used)]

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Output,
};

use keelstone_chaos_bed::isolation::{self, WORK_ROOT};
use keelstone_e2e::guide::{COMMANDS, Page};

const PAGE: &str = include_str!("../../../docs/getting-started/tutorial.md");
/// The file that the page tells its reader to open.
const REPORT: &str = "run/chaos-cluster/report.html";
/// Separates the output of one block from that of the next.
const END_OF_STEP: &str = "--- end of a block of the tutorial";
/// Stands for any text in a line of expected output.
const WILDCARD: &str = "...";
const TIMEOUT_S: u32 = 400;

struct Step<'a> {
    commands: &'a str,
    expected: &'a str,
}

fn steps(page: &Page) -> Vec<Step<'_>> {
    let mut steps = Vec::new();
    for block in &page.blocks {
        match block.language.as_str() {
            COMMANDS => steps.push(Step { commands: &block.text, expected: "" }),
            "text" => steps.last_mut().expect("commands before their output").expected = &block.text,
            _ => panic!("a block that is neither `sh` nor `text` would not be tested:\n{}", block.text),
        }
    }
    steps
}

/// The first expected line that `output` lacks. Order counts; other lines and the width of columns do not.
fn missing_line<'a>(expected: &'a str, output: &str) -> Option<&'a str> {
    let squeeze = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut lines = output.lines().map(squeeze);
    expected.lines().find(|pattern| !lines.any(|line| matches(&squeeze(pattern), &line)))
}

fn matches(pattern: &str, line: &str) -> bool {
    let Some((start, rest)) = pattern.split_once(WILDCARD) else { return pattern == line };
    let Some(line) = line.strip_prefix(start) else { return false };
    (0..=line.len()).filter_map(|skipped| line.get(skipped..)).any(|end| matches(rest, end))
}

/// Runs `script` in `folder`, in namespaces that have no route out and whose processes end with it.
fn run_isolated(script: &str, folder: &Path, path: &[PathBuf]) -> Output {
    // A chaos run removes the work folders of processes that it cannot see, so it gets a root of its own for them.
    // `down` also removes the containers' cgroups, which outlive the namespaces.
    let wrapper = format!(
        "mkdir -p {WORK_ROOT} work
         mount --bind work {WORK_ROOT}
         trap 'keelstone down >/dev/null || true' EXIT
         timeout --verbose {TIMEOUT_S} bash -e -o pipefail -c \"$0\" 2>&1"
    );
    isolation::command("bash")
        .args(["-e", "-c", &wrapper, script])
        .current_dir(folder)
        .env_clear()
        .env("HOME", folder)
        .env("PATH", env::join_paths(path).unwrap())
        .output()
        .unwrap()
}

#[test]
fn the_commands_of_the_tutorial_print_what_the_page_shows() {
    if !nix::unistd::geteuid().is_root() {
        return keelstone_skip::test("not root");
    }
    let kubectl = env::var_os("KUBECTL").filter(|path| !path.is_empty());
    let mut needed = vec!["unshare", "ip", "nft", "containerd", "runc", "busybox", "curl"];
    needed.extend(kubectl.is_none().then_some("kubectl"));
    if let Err(missing) = isolation::require(&needed) {
        return keelstone_skip::test(missing.text());
    }
    let built = Path::new(env!("CARGO_BIN_EXE_keelstone-chaos")).parent().unwrap();
    assert!(built.join("keelstone").is_file(), "{} has no keelstone: run `make build` first", built.display());
    let folder = tempfile::tempdir().unwrap();
    if let Some(kubectl) = kubectl {
        std::os::unix::fs::symlink(fs::canonicalize(kubectl).unwrap(), folder.path().join("kubectl")).unwrap();
    }
    let mut path = vec![built.to_owned(), folder.path().to_owned()];
    path.extend(env::split_paths(&env::var_os("PATH").unwrap()));

    let page = Page::parse(PAGE).unwrap();
    let steps = steps(&page);
    let script: String = steps.iter().map(|step| format!("{}echo '{END_OF_STEP}'\n", step.commands)).collect();
    let ended = run_isolated(&script, folder.path(), &path);

    let (stdout, stderr) = (String::from_utf8_lossy(&ended.stdout), String::from_utf8_lossy(&ended.stderr));
    let outputs: Vec<&str> = stdout.split(END_OF_STEP).collect();
    let failed = steps.get(outputs.len() - 1).map_or("", |step| step.commands);
    assert!(ended.status.success(), "{}, in this block:\n{failed}\n{stdout}{stderr}", ended.status);
    assert_eq!(outputs.len(), steps.len() + 1, "the shell ended early:\n{stdout}");
    for (step, output) in steps.iter().zip(outputs) {
        assert_eq!(missing_line(step.expected, output), None, "not printed by:\n{}\n{output}", step.commands);
    }
    assert!(PAGE.contains(REPORT) && folder.path().join(REPORT).is_file(), "there is no {REPORT}");
}

#[test]
fn output_that_differs_from_the_page_is_found() {
    let output = "started m1\nhello\t3/3    7s\nready after 1.5 s.\n";
    assert_eq!(missing_line("hello 3/3 ...\nready after ... s.\n", output), None);
    assert_eq!(missing_line("hello 5/5 ...\n", output), Some("hello 5/5 ..."));
    assert_eq!(missing_line("hello 3/3\n", output), Some("hello 3/3"));
    assert_eq!(missing_line("ready ...\nstarted m...\n", output), Some("started m..."));
}
