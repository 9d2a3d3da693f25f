//! Files of variables that containers of a pod leave for others (`fileKeyRef`): `NAME='value'` a line, as a POSIX shell
//! reads it. A value stands in single quotes, may have several lines, and nothing in it is replaced.

/// The value of `key`; `None` if the file does not have it, or has it without a value.
///
/// # Errors
/// If a line before it is none of a file of variables.
pub fn value(text: &str, key: &str) -> Result<Option<String>, String> {
    let (mut rest, mut number) = (text, 0);
    while !rest.is_empty() {
        number += 1;
        let wrong = |what: &str| Err(format!("line {number}: {what}"));
        let line_end = rest.find('\n').unwrap_or(rest.len());
        let line = rest[..line_end].trim_start_matches([' ', '\t']).trim_end_matches('\r');
        let next = rest.get(line_end + 1..).unwrap_or("");
        if line.is_empty() || line.starts_with('#') {
            rest = next;
            continue;
        }
        let Some((name, given)) = line.split_once('=') else { return wrong("missing '='") };
        if name.is_empty() || name.ends_with([' ', '\t']) {
            return wrong("'=' must directly follow a variable name");
        }
        if given.is_empty() || given.starts_with([' ', '\t']) {
            // For a shell that is a variable without a value.
            if name == key {
                return Ok(None);
            }
            rest = next;
            continue;
        }
        if !given.starts_with('\'') {
            return wrong("the value must be in single quotes");
        }
        let quoted = &rest[rest.find('\'').unwrap_or(0) + 1..];
        let Some((value, after)) = quoted.split_once('\'') else { return wrong("unterminated quote") };
        let (tail, next) = after.split_once('\n').unwrap_or((after, ""));
        let tail = tail.trim_start_matches([' ', '\t']).trim_end_matches('\r');
        if !tail.is_empty() && !tail.starts_with('#') {
            return wrong("after the value only a comment may follow");
        }
        if name == key {
            return Ok(Some(value.to_owned()).filter(|v| !v.is_empty()));
        }
        number += value.matches('\n').count();
        rest = next;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_taken_as_they_are_written() {
        let text = "# made by init\n\n  A='1 $(B) \\n' # first\nB='two\nlines'\nC= 'x'\nD=''\nE='last'";
        let of = |key: &str| value(text, key).unwrap();
        assert_eq!(of("A").unwrap(), "1 $(B) \\n");
        assert_eq!(of("B").unwrap(), "two\nlines");
        assert_eq!((of("C"), of("D"), of("F")), (None, None, None));
        assert_eq!(of("E").unwrap(), "last");
    }

    #[test]
    fn other_lines_are_refused_by_their_number() {
        for (text, said) in [
            ("A='1'\nB", "line 2: missing '='"),
            ("A ='1'", "line 1: '=' must directly follow a variable name"),
            ("A=1", "line 1: the value must be in single quotes"),
            ("A='1\n\nB=", "line 1: unterminated quote"),
            ("A='1\n2'\nB='x' y", "line 3: after the value only a comment may follow"),
        ] {
            assert_eq!(value(text, "Z").unwrap_err(), said, "{text}");
        }
    }
}
