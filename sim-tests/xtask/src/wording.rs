//! Checks that the README and the docs use the terms of Kubernetes' documentation. Code spans, code blocks and link
//! targets are exempt.

use std::{fs, path::Path};

use crate::named;

/// The forms of a rejected term, and what to write instead.
const REJECTED: [(&[&str], &str); 7] = [
    (&["folder", "folders", "subfolder", "subfolders"], "\"directory\""),
    (&["processor", "processors"], "\"CPU\""),
    (&["mend", "mends", "mended", "mending"], "\"fix\" or \"repair\""),
    (&["break off", "breaks off", "breaking off", "broke off", "broken off"], "\"interrupt\""),
    (&["by itself", "by themselves"], "\"automatically\" or \"alone\""),
    (&["beside"], "\"next to\", \"compared with\" or \"concurrently with\""),
    (&["authority", "authorities"], "\"CA\""),
];

/// Stands for code among the words, so that no term spans it.
const CODE: &str = "`";

pub fn check(root: &Path, faults: &mut Vec<String>) {
    for page in named::pages(root) {
        let text = fs::read_to_string(root.join(&page)).unwrap_or_default();
        faults.extend(rejected(&text).iter().map(|fault| format!("{}:{fault}", page.display())));
    }
}

/// One message for each rejected term, starting with its line number.
fn rejected(text: &str) -> Vec<String> {
    let mut faults = Vec::new();
    let mut previous = String::new();
    for (line, word) in words(text) {
        let pair = format!("{previous} {word}");
        if !pair.starts_with("certificate authorit") {
            for (forms, replacement) in REJECTED {
                let found = forms.iter().find(|form| **form == word || **form == pair);
                faults.extend(found.map(|form| format!("{line}: replace \"{form}\" with {replacement}")));
            }
        }
        previous = word;
    }
    faults
}

/// The words of the prose in lower case, with their line numbers.
fn words(text: &str) -> Vec<(usize, String)> {
    let mut words = Vec::new();
    let (mut in_block, mut in_span) = (false, false);
    for (number, line) in (1..).zip(text.lines()) {
        let is_fence = line.trim_start().starts_with("```");
        in_block ^= is_fence;
        if in_block || is_fence || line.trim().is_empty() {
            // A code span may continue on the next line, but not in the next paragraph.
            in_span = false;
            words.push((number, CODE.to_owned()));
            continue;
        }
        for (index, part) in line.replace("``", "`").split('`').enumerate() {
            in_span ^= index > 0;
            if in_span {
                words.push((number, CODE.to_owned()));
            } else {
                let prose = without_link_targets(part).to_lowercase();
                let found = prose.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
                words.extend(found.map(|word| (number, word.to_owned())));
            }
        }
    }
    words
}

fn without_link_targets(text: &str) -> String {
    let mut parts = text.split("](");
    let first = parts.next();
    let others = parts.map(|part| part.split_once(')').map_or("", |(_target, rest)| rest));
    first.into_iter().chain(others).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_term_is_reported_with_its_line_and_replacement() {
        let text = "# Folders\n\nThe `join` call is broken\noff, and [the authority](a.md) decides.\n";
        let expected = [
            "1: replace \"folders\" with \"directory\"",
            "4: replace \"broken off\" with \"interrupt\"",
            "4: replace \"authority\" with \"CA\"",
        ];
        assert_eq!(rejected(text), expected);
    }

    #[test]
    fn code_link_targets_and_similar_words_are_accepted() {
        let text = "Besides, amend the certificate\nauthority with `--folder` or `keelstone-chaos\n--folder x`.\n\n\
                    ```\nmend the folder\n```\nSee [this](a.md#folders), which is run by `make` itself.\n";
        assert_eq!(rejected(text), [""; 0]);
    }
}
