//! Runs the tests of the workspace, several programs at a time: most of them wait more than they compute.

use std::{
    env,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    process::{Child, Command, ExitCode, Stdio},
    sync::{Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

use serde_json::Value;

/// Test programs at the same time.
const PROGRAMS_MAX: usize = 3;
/// How long a program may take.
const PROGRAM_S_MAX: u64 = 1_200;
const POLL_MS: u64 = 50;
/// The programs that take minutes start first, so that no other waits for them at the end.
const LONG: [&str; 7] = ["seeds", "it", "world", "api", "cluster", "fleet", "tutorial"];

/// A test program that cargo built.
#[derive(Debug, PartialEq, Eq)]
struct Program {
    /// The folder of its crate, where it runs.
    folder: PathBuf,
    target: String,
    path: PathBuf,
}

impl Program {
    fn name(&self) -> String {
        format!("{} {}", self.folder.file_name().unwrap_or_default().to_string_lossy(), self.target)
    }
}

/// `built` is a file with the messages of the cargo that built the tests. With it, this waits for no lock of cargo.
pub fn run(built: Option<String>) -> ExitCode {
    match built.map_or_else(build, fs::read_to_string).and_then(|messages| run_all(&programs(&messages))) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(failed) => {
            eprintln!("{failed} test programs failed; what they printed stands above");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("the tests did not run: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns cargo's messages.
fn build() -> io::Result<String> {
    let mut cargo = Command::new("cargo");
    cargo.args(["test", "--workspace", "--no-run", "--message-format=json-render-diagnostics"]);
    let built = cargo.stderr(Stdio::inherit()).output()?;
    if !built.status.success() {
        return Err(io::Error::other("cargo built no tests"));
    }
    Ok(String::from_utf8_lossy(&built.stdout).into_owned())
}

/// The test programs that cargo's messages name, in the order in which they start.
fn programs(messages: &str) -> Vec<Program> {
    let read = |line: &str| {
        let message: Value = serde_json::from_str(line).ok()?;
        let path = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?;
        let folder = Path::new(message["manifest_path"].as_str()?).parent()?;
        Some(Program { folder: folder.into(), target: message["target"]["name"].as_str()?.into(), path: path.into() })
    };
    let mut programs: Vec<Program> = messages.lines().filter_map(read).collect();
    programs.sort_by_key(|program| LONG.iter().position(|name| *name == program.target).unwrap_or(LONG.len()));
    programs
}

/// Returns how many failed.
fn run_all(programs: &[Program]) -> io::Result<usize> {
    if programs.is_empty() {
        return Err(io::Error::other("cargo names no test program"));
    }
    let printed = env::temp_dir().join(format!("keelstone-unit-{}", std::process::id()));
    fs::create_dir_all(&printed)?;
    let next = Mutex::new(programs.iter().enumerate());
    let failed = Mutex::new(0);
    thread::scope(|scope| {
        for _ in 0..PROGRAMS_MAX {
            scope.spawn(|| {
                loop {
                    let taken = next.lock().unwrap_or_else(PoisonError::into_inner).next();
                    let Some((at, program)) = taken else { return };
                    let output = printed.join(at.to_string());
                    let begun = Instant::now();
                    let ended = run_one(program, &output);
                    // One lock for the count and the lines, so that no two programs' lines mix.
                    let mut failed = failed.lock().unwrap_or_else(PoisonError::into_inner);
                    println!(
                        "{:>5} s  {}  {}",
                        begun.elapsed().as_secs(),
                        if ended.is_ok() { "ok    " } else { "FAILED" },
                        program.name()
                    );
                    let output = String::from_utf8_lossy(&fs::read(&output).unwrap_or_default()).into_owned();
                    match ended {
                        Ok(()) => output
                            .lines()
                            .filter(|line| line.starts_with("SKIPPED "))
                            .for_each(|line| println!("{line}")),
                        Err(cause) => {
                            *failed += 1;
                            println!("{output}\n{}: {cause}", program.name());
                        }
                    }
                    for (test, why) in ignored(&output) {
                        keelstone_skip::defer(format!("{test} ({})", program.name()), why);
                    }
                }
            });
        }
    });
    fs::remove_dir_all(&printed)?;
    Ok(failed.into_inner().unwrap_or_else(PoisonError::into_inner))
}

fn run_one(program: &Program, printed: &Path) -> io::Result<()> {
    let output = File::create(printed)?;
    let mut child = Command::new(&program.path)
        .current_dir(&program.folder)
        .env("CARGO_MANIFEST_DIR", &program.folder)
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .spawn()?;
    let status = wait(&mut child, Duration::from_secs(PROGRAM_S_MAX))?;
    status.success().then_some(()).ok_or_else(|| io::Error::other(status.to_string()))
}

/// The ignored tests in a program's output, with their reasons.
fn ignored(output: &str) -> impl Iterator<Item = (&str, &str)> {
    output.lines().filter_map(|line| line.strip_prefix("test ")?.split_once(" ... ignored, "))
}

fn wait(child: &mut Child, longest: Duration) -> io::Result<std::process::ExitStatus> {
    let begun = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if begun.elapsed() > longest {
            child.kill()?;
            child.wait()?;
            return Err(io::Error::other(format!("not done after {} s", longest.as_secs())));
        }
        thread::sleep(Duration::from_millis(POLL_MS));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(target: &str, executable: &str, test: bool) -> String {
        let message = serde_json::json!({"reason": "compiler-artifact", "manifest_path": "/clone/store/wal/Cargo.toml",
            "target": {"name": target}, "profile": {"test": test}, "executable": executable});
        format!("{message}\n")
    }

    #[test]
    fn only_tests_run_and_long_ones_start_first() {
        let messages = message("model", "/t/model", true)
            + "\n{}\n"
            + &message("tool", "/t/tool", false)
            + &message("it", "/t/it", true);
        let names: Vec<String> = programs(&messages).iter().map(Program::name).collect();
        assert_eq!(names, ["wal it", "wal model"]);
    }

    #[test]
    fn ignored_tests_are_found() {
        let output = "test a ... ok\ntest b::c ... ignored, long: make d\ntest result: ok. 1 passed; 1 ignored\n";
        assert_eq!(ignored(output).collect::<Vec<_>>(), [("b::c", "long: make d")]);
    }

    #[test]
    fn a_program_that_fails_or_hangs_is_told() {
        let folder = env::temp_dir();
        let output = folder.join(format!("keelstone-unit-test-{}", std::process::id()));
        let program = |path: &str| Program { folder: folder.clone(), target: String::new(), path: path.into() };
        assert!(run_one(&program("true"), &output).is_ok());
        assert!(run_one(&program("false"), &output).is_err());
        fs::remove_file(&output).unwrap();
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        assert!(wait(&mut child, Duration::from_millis(10)).unwrap_err().to_string().contains("not done"));
    }
}
