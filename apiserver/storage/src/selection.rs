use keelstone_machinery::meta;
use serde_json::Value;

/// The values that selectors ask of an object, taken out of it once: the fields that its resource offers, and its
/// labels.
#[derive(Clone, Default)]
pub struct Selectable {
    fields: &'static [&'static str],
    /// The fields' values in their order, then each label's key and value; all of them end in a NUL.
    text: Box<str>,
}

impl Selectable {
    /// `get` gives the value of one of `fields`, empty if it is not set.
    pub fn new(object: &Value, fields: &'static [&'static str], get: impl Fn(&str) -> String) -> Self {
        let mut text = String::new();
        let mut push = |part: &str| {
            // No selector can ask for a NUL.
            match part.contains('\0') {
                true => text.push_str(&part.replace('\0', "\u{fffd}")),
                false => text.push_str(part),
            }
            text.push('\0');
        };
        fields.iter().for_each(|field| push(&get(field)));
        for (key, value) in meta::labels(object) {
            push(key);
            push(value);
        }
        Self { fields, text: text.into() }
    }

    pub fn field(&self, name: &str) -> Option<&str> {
        let at = self.fields.iter().position(|field| *field == name)?;
        self.text.split('\0').nth(at)
    }

    pub fn label(&self, key: &str) -> Option<&str> {
        let mut labels = self.text.split('\0').skip(self.fields.len());
        while let (Some(one), Some(value)) = (labels.next(), labels.next()) {
            if one == key {
                return Some(value);
            }
        }
        None
    }

    pub fn bytes(&self) -> usize {
        self.text.len()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_and_labels_are_found_and_nothing_else() {
        let object = json!({"metadata": {"labels": {"app": "web", "empty": "", "web": "app", "n\0": "\0"}}});
        let all =
            Selectable::new(&object, &["a", "app"], |field| if field == "a" { "1".into() } else { String::new() });
        assert_eq!([all.field("a"), all.field("app"), all.field("1")], [Some("1"), Some(""), None]);
        assert_eq!([all.label("app"), all.label("empty"), all.label("web")], [Some("web"), Some(""), Some("app")]);
        assert_eq!([all.label(""), all.label("a"), all.label("1"), all.label("n")], [None; 4]);
        assert_eq!(Selectable::new(&json!({}), &[], |_| String::new()).label(""), None);
    }
}
