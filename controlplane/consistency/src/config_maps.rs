//! ConfigMaps as registers: the requests of their calls, and what a response says about a call's outcome.

use http::Method;
use serde_json::{Value, json};

use crate::{Call, Outcome, line::Class};

/// The outcome of a request.
#[derive(Debug)]
pub enum Sent {
    Answer {
        code: u16,
        body: Value,
    },
    /// It never left: certainly without effect.
    Unsent(String),
    /// It was sent, and no answer came.
    Unanswered(String),
}

impl Sent {
    /// The body of a success; else what went wrong.
    pub fn success(self) -> Result<Value, String> {
        match self {
            Self::Answer { code: 200..=299, body } => Ok(body),
            Self::Answer { code, body } => Err(format!("{code} {}", body["message"].as_str().unwrap_or_default())),
            Self::Unsent(text) | Self::Unanswered(text) => Err(text),
        }
    }
}

/// How a call that may change something ended.
pub fn class(sent: &Sent) -> Class {
    match sent {
        Sent::Answer { code: 200..=299, .. } => Class::Ok,
        Sent::Answer { code: 400..=499, .. } | Sent::Unsent(_) => Class::Failed,
        Sent::Answer { .. } | Sent::Unanswered(_) => Class::Unknown,
    }
}

/// An object's or a list's resourceVersion, which is the store's revision; 0 if it tells none.
pub fn revision(object: &Value) -> i64 {
    object["metadata"]["resourceVersion"].as_str().and_then(|r| r.parse().ok()).unwrap_or(0)
}

/// The outcome of a read that lists the one object, and the object's revision, 0 if there is none. A list is used
/// because it tells the revision that it was read at.
pub fn read_by_list(list: &Value) -> (Outcome, i64) {
    let item = &list["items"][0];
    let mod_revision = if item.is_null() { 0 } else { revision(item) };
    let value = item["data"]["value"].as_str().map(str::to_owned);
    (Outcome::Read { value, mod_revision, revision: revision(list) }, mod_revision)
}

/// The path that reads the register `key` in `collection`. With `is_cached`, any snapshot will do.
pub fn read_path(collection: &str, key: &str, is_cached: bool) -> String {
    let version = if is_cached { "&resourceVersion=0" } else { "" };
    format!("{collection}?fieldSelector=metadata.name%3D{key}{version}")
}

/// The ConfigMap of a register with this value.
pub fn object(key: &str, value: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": key}, "data": {"value": value}})
}

/// The method, path and body of a compare-and-set: a create, or an update of the revision `expected`.
pub fn compare_and_set(collection: &str, key: &str, expected: i64, value: &str) -> (Method, String, Value) {
    let mut object = object(key, value);
    if expected == 0 {
        return (Method::POST, collection.to_owned(), object);
    }
    object["metadata"]["resourceVersion"] = expected.to_string().into();
    (Method::PUT, format!("{collection}/{key}"), object)
}

/// The outcome of `call`. A read is that of [`read_path`].
pub fn outcome(call: &Call, sent: Sent) -> Outcome {
    let is_unknown = class(&sent) == Class::Unknown && !call.is_read();
    // A conflict does not tell the revision; what is not there has another one too.
    if matches!((call, &sent), (Call::CompareAndSet { .. }, Sent::Answer { code: 404 | 409, .. })) {
        return Outcome::Refused { revision: 0 };
    }
    match sent.success() {
        Ok(list) if call.is_read() => read_by_list(&list).0,
        // A deletion's answer does not tell its revision.
        Ok(object) => Outcome::Written { revision: revision(&object) },
        Err(error) if is_unknown => Outcome::Unknown { error },
        Err(error) => Outcome::Failed { error },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Ending;

    #[test]
    fn only_a_write_that_may_have_reached_the_store_has_an_unknown_outcome() {
        let (key, value) = (|| "k".to_owned(), || "v".to_owned());
        let calls = [
            Call::Read { key: key() },
            Call::Write { key: key(), value: value() },
            Call::CompareAndSet { key: key(), expected: 3, value: value() },
        ];
        let endings = |sent: &dyn Fn() -> Sent| calls.each_ref().map(|call| outcome(call, sent()).ending());
        let answer = |code| move || Sent::Answer { code, body: Value::Null };
        assert_eq!(endings(&answer(504)), [Ending::Failed, Ending::Unknown, Ending::Unknown]);
        assert_eq!(endings(&|| Sent::Unanswered(value())), endings(&answer(504)));
        assert_eq!(endings(&answer(429)), [Ending::Failed, Ending::Failed, Ending::Failed]);
        assert_eq!(endings(&|| Sent::Unsent(value())), endings(&answer(429)));
        assert_eq!(endings(&answer(409)), [Ending::Failed, Ending::Failed, Ending::Ok]);
    }
}
