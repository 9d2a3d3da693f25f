//! The `.http` files: requests, each with kube-apiserver's response.
//!
//! A case begins with `=== what it is`, then comes the request: comments, method and URL, headers, an empty line, the body.
//! Then comes the response, which only the recorder writes. Each file keeps to namespaces and names of its own, because one
//! server answers them all. These headers are not sent:
//!
//! - `Save: NAME /pointer` keeps a text or number of the response, for which `${NAME}` later stands.
//! - `Until: 200` repeats the request until this is the response: for what the server does in the background.
//! - `Setup: true` repeats the request until it succeeds. Its response is neither recorded nor compared.
//! - `Pause: 300ms` waits after the response.
//! - `Schemas: PREFIX` keeps of an OpenAPI document only the schemas whose names begin with this.
//! - `Encode: protobuf` sends the JSON body as client-go would, and asks for protobuf. A body that Go's types cannot
//!   hold stays JSON.
//! - `Differs: /pointer` names a part of the response that is not ours; the comment above says why. The test also fails
//!   if that part is the same.

use std::{collections::BTreeMap, fmt, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Request, Response, header};
use keelstone_machinery::{codec, meta, schema::Schema, zeros};
use serde_json::{Number, Value, json};

/// Headers of answers that clients go by.
const TOLD: [&str; 5] = ["content-type", "warning", "retry-after", "location", "allow"];
/// The longest JSON, with its indentation, that stays in one line.
const LINE_CHARS_MAX: usize = 140;

#[derive(Default)]
#[non_exhaustive]
pub struct Script {
    /// The text before the first case.
    about: String,
    pub cases: Vec<Case>,
}

#[derive(Default)]
#[non_exhaustive]
pub struct Case {
    pub title: String,
    /// The lines as they are written.
    request: Vec<String>,
    pub answer: Option<Answer>,
}

/// A request, and the headers that are not sent.
#[derive(Default)]
pub(crate) struct ScriptedRequest {
    pub request: Request<Bytes>,
    /// Names, and where in the response their texts are.
    pub saves: Vec<(String, String)>,
    pub until: Option<u16>,
    pub is_setup: bool,
    pub pause: Duration,
    pub schemas: Option<String>,
}

#[derive(Debug, PartialEq)]
#[non_exhaustive]
pub struct Answer {
    pub code: u16,
    pub headers: Vec<String>,
    /// One document; of a watch one for each event. Plain text is a JSON text.
    pub body: Vec<Value>,
}

impl Script {
    pub fn parse(text: &str) -> Self {
        let (about, cases) = text.split_at(text.find("=== ").unwrap_or(text.len()));
        let cases = cases.strip_prefix("=== ").unwrap_or_default().split("\n=== ").filter(|case| !case.is_empty());
        Self { about: about.to_owned(), cases: cases.map(Case::parse).collect() }
    }

    /// All requests that are sent, as text. A pause is omitted, because it may equal an age that must be masked.
    pub(crate) fn requests(&self) -> String {
        let lines = self.cases.iter().flat_map(|case| &case.request).map(String::as_str);
        lines.filter(|line| !line.starts_with("Pause: ")).collect::<Vec<_>>().join("\n")
    }
}

impl Case {
    fn parse(text: &str) -> Self {
        let (request, answer) = text.split_once("\n--- ").map_or((text, None), |(a, b)| (a, Some(b)));
        let mut lines = request.trim_end().lines().map(str::to_owned);
        let title = lines.next().unwrap_or_default();
        Self { title, request: lines.collect(), answer: answer.map(Answer::parse) }
    }

    /// Headers for the test, by their name.
    fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        let lines = self.request.iter().skip_while(|line| line.starts_with('#')).skip(1);
        lines.take_while(|line| !line.is_empty()).filter_map(|line| line.split_once(": "))
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.request.iter().any(|line| line.contains("dryRun=All"))
    }

    /// Whether the request is repeated until it gets a certain response.
    pub(crate) fn waits(&self) -> bool {
        self.headers().any(|(name, _)| name == "Until" || name == "Setup")
    }

    pub fn differs(&self) -> Vec<&str> {
        self.headers().filter(|(name, _)| *name == "Differs").map(|(_, pointer)| pointer).collect()
    }

    pub(crate) fn asked(&self, saved: &BTreeMap<String, Value>) -> Result<ScriptedRequest, String> {
        let spelled = |value: &Value| value.as_number().map_or_else(|| crate::text(value).into(), Number::to_string);
        let expand = |line: &String| {
            saved
                .iter()
                .fold(line.clone(), |text, (name, value)| text.replace(&format!("${{{name}}}"), &spelled(value)))
        };
        let mut lines = self.request.iter().skip_while(|line| line.starts_with('#')).map(expand);
        let first = lines.next().unwrap_or_default();
        let (method, url) = first.split_once(' ').ok_or("the first line must have a method and a URL")?;
        let (mut asked, mut request) = (ScriptedRequest::default(), Request::builder().method(method).uri(url));
        let mut is_protobuf = false;
        for line in lines.by_ref().take_while(|line| !line.is_empty()) {
            let malformed = || format!("malformed header {line:?}");
            match line.split_once(": ").ok_or_else(malformed)? {
                ("Save", value) => {
                    let (name, pointer) = value.split_once(' ').ok_or_else(malformed)?;
                    asked.saves.push((name.to_owned(), pointer.to_owned()));
                }
                ("Until", code) => asked.until = Some(code.parse().map_err(|_| malformed())?),
                ("Setup", _) => asked.is_setup = true,
                ("Pause", time) => asked.pause = keelstone_env::duration::parse(time).ok_or_else(malformed)?,
                ("Schemas", prefix) => asked.schemas = Some(prefix.to_owned()),
                ("Encode", "protobuf") => is_protobuf = true,
                ("Differs", _) => {}
                (name, value) => {
                    request = request.header(name, HeaderValue::from_bytes(value.as_bytes()).map_err(|_| malformed())?);
                }
            }
        }
        let body = lines.collect::<Vec<_>>().join("\n");
        let mut request = request.body(body.into()).map_err(|error| error.to_string())?;
        if let Some(body) = is_protobuf.then(|| as_protobuf(request.body())).flatten() {
            *request.body_mut() = body;
            for name in [header::CONTENT_TYPE, header::ACCEPT] {
                request.headers_mut().insert(name, HeaderValue::from_static(codec::PROTOBUF));
            }
        }
        Ok(ScriptedRequest { request, ..asked })
    }
}

