//! YAML as Kubernetes reads it: the first document of the body, by the rules of YAML 1.1 with merge keys, as the
//! JSON that it stands for. Aliases are written out, and what they make is counted on the way.

mod emit;
mod scalar;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};

use libyaml_safer::{Encoding, Event, EventData, Parser};
use serde_json::{Map, Value};

use crate::constants::{BODY_BYTES_MAX, BODY_DEPTH_MAX, BODY_VALUES_MAX, YAML_BUFFER_BYTES, YAML_VALUES_FREE};
use crate::field::{Step, quoted};
use crate::readable::{Fault, RESERVED_KEY};
use crate::status::{ApiResult, ApiStatus};

use super::{Decoded, Duplicates, too_many_values};
pub(super) use emit::encode;
use scalar::Scalar;

pub(super) fn decode(body: &[u8]) -> ApiResult<Decoded> {
    let written = utf8(body).and_then(|text| {
        let mut writer = Writer::new(body.len().clamp(YAML_VALUES_FREE, BODY_VALUES_MAX), BODY_BYTES_MAX);
        let object = writer.document(read(&mut parser(&text), text.len())?.unwrap_or_default())?;
        Ok(Decoded { object, duplicates: writer.duplicates.0 })
    });
    written.map_err(|error| ApiStatus::bad_request(format!("error converting YAML to JSON: yaml: {error}")))
}

/// All documents of a file, which may be larger than a body. They share one limit on what their aliases make.
pub(super) fn decode_all(file: &[u8]) -> Result<Vec<Value>, String> {
    let text = utf8(file)?;
    let (mut parser, mut documents) = (parser(&text), Vec::new());
    let mut writer = Writer::new(text.len().max(YAML_VALUES_FREE), text.len() + BODY_BYTES_MAX);
    while let Some(document) = read(&mut parser, text.len())? {
        documents.push(writer.document(document)?);
    }
    Ok(documents)
}

/// The text in UTF-8, without the byte order mark, which may also say that it is UTF-16.
fn utf8(body: &[u8]) -> Result<Cow<'_, [u8]>, String> {
    let (is_little_endian, rest) = match body {
        [0xef, 0xbb, 0xbf, rest @ ..] => return Ok(Cow::Borrowed(rest)),
        [0xff, 0xfe, rest @ ..] => (true, rest),
        [0xfe, 0xff, rest @ ..] => (false, rest),
        _ => return Ok(Cow::Borrowed(body)),
    };
    let (pairs, odd) = rest.as_chunks();
    let unit = |pair: &[u8; 2]| if is_little_endian { u16::from_le_bytes(*pair) } else { u16::from_be_bytes(*pair) };
    let text: Result<String, _> = char::decode_utf16(pairs.iter().map(unit)).collect();
    match text {
        Ok(text) if odd.is_empty() => Ok(Cow::Owned(text.into_bytes())),
        _ => Err("the body starts with a UTF-16 byte order mark but is not valid UTF-16".to_owned()),
    }
}

/// The nodes of a document stand in the order of its text.
enum Node {
    Scalar(Scalar),
    /// With the place behind its last item.
    List(usize),
    /// With the place behind its last value; keys and values take turns.
    Map(usize),
    /// With the place of the node that it repeats.
    Alias(usize),
}

/// True if the last line has more than blanks, and no line break behind it.
fn ends_within_line(text: &[u8]) -> bool {
    let text = &text[..text.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1)];
    let breaks = ["\n", "\r", "\u{85}", "\u{2028}", "\u{2029}"];
    !text.is_empty() && !breaks.iter().any(|line_break| text.ends_with(line_break.as_bytes()))
}

/// The library still panics in two places that a client can reach; they are the body's fault, not the server's.
fn next_event(parser: &mut Parser<impl BufRead>) -> Result<Event, String> {
    let unreadable = "the text cannot be read: put a space between a tag and a comma, and a line break at the end";
    catch_unwind(AssertUnwindSafe(|| parser.parse())).map_err(|_| unreadable)?.map_err(|error| error.to_string())
}

/// A document's nodes, and the line of each.
type Document = (Vec<Node>, Vec<u64>);

