//! Pure: the YAML of a configuration file, as sections of keys and values.
//!
//! A value stays the text that was written, as on a command line: `1.10`, `010` and `no` are labels, not numbers and booleans.

use std::{collections::BTreeSet, panic::catch_unwind};

use libyaml_safer::{Document, Node, NodeData, Parser, ScalarStyle};

#[derive(Debug, PartialEq, Eq)]
pub enum Value {
    Text(String),
    List(Vec<String>),
    Map(Vec<(String, String)>),
}

/// A key of a map, and what stands behind it.
pub struct Entry<'a> {
    pub key: &'a str,
    pub line: u64,
    /// An earlier entry of the same map has this key.
    pub is_repeated: bool,
    node: &'a Node,
    document: &'a Document,
}

/// The only document of a file; one without nodes if the file has none.
pub fn load(text: &str) -> Result<Document, String> {
    // The library panics if the text ends within a block scalar or an escape, and at a comma right behind a tag.
    let text = format!("{text}\n");
    let documents = catch_unwind(|| {
        let mut parser = Parser::new();
        parser.set_input(text.as_bytes());
        let first = Document::load(&mut parser)?;
        Document::load(&mut parser).map(|second| (first, second))
    });
    let (first, second) = documents.map_err(|_| "invalid YAML")?.map_err(|error| {
        let line = error.problem_mark().map(|mark| format!(" in line {}", mark.line + 1)).unwrap_or_default();
        let has_tabs = text.lines().any(|line| line.trim_start_matches(' ').starts_with('\t'));
        let next = if has_tabs { "; indent with spaces, not tabs" } else { "" };
        format!("invalid YAML: {}{line}{next}", error.problem())
    })?;
    match second.nodes.first().filter(|root| !is_null(root)) {
        Some(root) => Err(format!("a second document begins in line {}: remove the `---` above it", line(root))),
        None => Ok(first),
    }
}

/// The entries at the top of a document; `None` if it is no map.
pub fn sections(document: &Document) -> Option<Vec<Entry<'_>>> {
    document.nodes.first().map_or(Some(Vec::new()), |root| entries(document, root))
}

fn entries<'a>(document: &'a Document, map: &'a Node) -> Option<Vec<Entry<'a>>> {
    let NodeData::Mapping { pairs, .. } = &map.data else { return is_null(map).then(Vec::new) };
    let mut seen = BTreeSet::new();
    let entry = |pair: &libyaml_safer::NodePair| {
        let (name, node) = (document.get_node(pair.key)?, document.get_node(pair.value)?);
        let key = text(name)?;
        Some(Entry { key, line: line(name), is_repeated: !seen.insert(key), node, document })
    };
    pairs.iter().map(entry).collect()
}

impl<'a> Entry<'a> {
    /// The entries below this one; `None` if it has something else than a map.
    pub fn entries(&self) -> Option<Vec<Entry<'a>>> {
        entries(self.document, self.node)
    }

    pub fn value(&self) -> Result<Value, String> {
        let flat = |node: Option<&Node>| {
            node.and_then(text).map(str::to_owned).ok_or("an item is a nested list or map: put it in quotes")
        };
        match &self.node.data {
            _ if is_null(self.node) => Err("missing value: add one, or remove the line".into()),
            NodeData::Sequence { items, .. } => {
                Ok(Value::List(items.iter().map(|item| flat(self.document.get_node(*item))).collect::<Result<_, _>>()?))
            }
            NodeData::Mapping { .. } => {
                let pair = |entry: &Entry<'_>| match entry.is_repeated {
                    true => Err(format!("duplicate key {}", entry.key)),
                    false => Ok((entry.key.to_owned(), flat(Some(entry.node))?)),
                };
                self.entries()
                    .ok_or("a key is not a string")?
                    .iter()
                    .map(pair)
                    .collect::<Result<_, _>>()
                    .map(Value::Map)
            }
            // A block scalar ends with its line.
            _ => Ok(Value::Text(flat(Some(self.node))?.trim_end_matches('\n').to_owned())),
        }
    }
}

fn text(node: &Node) -> Option<&str> {
    let NodeData::Scalar { value, .. } = &node.data else { return None };
    Some(value)
}

fn is_null(node: &Node) -> bool {
    let nulls = ["", "~", "null", "Null", "NULL"];
    matches!(&node.data, NodeData::Scalar { value, style: ScalarStyle::Plain } if nulls.contains(&value.as_str()))
}

fn line(node: &Node) -> u64 {
    node.start_mark.line + 1
}