fn as_protobuf(json: &Bytes) -> Option<Bytes> {
    let object: Value = serde_json::from_slice(json).ok()?;
    let schema = Schema::from(meta::gvk(&object));
    // The encoder would write a malformed time as the zero time.
    schema.prune(&mut object.clone()).ok()?;
    codec::encode_protobuf(&zeros::as_go(&schema, object)).ok().map(Bytes::from)
}

impl Answer {
    pub(crate) fn read(response: &Response<Vec<u8>>) -> Self {
        let (code, headers, body) = (response.status().as_u16(), response.headers(), response.body());
        let kind = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let body = match codec::media_type(kind) {
            codec::PROTOBUF => vec![codec::decode(kind, body, None).map_or_else(|e| json!(e.message), |d| d.object)],
            codec::YAML => vec![serde_yaml_ng::from_slice(body).unwrap_or_else(|error| json!(error.to_string()))],
            _ => documents(&String::from_utf8_lossy(body)),
        };
        let lines = TOLD.iter().flat_map(|name| headers.get_all(*name).iter().map(move |value| (name, value)));
        let lines = lines.map(|(name, value)| format!("{name}: {}", String::from_utf8_lossy(value.as_bytes())));
        Self { code, headers: lines.filter(|line| line != "content-type: application/json").collect(), body }
    }

    fn parse(text: &str) -> Self {
        let (head, body) = text.split_once("\n\n").unwrap_or((text, ""));
        let mut head = head.trim_end().lines();
        let code = head.next().unwrap_or_default().trim().parse().unwrap_or_default();
        Self { code, headers: head.map(str::to_owned).collect(), body: documents(body.trim_end()) }
    }

    pub(crate) fn as_value(&self) -> Value {
        let body = if let [one] = &self.body[..] { one.clone() } else { self.body.clone().into() };
        json!({"code": self.code, "headers": self.headers, "body": body})
    }
}

/// The documents of a body, or its text.
fn documents(text: &str) -> Vec<Value> {
    let read: Result<Vec<Value>, _> = serde_json::Deserializer::from_str(text).into_iter().collect();
    read.unwrap_or_else(|_| vec![text.trim_end().into()])
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.about)?;
        for (index, case) in self.cases.iter().enumerate() {
            let gap = if index == 0 { "" } else { "\n" };
            writeln!(f, "{gap}=== {}\n{}", case.title, case.request.join("\n"))?;
            let Some(answer) = &case.answer else { continue };
            writeln!(f, "--- {}", answer.code)?;
            answer.headers.iter().try_for_each(|line| writeln!(f, "{line}"))?;
            if !answer.body.is_empty() {
                writeln!(f)?;
            }
            for document in &answer.body {
                let mut out = String::new();
                match document {
                    Value::String(text) if answer.body.len() == 1 => out.push_str(text),
                    _ => write_value(document, 0, &mut out),
                }
                writeln!(f, "{out}")?;
            }
        }
        Ok(())
    }
}

/// JSON in lines, as few as fit.
fn write_value(value: &Value, depth: usize, out: &mut String) {
    let line = value.to_string();
    let is_short = line.len() + depth <= LINE_CHARS_MAX;
    let inner = " ".repeat(depth + 1);
    let mut items = |ends: [char; 2], items: Vec<(String, &Value)>| {
        out.push(ends[0]);
        for (index, (key, item)) in items.iter().enumerate() {
            out.push_str(if index == 0 { "\n" } else { ",\n" });
            out.push_str(&inner);
            out.push_str(key);
            write_value(item, depth + 1, out);
        }
        out.push(ends[1]);
    };
    match value {
        Value::Object(map) if !is_short => {
            items(['{', '}'], map.iter().map(|(key, item)| (format!("{}: ", json!(key)), item)).collect());
        }
        Value::Array(list) if !is_short => {
            items(['[', ']'], list.iter().map(|item| (String::new(), item)).collect());
        }
        _ => out.push_str(&line),
    }
}
