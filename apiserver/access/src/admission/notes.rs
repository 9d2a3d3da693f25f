use std::collections::BTreeMap;

use crate::constants::WARNINGS_PER_REQUEST_MAX;

/// The warnings and audit annotations of admission plugins. They are made anew for each attempt at a write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    warnings: Vec<String>,
    annotations: BTreeMap<String, String>,
}

impl Notes {
    /// Adds a warning for the client. What is over the bound is left out.
    pub fn warn(&mut self, text: impl Into<String>) {
        let text = text.into();
        if self.warnings.len() < WARNINGS_PER_REQUEST_MAX && !self.warnings.contains(&text) {
            self.warnings.push(text);
        }
    }

    /// Adds an annotation to the audit event.
    pub fn annotate(&mut self, key: &str, value: impl Into<String>) {
        self.annotations.insert(key.to_owned(), value.into());
    }

    /// Adds what others have said.
    pub(super) fn extend(&mut self, others: Self) {
        others.warnings.into_iter().for_each(|warning| self.warn(warning));
        self.annotations.extend(others.annotations);
    }

    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    pub fn annotations(&self) -> &BTreeMap<String, String> {
        &self.annotations
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_given_once_and_bounded() {
        let mut notes = Notes::default();
        for i in 0..=WARNINGS_PER_REQUEST_MAX {
            notes.warn(format!("w{i}"));
            notes.warn(format!("w{i}"));
        }
        assert_eq!(notes.warnings().len(), WARNINGS_PER_REQUEST_MAX);
        assert_eq!(notes.warnings()[1], "w1");
    }
}
