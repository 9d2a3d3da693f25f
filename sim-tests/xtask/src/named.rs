//! Checks that the things that the docs name exist: files in backquotes, the pages and headings that links lead to,
//! and the conformance tests that a `FOCUS` chooses. Also checks that the book's table of contents has every page.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Component, Path, PathBuf},
};

/// Text in backquotes that begins with one of these is a path from the root.
const ROOTS: [&str; 8] = ["store/", "apiserver/", "node/", "controlplane/", "sim-tests/", "chaos/", "docs/", ".ci/"];
/// They have the name of every test of the conformance suite and of the wider one.
const CONFORMANCE_RESULTS: [&str; 2] = ["chaos/e2e/conformance/results.tsv", "chaos/e2e/conformance/wider.tsv"];
/// The book's table of contents; mdBook leaves out a page that is not in it.
const SUMMARY: &str = "docs/SUMMARY.md";
/// The table that `make where` searches.
const WHERE: &str = "sim-tests/xtask/where.md";
/// Stands for any focus where a page explains the option.
const ANY_FOCUS: &str = "part of a name";

/// Says which names of the pages lead nowhere.
pub fn check(root: &Path, faults: &mut Vec<String>) {
    let mut pages = pages(root);
    let others = ROOTS.iter().map(|folder| Path::new(folder).join("README.md")).chain([PathBuf::from(WHERE)]);
    pages.extend(others.filter(|page| root.join(page).exists()));
    let texts: BTreeMap<PathBuf, String> =
        pages.into_iter().map(|page| (page.clone(), fs::read_to_string(root.join(page)).unwrap_or_default())).collect();
    let mut sources = Vec::new();
    ROOTS.iter().for_each(|folder| files(root, Path::new(folder), "rs", &mut sources));
    let sources: BTreeSet<&str> = sources.iter().filter_map(|path| path.file_name()?.to_str()).collect();
    let tests = CONFORMANCE_RESULTS.map(|file| fs::read_to_string(root.join(file)).unwrap_or_default()).concat();
    let summary = Path::new(SUMMARY);
    let contents = texts.get(summary).map_or("", String::as_str);
    let listed: BTreeSet<PathBuf> = links(contents).map(|link| beside(summary, link)).collect();
    for (page, text) in &texts {
        let mut fault = |what: String| faults.push(format!("{}: {what}", page.display()));
        if page.starts_with("docs") && page != summary && !listed.contains(page) {
            fault(format!("{SUMMARY} does not list this page"));
        }
        for name in quoted(text) {
            for path in alternatives(name) {
                // The part after a star is for the reader and is not checked.
                let known = path.split_once('*').map_or(path.as_str(), |(before, _)| folder_of(before));
                let is_there = match ROOTS.iter().any(|folder| path.starts_with(folder)) {
                    true => root.join(known).exists(),
                    false => path.contains('/') || !path.ends_with(".rs") || sources.contains(path.as_str()),
                };
                if !is_there {
                    fault(format!("there is no {path}"));
                }
            }
        }
        for focus in focuses(text).filter(|focus| *focus != ANY_FOCUS && !tests.contains(focus)) {
            fault(format!("no conformance test has \"{focus}\" in its name"));
        }
        for link in links(text) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { beside(page, file) };
            let there = match texts.get(&target) {
                Some(text) => heading.is_empty() || headings(text).any(|known| known == heading),
                None => root.join(&target).exists(),
            };
            if !there {
                fault(format!("the link {link} leads nowhere"));
            }
        }
    }
}

/// The README and the pages of the book.
pub fn pages(root: &Path) -> Vec<PathBuf> {
    let mut pages = vec![PathBuf::from("README.md")];
    files(root, Path::new("docs"), "md", &mut pages);
    pages.sort();
    pages
}

/// `a/b/` of `a/b/c`.
fn folder_of(path: &str) -> &str {
    path.rfind('/').map_or("", |end| &path[..=end])
}

fn files(root: &Path, folder: &Path, extension: &str, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(root.join(folder)).into_iter().flatten().flatten() {
        let path = folder.join(entry.file_name());
        if entry.path().is_dir() {
            files(root, &path, extension, found);
        } else if path.extension().is_some_and(|e| e == extension) {
            found.push(path);
        }
    }
}

