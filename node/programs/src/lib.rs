//! Finds and runs other programs, such as `ip`, `nft` and `containerd`.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: it starts processes

pub mod bundle;

use std::{
    io::{self, Write},
    process::{Command, Output, Stdio},
};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

/// Runs `ip` and returns its output. Blocks.
///
/// # Errors
/// If it cannot be started, or fails: with its own words.
pub fn ip(arguments: &[&str]) -> io::Result<String> {
    run("ip", arguments, "")
}

/// Runs a program with `input` and returns its output. Blocks.
///
/// # Errors
/// If it cannot be started, or fails: with its own words.
pub fn run(program: &str, arguments: &[&str], input: &str) -> io::Result<String> {
    let failed = |why: &str| io::Error::other(format!("{program} {}: {why}", arguments.join(" ")));
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().map_err(|error| failed(&error.to_string()))?;
    if let Some(mut stdin) = process.stdin.take() {
        // A program that fails may end without reading all.
        let _ = stdin.write_all(input.as_bytes());
    }
    let output = process.wait_with_output()?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(failed(String::from_utf8_lossy(&output.stderr).trim())),
    }
}

/// Runs a program with `input` and waits for its end, without blocking a thread. The process ends with the future.
///
/// # Errors
/// If it cannot be started.
pub async fn output(program: &str, arguments: &[&str], input: String) -> io::Result<Output> {
    let mut command = tokio::process::Command::new(program);
    let output = bounded_output(command.args(arguments), input.as_bytes(), u64::MAX, u64::MAX).await;
    output.map_err(|error| io::Error::new(error.kind(), format!("{program}: {error}")))
}

/// As [`output`], but keeps only the start of the standard output and of the standard error.
///
/// # Errors
/// If it cannot be started.
pub async fn bounded_output(
    command: &mut tokio::process::Command,
    input: &[u8],
    stdout_bytes_max: u64,
    stderr_bytes_max: u64,
) -> io::Result<Output> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut process = command.spawn()?;
    let stdin = process.stdin.take();
    let write = async move {
        if let Some(mut stdin) = stdin {
            // A program that fails may end without reading all.
            let _ = stdin.write_all(input).await;
        }
    };
    let (stdout, stderr) =
        (head(process.stdout.take(), stdout_bytes_max), head(process.stderr.take(), stderr_bytes_max));
    let ((), stdout, stderr, status) = tokio::join!(write, stdout, stderr, process.wait());
    Ok(Output { status: status?, stdout: stdout?, stderr: stderr? })
}

/// Reads a pipe to its end, and keeps the start.
async fn head(pipe: Option<impl AsyncRead + Unpin>, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut kept = Vec::new();
    if let Some(mut pipe) = pipe {
        (&mut pipe).take(bytes_max).read_to_end(&mut kept).await?;
        tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await?;
    }
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_returns_its_output_or_fails_with_its_own_words() {
        assert_eq!(run("cat", &[], "a\nb").unwrap(), "a\nb");
        let error = run("sh", &["-c", "echo no such thing >&2; exit 3"], "unread").unwrap_err();
        assert!(error.to_string().ends_with(": no such thing"), "{error}");
        assert!(
            run("keelstone-no-such-program", &[], "").unwrap_err().to_string().contains("keelstone-no-such-program")
        );
    }

    #[tokio::test]
    async fn an_awaited_program_reads_more_than_a_pipe_holds() {
        let input = "0123456789abcdef".repeat(1 << 14);
        assert_eq!(output("cat", &[], input.clone()).await.unwrap().stdout, input.as_bytes());
    }
}
