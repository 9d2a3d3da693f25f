use std::collections::BTreeSet;

use serde_json::Value;

/// The reinvocation policy's state for the mutating webhooks, or the mutating policies, of one request. When
/// one changes the object, all mutating admission runs a second time, including the webhooks or policies that
/// were called before the change and have `reinvocationPolicy: IfNeeded`.
#[derive(Default)]
pub struct Rounds {
    is_second: bool,
    /// The object as the first round left it.
    left: Option<Value>,
    /// The webhooks or policies that were called since the last change and ask to be called again.
    called: BTreeSet<String>,
    /// The webhooks or policies that must be called again.
    due: BTreeSet<String>,
}

impl Rounds {
    /// Begins a round with the object as it is now.
    pub fn begin(&mut self, object: Option<&Value>) {
        if self.is_second && self.left.as_ref() != object {
            self.changed();
        }
    }

    pub fn end(&mut self, object: Option<&Value>) {
        self.is_second = true;
        self.left = object.cloned();
    }

    /// 0 or 1.
    pub fn number(&self) -> u8 {
        u8::from(self.is_second)
    }

    /// True if this one is to be called in this round.
    pub fn calls(&self, id: &str) -> bool {
        !self.is_second || self.due.contains(id)
    }

    /// Notes that the object changed: the webhooks or policies that were called before are due again.
    pub fn changed(&mut self) {
        self.due.append(&mut self.called);
    }

    /// Notes the call of a webhook or policy that asks to be called again after later changes.
    pub fn called(&mut self, id: &str) {
        self.called.insert(id.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn who_was_called_before_a_change_is_called_again() {
        let mut rounds = Rounds::default();
        rounds.begin(Some(&json!(0)));
        assert!(rounds.calls("a") && rounds.calls("b") && rounds.calls("c"));
        rounds.called("a");
        rounds.changed();
        rounds.called("b");
        rounds.end(Some(&json!(1)));
        rounds.begin(Some(&json!(1)));
        assert_eq!([rounds.calls("a"), rounds.calls("b"), rounds.calls("c")], [true, false, false]);
    }

    #[test]
    fn what_others_add_between_the_rounds_is_a_change_too() {
        let mut rounds = Rounds::default();
        rounds.begin(Some(&json!(0)));
        rounds.called("b");
        rounds.end(Some(&json!(1)));
        rounds.begin(Some(&json!(2)));
        assert!(rounds.calls("b") && !rounds.calls("c"));
    }
}