/// Lines of text, without blocks of code.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        !in_code && !is_fence
    })
}

/// Names in backquotes that could be paths.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    let is_path = |name: &&str| name.chars().all(|c| c.is_ascii_alphanumeric() || "._-/{},*".contains(c));
    prose(text).flat_map(|line| line.split('`').skip(1).step_by(2)).filter(is_path)
}

/// `a/{b,c}.rs` is `a/b.rs` and `a/c.rs`.
fn alternatives(name: &str) -> Vec<String> {
    let parts = name.split_once('{').and_then(|(before, rest)| Some((before, rest.split_once('}')?)));
    let Some((before, (inner, after))) = parts else { return vec![name.to_owned()] };
    inner.split(',').flat_map(|one| alternatives(&format!("{before}{one}{after}"))).collect()
}

/// The values of `FOCUS=word` and `FOCUS='some words'`.
fn focuses(text: &str) -> impl Iterator<Item = &str> {
    let values = prose(text).flat_map(|line| line.split("FOCUS=").skip(1));
    values.filter_map(|rest| match rest.strip_prefix('\'') {
        Some(quoted) => quoted.split('\'').next(),
        None => rest.split(['`', ' ']).next(),
    })
}

fn links(text: &str) -> impl Iterator<Item = &str> {
    let targets = prose(text).flat_map(|line| line.split("](").skip(1).filter_map(|rest| rest.split(')').next()));
    targets.filter(|link| !link.is_empty() && !link.contains("://"))
}

/// The anchors of a page's headings, as GitHub and mdbook make them.
fn headings(text: &str) -> impl Iterator<Item = String> + '_ {
    prose(text).filter(|line| line.starts_with('#')).map(|line| {
        let title = line.trim_start_matches('#').trim().to_lowercase();
        let kept = title.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect()
    })
}

/// The path of a link's file, seen from the root.
fn beside(page: &Path, file: &str) -> PathBuf {
    let mut path = page.parent().unwrap_or(Path::new("")).to_path_buf();
    for part in Path::new(file).components() {
        match part {
            Component::ParentDir => drop(path.pop()),
            other => path.push(other),
        }
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_names_are_found_and_right_ones_are_not() {
        let root = std::env::temp_dir().join(format!("keelstone-named-{}", std::process::id()));
        for (path, text) in [
            ("store/a/lib.rs", ""),
            ("docs/b.md", "# It's `here`, now\n"),
            ("docs/unlisted.md", ""),
            (WHERE, "| a | `store/a/lib.rs`, `store/b` |\n"),
            (SUMMARY, "- [B](b.md)\n"),
            ("store/README.md", "[1](../docs/b.md) [2](docs/b.md)\n"),
            (CONFORMANCE_RESULTS[0], "passed\tPods\n"),
            (CONFORMANCE_RESULTS[1], "passed\tJobs should run\n"),
            (
                "README.md",
                "`store/a/{lib,gone}.rs` `store/*/x` `lib.rs` `mod.rs` `apps/v1` `a b`\n```\n`store/code`\n```\n\
                 [1](docs/b.md#its-here-now) [2](docs/b.md#there) [3](docs/c.md) [4](#none) [5](https://x.y/z)\n\
                 `FOCUS=Pods` `FOCUS='should run'` `FOCUS='should fly'`\n",
            ),
        ] {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), text).unwrap();
        }
        let mut faults = Vec::new();
        check(&root, &mut faults);
        fs::remove_dir_all(&root).unwrap();
        let in_readme = [
            "there is no store/a/gone.rs",
            "there is no mod.rs",
            "no conformance test has \"should fly\" in its name",
            "the link docs/b.md#there leads nowhere",
            "the link docs/c.md leads nowhere",
            "the link #none leads nowhere",
        ];
        let mut expected = in_readme.map(|fault| format!("README.md: {fault}")).to_vec();
        expected.push("docs/unlisted.md: docs/SUMMARY.md does not list this page".into());
        expected.push("sim-tests/xtask/where.md: there is no store/b".into());
        expected.push("store/README.md: the link docs/b.md leads nowhere".into());
        assert_eq!(faults, expected);
    }
}
