//! The tables of the documentation's page, made from the file of results.

use std::{collections::BTreeMap, path::Path};

use keelstone_chaos_bed::{Failure, Outcome};

use crate::results::{FAILED, NOT_TRIED, PASSED, Results, SKIPPED, Test};

const END: &str = "<!-- end of the tables -->\n";

/// Puts the tables between the page's two marks; the first names the command that makes them.
pub fn write(path: &Path, command: &str, results: &Results) -> Outcome<()> {
    let begin = format!("<!-- tables of {command} -->\n");
    let page = std::fs::read_to_string(path)?;
    let Some((before, after)) = page.split_once(&begin).and_then(|(b, rest)| Some((b, rest.split_once(END)?.1))) else {
        let said = format!("{}: no part between {} and {}", path.display(), begin.trim(), END.trim());
        return Err(Failure::impossible(said));
    };
    Ok(std::fs::write(path, format!("{before}{begin}{}{END}{after}", tables(results)))?)
}

fn tables(results: &Results) -> String {
    let tests = || results.0.iter();
    let by_area = table("area", tests().map(|t| (t.area(), t)));
    let by_gate = table("gate", tests().map(|t| (t.gate.as_str(), t)));
    let missed = tests().filter(|t| t.result != PASSED);
    let why = table("known obstacle", missed.flat_map(|t| t.why_not().map(move |why| (why, t))));
    let judged = table("revision", tests().filter(|t| t.result != NOT_TRIED).map(|t| (t.revision.as_str(), t)));
    let filled: Vec<String> = [by_area, by_gate, why, judged].into_iter().flatten().collect();
    filled.join("\n")
}

/// Counts tests by what stands before them; a test may be in several rows. `None` without any.
fn table<'a>(title: &str, tests: impl Iterator<Item = (&'a str, &'a Test)>) -> Option<String> {
    const RESULTS: [&str; 4] = [PASSED, FAILED, SKIPPED, NOT_TRIED];
    let mut rows: BTreeMap<&str, [usize; 4]> = BTreeMap::new();
    for (key, test) in tests {
        let counts = rows.entry(key).or_default();
        for (count, result) in counts.iter_mut().zip(RESULTS) {
            *count += usize::from(test.result == result);
        }
    }
    let mut text = format!("| {title} | {} |\n|---|---|---|---|---|\n", RESULTS.join(" | "));
    if rows.is_empty() {
        return None;
    }
    for (key, counts) in rows {
        text += &format!("| {key} | {} |\n", counts.map(|c| c.to_string()).join(" | "));
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_are_counted_by_area_gate_and_reason() {
        let test = |result: &str, why_not: &str, name: &str| Test {
            result: result.into(),
            gate: "A".into(),
            revision: "aaa".into(),
            why_not: why_not.into(),
            name: name.into(),
        };
        let results = Results(vec![
            test(PASSED, "-", "[sig-one] a"),
            test(FAILED, "exec, Job", "[sig-one] b"),
            test(NOT_TRIED, "Job", "[sig-two] c"),
        ]);
        let text = tables(&results);
        for row in [
            "| sig-one | 1 | 1 | 0 | 0 |",
            "| A | 1 | 1 | 0 | 1 |",
            "| Job | 0 | 1 | 0 | 1 |",
            "| aaa | 1 | 1 | 0 | 0 |",
        ] {
            assert!(text.contains(row), "{row} is not in\n{text}");
        }
    }
}
