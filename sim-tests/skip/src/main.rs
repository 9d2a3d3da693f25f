//! The library's functions for the Makefile.

use std::process::ExitCode;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let done = match arguments.as_slice() {
        [command, name, why] if command == "check" => keelstone_skip::check(name, why),
        [command] if command == "summary" => keelstone_skip::print_summary(),
        _ => Err("usage: keelstone-skip check NAME WHY | summary".into()),
    };
    done.inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
