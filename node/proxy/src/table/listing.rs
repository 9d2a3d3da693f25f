//! Reads what `nft --json list table` says.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;

use super::{frame::Frame, item::Item};

/// The items that the kernel has, each with its trace.
pub type ListedItems = BTreeMap<Item, Box<str>>;

/// The items of a listed table; `None` if the table has another frame.
///
/// # Errors
/// If the text is no such listing.
pub fn read(frame: &Frame, listing: &str) -> Result<Option<ListedItems>, serde_json::Error> {
    let listing: Listing = serde_json::from_str(listing)?;
    let mark = frame.mark();
    let mut reader = Reader { frame, found: ListedItems::new(), ruled: BTreeSet::new() };
    let mut marked = false;
    for object in listing.nftables {
        match object {
            Object::Chain { name } if name == mark => marked = true,
            Object::Chain { name } => drop(reader.found.entry(Item::Chain(name.into())).or_default()),
            Object::Rule { chain, comment } => reader.rule(chain, comment),
            Object::Set(set) => reader.set(set, Item::Set),
            Object::Map(set) => reader.set(set, Item::Map),
            Object::Metainfo {} | Object::Table {} => {}
        }
    }
    Ok(marked.then_some(reader.found))
}

#[derive(Deserialize)]
struct Listing {
    nftables: Vec<Object>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Object {
    Metainfo {},
    Table {},
    Chain {
        name: String,
    },
    Rule {
        chain: String,
        #[serde(default)]
        comment: String,
    },
    Set(Set),
    Map(Set),
}

#[derive(Deserialize)]
struct Set {
    name: String,
    #[serde(default)]
    flags: Vec<String>,
    #[serde(default)]
    elem: Vec<Element>,
}

/// Key and value. Each is made from its JSON at once: a table may have a hundred thousand.
#[derive(Deserialize)]
#[serde(from = "Value")]
struct Element(String, String);

impl From<Value> for Element {
    fn from(value: Value) -> Self {
        match &value {
            Value::Array(pair) if pair.len() == 2 => Self(text(&pair[0]), text(&pair[1])),
            key => Self(text(key), String::new()),
        }
    }
}

/// An expression as it stands in a transaction.
fn text(value: &Value) -> String {
    let Some((kind, inner)) = value.as_object().and_then(|object| object.iter().next()) else {
        return value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    };
    match kind.as_str() {
        "concat" => inner.as_array().into_iter().flatten().map(text).collect::<Vec<_>>().join(" . "),
        "prefix" => format!("{}/{}", text(&inner["addr"]), inner["len"]),
        "range" => format!("{}-{}", text(&inner[0]), text(&inner[1])),
        "elem" => text(&inner["val"]),
        "goto" | "jump" => format!("{kind} {}", text(&inner["target"])),
        verdict => verdict.to_owned(),
    }
}

struct Reader<'a> {
    frame: &'a Frame,
    found: ListedItems,
    /// Chains whose first rule was seen: its comment is the digest of all.
    ruled: BTreeSet<String>,
}

impl Reader<'_> {
    fn rule(&mut self, chain: String, comment: String) {
        if self.ruled.insert(chain.clone()) {
            // Rules of others are no rules of ours: they never have the digest that is wanted.
            let trace = if comment.is_empty() { "foreign".into() } else { comment.into() };
            self.found.insert(Item::Chain(chain.into()), trace);
        }
    }

    fn set(&mut self, set: Set, item: fn(Box<str>) -> Item) {
        let declared = self.frame.declarations.split_whitespace().any(|word| word == set.name);
        if !declared {
            self.found.insert(item(set.name.as_str().into()), Box::default());
        }
        if set.flags.iter().any(|flag| flag == "timeout") {
            return; // The kernel itself fills it.
        }
        if self.frame.is_numbered(&set.name) {
            return self.numbered(&set);
        }
        for Element(key, to) in set.elem {
            self.found.insert(Item::Element { set: set.name.clone().into(), key: key.into() }, to.into());
        }
    }

    fn numbered(&mut self, map: &Set) {
        let mut lists: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for Element(key, to) in &map.elem {
            let Some((key, number)) = key.rsplit_once(" . ") else { continue };
            let Ok(number) = number.parse::<u16>().map(usize::from) else { continue };
            let list = lists.entry(key).or_default();
            list.resize(list.len().max(number + 1), "");
            list[number] = to;
        }
        for (key, list) in lists {
            let item = Item::Numbered { map: map.name.clone().into(), key: key.into() };
            self.found.insert(item, list.join("\n").into());
        }
    }
}
