use std::{borrow::Cow, collections::BTreeMap, fmt};

use sha2::{Digest, Sha256};

/// The name of a set or map.
pub type SetName = Cow<'static, str>;

/// An object that can be added to a table and taken from it by itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// A set that the frame does not declare. Its value is the declaration, which never changes under one name.
    Set(Box<str>),
    /// As a set.
    Map(Box<str>),
    /// A chain. Its value is its rules, one a line.
    Chain(Box<str>),
    /// Its value is where a map leads from this key; an element of a set has none.
    Element { set: SetName, key: Box<str> },
    /// Elements of a map whose keys are `key . 0`, `key . 1` and so on. Its value is where they lead, one a line.
    Numbered { map: SetName, key: Box<str> },
}

impl Item {
    /// The trace that is remembered of a value to tell it from another one.
    pub(super) fn trace(&self, value: &str) -> Box<str> {
        match self {
            Self::Set(_) | Self::Map(_) => Box::default(),
            Self::Chain(_) => digest(value).into(),
            Self::Element { .. } | Self::Numbered { .. } => value.into(),
        }
    }
}

/// Stands for a text in the name of a set or chain: 128 bits of its SHA-256. Owners of all namespaces share these names, so
/// nobody may be able to find a second text for one.
pub fn name_hash(text: &str) -> String {
    let mut digits = base16ct::lower::encode_string(&Sha256::digest(text));
    digits.truncate(32);
    digits
}

/// Tells whether an item's value or a frame has changed (FNV-1a). It names nothing that owners share. The tables of earlier
/// releases carry these digests, and are taken over by them.
pub fn digest(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |h, b| (h ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3));
    format!("{hash:016x}")
}

/// A name of the API as `nft` can read it. The API accepts only names that this leaves as they are, but may once have
/// accepted others.
pub fn word(name: &str) -> String {
    name.chars().map(|c| if c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '/') { c } else { '_' }).collect()
}

/// The items that one owner wants in a table. They are shown as sorted text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part(pub(super) BTreeMap<Item, String>);

impl Part {
    pub fn set(&mut self, name: impl Into<Box<str>>, declaration: &str) {
        self.0.insert(Item::Set(name.into()), declaration.to_owned());
    }

    pub fn map(&mut self, name: impl Into<Box<str>>, declaration: &str) {
        self.0.insert(Item::Map(name.into()), declaration.to_owned());
    }

    pub fn chain(&mut self, name: impl Into<Box<str>>, rules: &[String]) {
        self.0.insert(Item::Chain(name.into()), rules.join("\n"));
    }

    /// An element of a set.
    pub fn member(&mut self, set: impl Into<SetName>, key: impl Into<Box<str>>) {
        self.lead(set, key, "");
    }

    /// An element of a map.
    pub fn lead(&mut self, map: impl Into<SetName>, key: impl Into<Box<str>>, to: &str) {
        self.0.insert(Item::Element { set: map.into(), key: key.into() }, to.to_owned());
    }

    pub fn numbered(&mut self, map: impl Into<SetName>, key: impl Into<Box<str>>, to: &[String]) {
        self.0.insert(Item::Numbered { map: map.into(), key: key.into() }, to.join("\n"));
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (item, value) in &self.0 {
            match item {
                Item::Set(name) => writeln!(f, "set {name} {{ {value} }}")?,
                Item::Map(name) => writeln!(f, "map {name} {{ {value} }}")?,
                Item::Chain(name) => {
                    writeln!(f, "chain {name}")?;
                    value.lines().try_for_each(|rule| writeln!(f, "    {rule}"))?;
                }
                Item::Element { set, key } if value.is_empty() => writeln!(f, "{set}: {key}")?,
                Item::Element { set, key } => writeln!(f, "{set}: {key} -> {value}")?,
                Item::Numbered { map, key } => writeln!(f, "{map}: {key} -> {}", value.replace('\n', ", "))?,
            }
        }
        Ok(())
    }
}
