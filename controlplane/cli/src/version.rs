//! The version of this program, with the commit that `build.rs` found.

use std::sync::LazyLock;

use keelstone_apiserver::{BuildInfo, constants::GIT_VERSION};

use crate::{failure::Failure, output};

/// What follows the program's name in `keelstone version` and `--version`.
pub static TEXT: LazyLock<String> = LazyLock::new(|| describe(&build()));

pub fn print() -> Result<(), Failure> {
    Ok(output::print(format!("keelstone {}\n", *TEXT))?)
}

pub fn build() -> BuildInfo {
    let mut build = BuildInfo::default();
    build.version = env!("CARGO_PKG_VERSION").into();
    build.commit = env!("BUILT_KEELSTONE_COMMIT").into();
    build.date = env!("BUILT_KEELSTONE_COMMIT_DATE").into();
    build
}

fn describe(build: &BuildInfo) -> String {
    let known = |text: &str| if text.is_empty() { "unknown".to_owned() } else { text.to_owned() };
    let kubernetes = GIT_VERSION.split_once('+').map_or(GIT_VERSION, |(release, _)| release);
    let (commit, date) = (known(&build.commit), known(&build.date));
    format!("{}\ncommit: {commit}\ncommit date: {date}\nKubernetes: {kubernetes}", build.version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_outside_git_says_that_its_commit_is_unknown() {
        let mut build = BuildInfo::default();
        build.version = "1.2.3".into();
        assert!(describe(&build).starts_with("1.2.3\ncommit: unknown\ncommit date: unknown\nKubernetes: v1."));
    }
}
