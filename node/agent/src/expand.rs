//! `$(NAME)` in commands, arguments and variables (API document "Define a Command and Arguments for a
//! Container"): a known name is replaced, an unknown one stays, `$$` is a dollar sign.

use std::borrow::Cow;

/// `None` if the result would have more than `bytes_max`.
///
/// # Example
/// `expand("$(A)-$(B)-$$(A)", 100, {A: "x"})` is `x-$(B)-$(A)`.
pub fn expand<'a>(text: &str, bytes_max: usize, mut value: impl FnMut(&str) -> Option<Cow<'a, str>>) -> Option<String> {
    let mut out = String::new();
    let mut push = |piece: &str| (piece.len() <= bytes_max - out.len()).then(|| out.push_str(piece));
    // No name ends in these last bytes: a search from each `$(` in them would take quadratic time.
    let unclosed = text.len() - text.rfind(')').map_or(0, |at| at + 1);
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('$') {
        push(before)?;
        let opened = after.strip_prefix('(').filter(|opened| opened.len() > unclosed);
        if let Some((name, after)) = opened.and_then(|opened| opened.split_once(')')) {
            push(&value(name).unwrap_or_else(|| format!("$({name})").into()))?;
            rest = after;
        } else {
            push("$")?;
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    push(rest)?;
    Some(out)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn replaces_what_is_known_and_leaves_the_rest() {
        let variables = BTreeMap::from([("A", "x"), ("EMPTY", "")]);
        for (text, expected) in [
            ("$(A)", "x"),
            ("$(A)-$(B)-$$(A)", "x-$(B)-$(A)"),
            ("a$", "a$"),
            ("$(A", "$(A"),
            ("$(A)$($$$(", "x$($$("),
            ("$()", "$()"),
            ("$$$$", "$$"),
            ("[$(EMPTY)]", "[]"),
            ("é$(A)é", "éxé"),
        ] {
            let within = |bytes_max| expand(text, bytes_max, |name| variables.get(name).map(|v| Cow::from(*v)));
            assert_eq!(within(expected.len()).as_deref(), Some(expected), "{text}");
            assert_eq!(within(expected.len() - 1), None, "{text}");
        }
    }
}
