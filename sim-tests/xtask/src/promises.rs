//! Checks that docs/contributing/verification.md has a row for each guarantee, so that no promise stands without its
//! check.

use std::{fs, path::Path};

/// Says which guarantees lack their row.
pub fn check(root: &Path, faults: &mut Vec<String>) {
    let read = |page: &str| fs::read_to_string(root.join(page)).unwrap_or_default();
    let lacking = without_row(&read("docs/concepts/guarantees.md"), &read("docs/contributing/verification.md"));
    faults.extend(
        lacking.iter().map(|title| format!("docs/contributing/verification.md: no row begins with \"{title}\"")),
    );
}

/// A guarantee is a paragraph that begins in bold. Its row begins with its number, or else with its title.
fn without_row(guarantees: &str, verification: &str) -> Vec<String> {
    let rows: Vec<String> = verification.lines().filter_map(|l| l.strip_prefix("| ")).map(str::to_lowercase).collect();
    let titles =
        guarantees.split("\n\n").filter_map(|paragraph| Some(paragraph.strip_prefix("**")?.split_once("**")?.0));
    let beginnings = titles.map(|title| match title.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
        Some((number, _)) => format!("{number} "),
        None => title.trim_end_matches('.').to_lowercase(),
    });
    beginnings.filter(|beginning| !rows.iter().any(|row| row.starts_with(beginning))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guarantee_without_a_row_is_named() {
        let guarantees =
            "# Page\n\n**(1) One.** Text.\n\n**(2) Two.**\n\n**Disks are safe**, always.\n\n**Locks fence.**";
        let verification = "| 1 one | a | none |\n| 20 twenty | a | none |\n| disks are safe: a part | a | none |\n";
        assert_eq!(without_row(guarantees, verification), ["2 ", "locks fence"]);
    }
}
