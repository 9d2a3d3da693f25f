//! Finds the earlier state of each item of a list with keys, without comparing every pair of items.

use std::collections::BTreeMap;

use serde_json::Value;

/// The items of a list, by the values of their key fields.
pub struct KeyedItems<'a> {
    keys: &'a [String],
    items: BTreeMap<Vec<Option<String>>, &'a Value>,
}

impl<'a> KeyedItems<'a> {
    /// It is empty without keys or without a list. Of several items with one key, it has the first.
    pub fn new(keys: &'a [String], list: Option<&'a Value>) -> Self {
        let mut items = BTreeMap::new();
        for item in list.and_then(Value::as_array).filter(|_| !keys.is_empty()).into_iter().flatten() {
            items.entry(key_of(keys, item)).or_insert(item);
        }
        Self { keys, items }
    }

    /// The item that has the keys of this one.
    pub fn find(&self, item: &Value) -> Option<&'a Value> {
        if self.items.is_empty() {
            return None;
        }
        self.items.get(&key_of(self.keys, item)).copied()
    }
}

fn key_of(keys: &[String], item: &Value) -> Vec<Option<String>> {
    keys.iter().map(|key| item.get(key).map(Value::to_string)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn all_keys_count_with_their_types() {
        let keys = ["a".to_owned(), "b".to_owned()];
        let list = json!([{"a": 1}, {"a": "1"}, {"b": 1}, {"a": 1, "b": 1}, {"a": 1, "other": 1}]);
        let items = KeyedItems::new(&keys, Some(&list));
        for (index, found) in [0, 1, 2, 3, 0].into_iter().enumerate() {
            assert_eq!(items.find(&list[index]), Some(&list[found]));
        }
        assert_eq!(items.find(&json!({"a": 2})), None);
        assert_eq!(KeyedItems::new(&[], Some(&list)).find(&list[0]), None);
    }
}