fn parser(text: &[u8]) -> Parser<impl BufRead + '_> {
    let mut parser = Parser::new();
    parser.set_encoding(Encoding::Utf8);
    // The library panics if the text ends within a block scalar or an escape.
    let added_break: &[u8] = if ends_within_line(text) { b"\n" } else { b"" };
    parser.set_input(BufReader::with_capacity(YAML_BUFFER_BYTES, text.chain(added_break)));
    parser
}

/// Reads the next document of a text with this many bytes; `None` at its end.
fn read(parser: &mut Parser<impl BufRead>, text_bytes: usize) -> Result<Option<Document>, String> {
    let (mut nodes, mut lines) = (Vec::new(), Vec::new());
    let mut anchors = BTreeMap::new();
    let mut open = Vec::new();
    loop {
        let event = next_event(parser)?;
        let (anchor, node) = match event.data {
            EventData::DocumentStart { version_directive: Some(version), .. }
                if (version.major, version.minor) != (1, 1) =>
            {
                return Err("found incompatible YAML document".to_owned());
            }
            EventData::StreamStart { .. } | EventData::DocumentStart { .. } => continue,
            EventData::DocumentEnd { .. } => return Ok(Some((nodes, lines))),
            EventData::StreamEnd => return Ok(None),
            EventData::SequenceEnd | EventData::MappingEnd => {
                let behind = nodes.len();
                if let Some(Node::List(end) | Node::Map(end)) = open.pop().and_then(|at: usize| nodes.get_mut(at)) {
                    *end = behind;
                }
                continue;
            }
            EventData::Alias { anchor } => match anchors.get(&anchor) {
                None => return Err(format!("unknown anchor '{anchor}' referenced")),
                Some(at) if open.contains(at) => return Err(format!("anchor '{anchor}' value contains itself")),
                Some(at) => (None, Node::Alias(*at)),
            },
            EventData::Scalar { anchor, tag, mut value, plain_implicit, .. } => {
                let has_added_break = event.end_mark.index > text_bytes as u64 && value.ends_with('\n');
                value.truncate(value.len() - usize::from(has_added_break));
                (anchor, Node::Scalar(Scalar::resolve(tag.as_deref(), plain_implicit, value)?))
            }
            EventData::SequenceStart { anchor, .. } => (anchor, Node::List(0)),
            EventData::MappingStart { anchor, .. } => (anchor, Node::Map(0)),
        };
        if let Some(anchor) = anchor {
            anchors.insert(anchor, nodes.len());
        }
        if matches!(node, Node::List(_) | Node::Map(_)) {
            open.push(nodes.len());
            if open.len() > BODY_DEPTH_MAX {
                return Err(Fault::TooDeep.to_string());
            }
        }
        nodes.push(node);
        lines.push(event.start_mark.line + 1);
        if nodes.len() > BODY_VALUES_MAX {
            return Err(too_many_values());
        }
    }
}

/// Writes the nodes out as one value.
struct Writer {
    nodes: Vec<Node>,
    lines: Vec<u64>,
    /// The place of the next node.
    at: usize,
    depth: usize,
    /// How many values (keys are some, too) and bytes of text may still be written.
    values_left: usize,
    text_bytes_left: usize,
    duplicates: Duplicates,
}

impl Writer {
    fn new(values_left: usize, text_bytes_left: usize) -> Self {
        let (nodes, lines, duplicates) = Default::default();
        Self { nodes, lines, at: 0, depth: 0, values_left, text_bytes_left, duplicates }
    }

    fn document(&mut self, (nodes, lines): Document) -> Result<Value, String> {
        (self.nodes, self.lines, self.at) = (nodes, lines, 0);
        self.value(&Step::Root)
    }

    fn spend(&mut self, text_bytes: usize) -> Result<(), String> {
        let left = self.values_left.checked_sub(1).zip(self.text_bytes_left.checked_sub(text_bytes));
        let Some((values, text_bytes)) = left else {
            return Err("document contains excessive aliasing: with its aliases written out it is too large".into());
        };
        (self.values_left, self.text_bytes_left) = (values, text_bytes);
        Ok(())
    }

