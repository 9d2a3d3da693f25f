//! Translates a regular expression from Go's syntax to that of the crate `regex`. What Go refuses is mostly passed on
//! as it is, because earlier releases have stored such patterns.

/// Go's classes have only ASCII characters.
const CLASSES: [(&str, &str); 6] = [
    (r"\d", "[0-9]"),
    (r"\D", "[^0-9]"),
    (r"\s", r"[\t\n\f\r ]"),
    (r"\S", r"[^\t\n\f\r ]"),
    (r"\w", "[0-9A-Za-z_]"),
    (r"\W", "[^0-9A-Za-z_]"),
];
const OCTAL_DIGITS_MAX: usize = 3;

pub(super) fn translated(pattern: &str) -> String {
    let mut translation = Translation { rest: pattern, out: String::with_capacity(pattern.len()) };
    while !translation.rest.is_empty() {
        translation.piece();
    }
    translation.out
}

struct Translation<'a> {
    rest: &'a str,
    out: String,
}

impl<'a> Translation<'a> {
    fn piece(&mut self) {
        if let Some(quoted) = self.rest.strip_prefix(r"\Q") {
            let (literal, rest) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            self.out.push_str(&regex::escape(literal));
            self.rest = rest;
        } else if self.replace("[", "[") {
            self.set();
        } else if let Some(name) = self.enclosed("(?P<", ">").or_else(|| self.enclosed("(?<", ">")) {
            // Go allows more names, and duplicates. Nothing reads them.
            self.replace(name, "(");
        } else if self.rest.starts_with('{') && !self.has_count() {
            self.replace("{", r"\{");
        } else if !(self.replace(r"\b", r"(?-u:\b)") || self.replace(r"\B", r"(?-u:\B)") || self.class()) {
            self.character("");
        }
    }

    /// The part of a set after its `[`. Go has no nested sets and no operators, and a `-` is literal outside a range.
    fn set(&mut self) {
        const SPECIAL: &str = "[]^-&~";
        self.replace("^", "^");
        while !self.rest.is_empty() {
            if let Some(class) = self.enclosed("[:", ":]").or_else(|| self.enclosed("[:^", ":]")) {
                self.replace(class, class);
            } else if !self.class() {
                self.character(SPECIAL);
                if !self.rest.starts_with("-]") && self.replace("-", "-") {
                    self.character(SPECIAL);
                }
            }
            if self.replace("]", "]") {
                return;
            }
        }
    }

    /// Translates a class such as `\d` or `\pL`, if one comes next.
    fn class(&mut self) -> bool {
        let unicode = [(r"\p{^", r"\P{"), (r"\P{^", r"\p{"), (r"\p{", r"\p{"), (r"\P{", r"\P{")];
        if unicode.iter().any(|(from, to)| self.replace(from, to)) {
            self.copy(self.rest.find('}').map_or(self.rest.len(), |end| end + 1));
        } else if self.replace(r"\p", r"\p") || self.replace(r"\P", r"\P") {
            self.character("");
        } else {
            return CLASSES.iter().any(|(from, to)| self.replace(from, to));
        }
        true
    }

    /// One character or escape sequence. It gets a backslash if it is one of `special`.
    fn character(&mut self, special: &str) {
        let width = |text: &str| text.chars().next().map_or(0, char::len_utf8);
        let Some(escaped) = self.rest.strip_prefix('\\') else {
            self.out.extend(self.rest.starts_with(|first| special.contains(first)).then_some('\\'));
            return self.copy(width(self.rest));
        };
        let digits = escaped.chars().take(OCTAL_DIGITS_MAX).take_while(|digit| digit.is_digit(8)).count();
        // A single digit other than 0 would be a backreference.
        if let Some(code) = u32::from_str_radix(&escaped[..digits], 8).ok().filter(|code| digits > 1 || *code == 0) {
            self.replace(&self.rest[..=digits], &format!(r"\x{{{code:x}}}"));
        } else if let Some(code) = self.enclosed(r"\x{", "}").or_else(|| self.enclosed(r"\u{", "}")) {
            self.copy(code.len());
        } else if let Some(code) = self.rest.get(..r"\x00".len()).filter(|code| code.starts_with(r"\x")) {
            self.copy(code.len());
        } else if !(self.replace(r"\<", "<") || self.replace(r"\>", ">")) {
            self.copy(1 + width(escaped));
        }
    }

    /// Whether the `{` that comes next begins `{1}`, `{1,}` or `{1,2}`. Any other is literal.
    fn has_count(&self) -> bool {
        let is_number = |text: &str| text == "0" || text.starts_with(|first| ('1'..='9').contains(&first));
        let after = self.rest[1..].trim_start_matches(|c: char| c.is_ascii_digit() || c == ',');
        let count = &self.rest[1..self.rest.len() - after.len()];
        let (least, most) = count.split_once(',').unwrap_or((count, ""));
        after.starts_with('}') && is_number(least) && (most.is_empty() || is_number(most) && !most.contains(','))
    }

    /// The text that comes next, if it is a word between `start` and `end`.
    fn enclosed(&self, start: &str, end: &str) -> Option<&'a str> {
        let is_of_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let after = self.rest.strip_prefix(start)?.strip_prefix(is_of_word)?.trim_start_matches(is_of_word);
        Some(&self.rest[..self.rest.len() - after.strip_prefix(end)?.len()])
    }

    /// Writes `to` for `from`, if that comes next.
    fn replace(&mut self, from: &str, to: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(from) else { return false };
        self.out.push_str(to);
        self.rest = rest;
        true
    }

    fn copy(&mut self, bytes: usize) {
        let text = &self.rest[..bytes];
        self.replace(text, text);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_text_has_a_translation_of_proportional_length(pattern in r"[\\\[\]{}()?<>^:,\-PpQExdb01é]{0,16}") {
            prop_assert!(translated(&pattern).len() <= 7 * pattern.len());
        }
    }
}
