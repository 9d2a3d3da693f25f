use std::{collections::BTreeMap, fmt::Write, sync::Arc};

use super::item::{Item, digest};

/// The change to one item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Change {
    /// The trace of the value that the table has; `None` if it has no such item.
    pub before: Option<Box<str>>,
    /// The value that it is to have.
    pub after: Option<String>,
}

impl Change {
    pub fn is_one(&self, item: &Item) -> bool {
        self.before != self.after.as_ref().map(|value| item.trace(value))
    }
}

/// The difference between what a table has and what it is to have.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes(pub(super) BTreeMap<Arc<Item>, Change>);

impl Changes {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn chains(&self, wanted: bool) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(move |(item, change)| match &**item {
            Item::Chain(name) if change.after.is_some() == wanted => Some(&**name),
            _ => None,
        })
    }

    /// Chains that are no longer used. The transaction only empties them: kernels before 6.2 refuse for a while to
    /// delete a chain that an element of a map has led to.
    pub fn emptied(&self) -> impl Iterator<Item = &str> {
        self.chains(false)
    }

    /// Chains that are in use, among them some that were not.
    pub fn filled(&self) -> impl Iterator<Item = &str> {
        self.chains(true)
    }

    /// Commands for `nft` that change `table` (`ip keelstone`) so, all at once. What is named comes before what
    /// names it, and goes after it.
    pub fn transaction(&self, table: &str) -> String {
        let mut text = String::new();
        let (mut gone, mut new) = (Elements::default(), Elements::default());
        let mut line = |line: std::fmt::Arguments<'_>| text.write_fmt(line).expect("a String takes everything");
        for (item, change) in &self.0 {
            match (&**item, &change.after) {
                (Item::Set(name), Some(declaration)) => {
                    line(format_args!("add set {table} {name} {{ {declaration} }}\n"))
                }
                (Item::Map(name), Some(declaration)) => {
                    line(format_args!("add map {table} {name} {{ {declaration} }}\n"))
                }
                (Item::Chain(name), Some(_)) => {
                    line(format_args!("add chain {table} {name}\nflush chain {table} {name}\n"))
                }
                (Item::Element { set, key }, after) => {
                    gone.add(set, change.before.as_ref().map(|_| (&**key, "")));
                    new.add(set, after.as_ref().map(|to| (&**key, &**to)));
                }
                (Item::Numbered { map, key }, after) => {
                    let before = change.before.as_deref().unwrap_or_default();
                    renumber(map, key, before, after.as_deref().unwrap_or_default(), &mut gone, &mut new);
                }
                (Item::Set(_) | Item::Map(_) | Item::Chain(_), None) => {}
            }
        }
        for (item, change) in &self.0 {
            if let (Item::Chain(name), Some(rules)) = (&**item, &change.after) {
                for (number, rule) in rules.lines().enumerate() {
                    line(format_args!("add rule {table} {name} {rule}"));
                    match number {
                        0 => line(format_args!(" comment \"{}\"\n", digest(rules))),
                        _ => line(format_args!("\n")),
                    }
                }
            }
        }
        gone.write("delete", table, &mut line);
        new.write("add", table, &mut line);
        for name in self.emptied() {
            line(format_args!("flush chain {table} {name}\n"));
        }
        for (item, change) in &self.0 {
            match (&**item, &change.after) {
                (Item::Set(name), None) => line(format_args!("delete set {table} {name}\n")),
                (Item::Map(name), None) => line(format_args!("delete map {table} {name}\n")),
                _ => {}
            }
        }
        text
    }
}

/// Writes the elements whose numbers lead somewhere else now. An empty line is a number that leads nowhere.
fn renumber(map: &str, key: &str, before: &str, after: &str, gone: &mut Elements, new: &mut Elements) {
    let (mut before, mut after) = (before.split('\n'), after.split('\n'));
    for number in 0.. {
        let (old, to) = match (before.next(), after.next()) {
            (None, None) => return,
            (old, to) => (old.unwrap_or_default(), to.unwrap_or_default()),
        };
        if old != to {
            let key = format!("{key} . {number}");
            gone.add(map, (!old.is_empty()).then_some((&*key, "")));
            new.add(map, (!to.is_empty()).then_some((&*key, to)));
        }
    }
}

/// Elements as `nft` reads them, by set.
#[derive(Default)]
struct Elements(BTreeMap<String, String>);

impl Elements {
    fn add(&mut self, set: &str, element: Option<(&str, &str)>) {
        let Some((key, to)) = element else { return };
        if !self.0.contains_key(set) {
            self.0.insert(set.to_owned(), String::new());
        }
        let Some(text) = self.0.get_mut(set) else { return };
        for piece in [if text.is_empty() { "" } else { ", " }, key, if to.is_empty() { "" } else { " : " }, to] {
            text.push_str(piece);
        }
    }

    fn write(&self, verb: &str, table: &str, line: &mut impl FnMut(std::fmt::Arguments<'_>)) {
        for (set, elements) in &self.0 {
            line(format_args!("{verb} element {table} {set} {{ {elements} }}\n"));
        }
    }
}