    fn enter(&mut self) -> Result<(), String> {
        self.depth += 1;
        if self.depth > BODY_DEPTH_MAX {
            return Err(Fault::TooDeep.to_string());
        }
        Ok(())
    }

    /// Goes back to a node, and on from here afterwards.
    fn repeat<T>(&mut self, node: usize, write: impl FnOnce(&mut Self) -> Result<T, String>) -> Result<T, String> {
        let here = std::mem::replace(&mut self.at, node);
        let written = write(self)?;
        self.at = here;
        Ok(written)
    }

    fn value(&mut self, path: &Step) -> Result<Value, String> {
        let Some(node) = self.nodes.get(self.at) else { return Ok(Value::Null) };
        self.at += 1;
        match *node {
            Node::Alias(node) => self.repeat(node, |writer| writer.value(path)),
            Node::Scalar(ref scalar) => {
                let value = scalar.to_value()?;
                self.spend(value.as_str().map_or(0, str::len))?;
                Ok(value)
            }
            Node::List(end) => {
                self.spend(0)?;
                self.enter()?;
                let mut list = Vec::new();
                while self.at < end {
                    list.push(self.value(&Step::Index(path, list.len()))?);
                }
                self.depth -= 1;
                Ok(Value::Array(list))
            }
            Node::Map(end) => {
                self.spend(0)?;
                let mut map = Map::new();
                self.entries(end, &mut map, path)?;
                Ok(Value::Object(map))
            }
        }
    }

    /// Of a key given twice, the later value wins, whether it stands there or is merged in.
    fn entries(&mut self, end: usize, map: &mut Map<String, Value>, path: &Step) -> Result<(), String> {
        self.enter()?;
        while self.at < end {
            if matches!(self.nodes[self.at], Node::Scalar(Scalar::Merge)) {
                self.at += 1;
                self.merge(map, path)?;
                continue;
            }
            let key = self.key()?;
            let step = Step::Field(path, &key);
            if map.contains_key(&key) {
                let line = self.lines.get(self.at).copied().unwrap_or_default();
                self.duplicates.note(|| format!("line {line}: key {} already set in map", quoted(&key)));
            }
            let value = self.value(&step)?;
            map.insert(key, value);
        }
        self.depth -= 1;
        Ok(())
    }

    fn key(&mut self) -> Result<String, String> {
        let node = match self.nodes[self.at] {
            Node::Alias(node) => node,
            _ => self.at,
        };
        let Node::Scalar(scalar) = &self.nodes[node] else { return Err("invalid map key".to_owned()) };
        let key = scalar.to_key()?;
        if key == RESERVED_KEY {
            return Err(Fault::ReservedKey.to_string());
        }
        self.at += 1;
        self.spend(key.len())?;
        Ok(key)
    }

    /// Puts into `map` what the value of a merge key has: one map, or the maps of a list, the first one last.
    fn merge(&mut self, map: &mut Map<String, Value>, path: &Step) -> Result<(), String> {
        let Node::List(end) = self.nodes[self.at] else {
            return self.merge_one(map, path);
        };
        let mut items = Vec::new();
        let mut item = self.at + 1;
        while item < end {
            items.push(item);
            item = match self.nodes[item] {
                Node::List(behind) | Node::Map(behind) => behind,
                Node::Scalar(_) | Node::Alias(_) => item + 1,
            };
        }
        for item in items.into_iter().rev() {
            self.repeat(item, |writer| writer.merge_one(map, path))?;
        }
        self.at = end;
        Ok(())
    }

    fn merge_one(&mut self, map: &mut Map<String, Value>, path: &Step) -> Result<(), String> {
        let node = self.at;
        self.at += 1;
        // Maps that merge only empty maps write nothing, and still double the work at each level.
        self.spend(0)?;
        match self.nodes[node] {
            Node::Map(end) => self.entries(end, map, path),
            Node::Alias(node) if matches!(self.nodes[node], Node::Map(_)) => {
                self.repeat(node, |writer| writer.merge_one(map, path))
            }
            _ => Err("map merge requires map or sequence of maps as the value".to_owned()),
        }
    }
}
