//! Responses without what changes with every server and every run: uids, versions, times, tokens, chosen names and numbers.

use std::sync::LazyLock;

use keelstone_env::Env;
use keelstone_machinery::meta;
use regex::{Captures, Regex};
use serde_json::Value;

use crate::script::Answer;

/// Times that are no further from now are the server's own.
const OWN_TIME_MAX_S: u64 = 2 * 24 * 3600;
const NODE_PORTS: std::ops::RangeInclusive<u64> = 30_000..=32_767;
/// A dry run in kube-apiserver takes the ports after that range.
const DRY_RUN_NODE_PORTS: std::ops::RangeInclusive<u64> = 32_768..=32_868;

static RULES: LazyLock<[(Regex, &str); 8]> = LazyLock::new(|| {
    [
        (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "<uid>"),
        (r"kube-api-access-[a-z0-9]{5}\b", "kube-api-access-<random>"),
        (r"\beyJ[\w-]+\.[\w-]+\.[\w-]*", "<token>"),
        (r"(current|latest|resource version): \d+", "$1: <version>"),
        (r"in record \(\d+\)", "in record (<version>)"),
        (r":3[0-2]\d{3}/", ":<port>/"),
        (r"(\b\d\d?|^1[01]\d|^[2-9]m[1-9]\d?)s$", "<age>"),
        (r"^(10\.96\.\d+\.\d+|fd00:96::\w*|[\d.]+:\d+)$", "<address>"),
    ]
    .map(|(pattern, plain)| (pattern_of(pattern), plain))
});
static TIME: LazyLock<Regex> = LazyLock::new(|| pattern_of(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z"));
/// Most texts have nothing to mask, and one search finds that out.
static ANY: LazyLock<Regex> = LazyLock::new(|| {
    let patterns: Vec<&str> = RULES.iter().map(|(pattern, _)| pattern).chain([&*TIME]).map(Regex::as_str).collect();
    pattern_of(&patterns.join("|"))
});

pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[allow(clippy::expect_used, reason = "the patterns are constants, which every recorded test uses")]
pub(crate) fn pattern_of(text: &str) -> Regex {
    Regex::new(text).expect("a valid pattern")
}

/// `script` is all that the file sends: what the client chose stays.
pub fn answer(answer: Answer, script: &str) -> Answer {
    let plain = Plain { script, now_unix_s: Env::os().unix_time_s() };
    let headers = answer.headers.iter().map(|line| plain.text(line)).collect();
    Answer { code: answer.code, headers, body: answer.body.into_iter().map(|value| plain.value("", value)).collect() }
}

fn is_node_port(key: &str, number: u64) -> bool {
    NODE_PORTS.contains(&number)
        || (matches!(key, "nodePort" | "healthCheckNodePort") && DRY_RUN_NODE_PORTS.contains(&number))
}

struct Plain<'a> {
    script: &'a str,
    now_unix_s: i64,
}

impl Plain<'_> {
    fn value(&self, key: &str, value: Value) -> Value {
        match value {
            Value::String(text) => match key {
                "resourceVersion" if !["", "0"].contains(&&*text) => "<version>".into(),
                "caBundle" if !self.script.contains(&text) => "<ca>".into(),
                "url" if text.ends_with("/convert") && !self.script.contains(&text) => "<webhook>".into(),
                "continue" if !text.is_empty() => "<token>".into(),
                _ => self.text(&text).into(),
            },
            Value::Number(number)
                if number.as_u64().is_some_and(|n| is_node_port(key, n)) && !self.has_sent(&number.to_string()) =>
            {
                "<port>".into()
            }
            Value::Array(list) => list.into_iter().map(|item| self.value(key, item)).collect(),
            Value::Object(mut map) => {
                let prefix = map.get("generateName").and_then(Value::as_str).unwrap_or_default().to_owned();
                if let Some(Value::String(name)) = map.get_mut("name")
                    && !prefix.is_empty()
                    && name.starts_with(&prefix)
                {
                    *name = format!("{prefix}<random>");
                }
                // In `managedFields`, such a key has the name of a list item.
                let masked = |key: &str| if key.starts_with("k:") { self.text(key) } else { key.to_owned() };
                map.into_iter().map(|(key, item)| (masked(&key), self.value(&key, item))).collect()
            }
            other => other,
        }
    }

    /// Not as a part of another number, such as the seed in a name.
    fn has_sent(&self, number: &str) -> bool {
        self.script.split(|c: char| !c.is_ascii_digit()).any(|sent| sent == number)
    }

    fn text(&self, text: &str) -> String {
        if !ANY.is_match(text) {
            return text.to_owned();
        }
        let is_own =
            |time: &str| meta::parse_rfc3339(time).is_some_and(|(at, _)| at.abs_diff(self.now_unix_s) < OWN_TIME_MAX_S);
        let time = |found: &Captures| if is_own(&found[0]) { "<time>".to_owned() } else { found[0].to_owned() };
        let mut out = TIME.replace_all(text, time).into_owned();
        for (pattern, plain) in RULES.iter() {
            let made = |found: &Captures| {
                let mut text = String::new();
                if self.script.contains(&found[0]) {
                    return found[0].to_owned();
                }
                found.expand(plain, &mut text);
                text
            };
            out = pattern.replace_all(&out, made).into_owned();
        }
        out
    }
}
