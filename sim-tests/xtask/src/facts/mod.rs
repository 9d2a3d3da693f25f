//! `facts`: makes the API machinery's table of schema facts from the Go sources of the Kubernetes API types.
//!
//! The modules are fetched with Go's own client, outside this repository: `go mod download k8s.io/api@v0.37.3`, and the same
//! for `apimachinery`, `apiextensions-apiserver` and `kube-aggregator`. Struct tags give JSON names, field numbers
//! and patch strategies; markers in comments give list types, keys, defaults and enumerations; consts give the
//! values of enumerations. No prose is taken over.

mod emit;
pub mod gates;
mod golang;
mod source;

use std::path::Path;
use std::process::ExitCode;

const USAGE: &str = "usage: keelstone-xtask facts <directories of k8s.io/api, apimachinery, apiextensions-apiserver, kube-aggregator> \
                     <output file>";

/// Runs the chore with the arguments after its name.
pub fn run(arguments: Vec<String>) -> ExitCode {
    let [api, machinery, extensions, aggregator, output] = arguments.as_slice() else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    let modules = source::Modules {
        api: Path::new(api),
        machinery: Path::new(machinery),
        extensions: Path::new(extensions),
        aggregator: Path::new(aggregator),
    };
    let result = source::read(&modules)
        .and_then(|packages| emit::table(&packages))
        .and_then(|table| std::fs::write(output, table).map_err(|error| format!("{output}: {error}")));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}
