//! A model of how `nft` and the kernel apply our transactions, as strict as they are.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Mutex,
};

use async_trait::async_trait;
use keelstone_proxy::PacketFilter;
use serde_json::{Value, json};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// Elements with where they lead.
    pub sets: BTreeMap<String, BTreeMap<String, String>>,
    /// Sets that the kernel fills.
    dynamic: BTreeSet<String>,
    maps: BTreeSet<String>,
    pub chains: BTreeMap<String, Vec<String>>,
}

/// A packet filter with one table.
#[derive(Default)]
pub struct Model {
    pub table: Mutex<Option<Table>>,
    /// Transactions, as they came.
    pub written: Mutex<Vec<String>>,
}

impl Table {
    fn declare(&mut self, line: &str) -> Result<(), String> {
        let (kind, rest) = line.split_once(' ').ok_or(line)?;
        let (name, declaration) = rest.split_once(' ').unwrap_or((rest, ""));
        match kind {
            "set" | "map" => {
                if declaration.contains("dynamic") {
                    self.dynamic.insert(name.into());
                }
                if kind == "map" {
                    self.maps.insert(name.into());
                }
                self.sets.entry(name.into()).or_default();
            }
            "chain" => drop(self.chains.entry(name.into()).or_default()),
            _ => return Err(format!("what is {line}?")),
        }
        Ok(())
    }

    fn command(&mut self, line: &str) -> Result<(), String> {
        let words: Vec<&str> = line.splitn(6, ' ').collect();
        let [verb, kind, _family, _table, name, ..] = words[..] else { return Err(format!("what is {line}?")) };
        let rest = words.get(5).copied().unwrap_or_default();
        match (verb, kind) {
            ("add", "set" | "map" | "chain") => self.declare(&format!("{kind} {name} {rest}"))?,
            ("add", "rule") => self.chains.get_mut(name).ok_or(line)?.push(rest.to_owned()),
            ("flush", "chain") => self.chains.get_mut(name).ok_or(line)?.clear(),
            ("delete", "set" | "map") => {
                self.dynamic.remove(name);
                if self.maps.remove(name) != (kind == "map") {
                    return Err(line.to_owned());
                }
                self.sets.remove(name).ok_or(line)?;
            }
            ("delete", "chain") => drop(self.chains.remove(name).ok_or(line)?),
            (_, "element") => {
                let elements = self.sets.get_mut(name).ok_or(line)?;
                for element in rest.trim_matches(['{', '}', ' ']).split(", ") {
                    let (key, to) = element.split_once(" : ").unwrap_or((element, ""));
                    let known = match verb {
                        "add" => elements.insert(key.into(), to.into()).is_none(),
                        _ => elements.remove(key).is_some(),
                    };
                    if !known {
                        return Err(format!("{verb} {element} in {name}"));
                    }
                }
            }
            _ => return Err(format!("what is {line}?")),
        }
        Ok(())
    }

    /// Every chain and set that something names is there.
    fn check(&self) -> Result<(), String> {
        let rules = self.chains.values().flatten();
        let texts: Vec<&String> = rules.chain(self.sets.values().flat_map(BTreeMap::values)).collect();
        for text in texts {
            let words: Vec<&str> = text.split([' ', ',']).collect();
            for pair in words.windows(2) {
                if matches!(pair[0], "goto" | "jump") && !self.chains.contains_key(pair[1]) {
                    return Err(format!("{text}: no such chain"));
                }
            }
            let set = words.iter().filter_map(|word| word.strip_prefix('@')).find(|set| !self.sets.contains_key(*set));
            if let Some(set) = set {
                return Err(format!("{text}: no set {set}"));
            }
        }
        Ok(())
    }

    /// As `nft --json list table` shows it.
    fn listing(&self) -> String {
        let mut objects = vec![json!({"metainfo": {"version": "1.0.6"}}), json!({"table": {"name": "keelstone"}})];
        for (name, elements) in &self.sets {
            let elements: Vec<Value> = elements
                .iter()
                .map(|(key, to)| match &**to {
                    "" => expression(key),
                    to => json!([expression(key), expression(to)]),
                })
                .collect();
            let flags = if self.dynamic.contains(name) { json!(["timeout"]) } else { json!([]) };
            let kind = if self.maps.contains(name) { "map" } else { "set" };
            objects.push(json!({kind: {"name": name, "flags": flags, "elem": elements}}));
        }
        for (name, rules) in &self.chains {
            objects.push(json!({"chain": {"name": name}}));
            for rule in rules {
                let comment = rule.split_once(" comment \"").map(|(_, comment)| comment.trim_end_matches('"'));
                objects.push(json!({"rule": {"chain": name, "comment": comment.unwrap_or_default()}}));
            }
        }
        json!({"nftables": objects}).to_string()
    }
}

fn expression(text: &str) -> Value {
    if let Some(target) = text.strip_prefix("goto ") {
        return json!({"goto": {"target": target}});
    }
    if text == "drop" {
        return json!({"drop": null});
    }
    let parts: Vec<Value> =
        text.split(" . ").map(|part| part.parse::<u16>().map_or(json!(part), Value::from)).collect();
    match &parts[..] {
        [one] => one.clone(),
        _ => json!({"concat": parts}),
    }
}

#[async_trait]
impl PacketFilter for Model {
    async fn run(&self, transaction: String) -> io::Result<()> {
        let mut table = self.table.lock().unwrap();
        let mut next = table.clone();
        let mut in_frame = false;
        for line in transaction.lines() {
            let done = match line {
                line if line.starts_with("add table") => {
                    next.get_or_insert_default();
                    Ok(())
                }
                line if line.starts_with("delete table") => next.take().map(drop).ok_or_else(|| line.to_owned()),
                line if line.starts_with("table") => {
                    in_frame = true;
                    next.get_or_insert_default();
                    Ok(())
                }
                "}" => {
                    in_frame = false;
                    Ok(())
                }
                line if line.starts_with('#') => Ok(()),
                line if in_frame => next.as_mut().unwrap().declare(line),
                line => next.as_mut().ok_or_else(|| line.to_owned()).and_then(|table| table.command(line)),
            };
            done.map_err(io::Error::other)?;
        }
        next.iter().try_for_each(Table::check).map_err(io::Error::other)?;
        *table = next;
        self.written.lock().unwrap().push(transaction);
        Ok(())
    }

    async fn list(&self, _: &str) -> io::Result<Option<String>> {
        Ok(self.table.lock().unwrap().as_ref().map(Table::listing))
    }
}
