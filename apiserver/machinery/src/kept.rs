//! Names that live as long as the process.
//!
//! The description of a resource is `&'static`, so that metrics, watches and routes hold it without reference counting.
//! The descriptions of built-in kinds are in the program. Kinds that clients define are few, and come back under the
//! same names: of each distinct value one copy is made, and never freed.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use crate::resource_info::{ResourceInfo, SubresourceInfo};

type Kept<T> = Mutex<BTreeSet<&'static T>>;

fn keep<T: Ord>(kept: &Kept<T>, value: T) -> &'static T {
    let mut kept = kept.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = kept.get(&value) {
        return known;
    }
    let value: &'static T = Box::leak(Box::new(value));
    kept.insert(value);
    value
}

pub fn text(text: &str) -> &'static str {
    static KEPT: Kept<String> = Mutex::new(BTreeSet::new());
    keep::<String>(&KEPT, text.to_owned())
}

pub fn texts<'a>(list: impl IntoIterator<Item = &'a str>) -> &'static [&'static str] {
    static KEPT: Kept<Vec<&'static str>> = Mutex::new(BTreeSet::new());
    keep::<Vec<_>>(&KEPT, list.into_iter().map(text).collect())
}

pub fn subresources(list: Vec<SubresourceInfo>) -> &'static [SubresourceInfo] {
    static KEPT: Kept<Vec<SubresourceInfo>> = Mutex::new(BTreeSet::new());
    keep::<Vec<_>>(&KEPT, list)
}

pub fn resource(info: ResourceInfo) -> &'static ResourceInfo {
    static KEPT: Kept<ResourceInfo> = Mutex::new(BTreeSet::new());
    keep(&KEPT, info)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_kept_once() {
        let (one, other) = (text("crontabs"), text(&["cron", "tabs"].concat()));
        assert!(std::ptr::eq(one, other));
        assert!(std::ptr::eq(texts(["a", "b"]), texts(["a", "b"])));
        assert_ne!(texts(["a"]), texts(["b"]));
    }
}
