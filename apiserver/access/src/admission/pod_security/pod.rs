//! A pod as the checks look at it, and the phrases with which they name the parts of it that break a rule.

use std::{collections::BTreeSet, fmt};

use serde_json::Value;

/// A pod or the template of one.
#[derive(Clone, Copy)]
pub struct Pod<'a> {
    /// The object that has `metadata` and `spec`.
    pub object: &'a Value,
    pub spec: &'a Value,
}

impl<'a> Pod<'a> {
    pub fn new(object: &'a Value) -> Self {
        Self { object, spec: &object["spec"] }
    }

    /// Containers of all kinds.
    pub fn containers(self) -> impl Iterator<Item = &'a Value> {
        ["initContainers", "containers", "ephemeralContainers"]
            .into_iter()
            .flat_map(move |kind| items(&self.spec[kind]))
    }

    /// The containers in which `find` finds something, and all that it finds.
    pub fn containers_with<T: Ord, I>(self, find: impl Fn(&'a Value) -> I) -> (Names<'a>, BTreeSet<T>)
    where
        I: IntoIterator<Item = T>,
    {
        let (mut names, mut all) = (Vec::new(), BTreeSet::new());
        for container in self.containers() {
            let mut found = find(container).into_iter().peekable();
            if found.peek().is_some() {
                names.push(text(&container["name"]));
            }
            all.extend(found);
        }
        (Names(names), all)
    }

    pub fn containers_that(self, breaks: impl Fn(&'a Value) -> bool) -> Names<'a> {
        self.containers_with(|container| breaks(container).then_some(())).0
    }

    /// As [`Pod::containers_with`], looking at the `securityContext` of the pod and of its containers.
    pub fn setters_with<T: Ord, I>(self, find: impl Fn(&'a Value) -> I) -> (Setters<'a>, BTreeSet<T>)
    where
        I: IntoIterator<Item = T>,
    {
        let mut of_pod = find(&self.spec["securityContext"]).into_iter().peekable();
        let pod = of_pod.peek().is_some();
        let (containers, mut all) = self.containers_with(|container| find(&container["securityContext"]));
        all.extend(of_pod);
        (Setters { pod, containers }, all)
    }

    pub fn setters_that(self, breaks: impl Fn(&'a Value) -> bool) -> Setters<'a> {
        self.setters_with(|context| breaks(context).then_some(())).0
    }

    pub fn is_windows(self) -> bool {
        self.spec["os"]["name"] == "windows"
    }

    /// Root in the pod is an unprivileged user on the node.
    pub fn has_own_users(self) -> bool {
        self.spec["hostUsers"] == false
    }
}

/// A list's items; none if there is no list.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// A string; empty if there is none.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// `singular`, or the plural for any other count than one.
pub fn counted<'a>(singular: &'a str, plural: &'a str, count: usize) -> &'a str {
    if count == 1 { singular } else { plural }
}

/// `"a", "b"`.
pub fn quoted<T: AsRef<str>>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| format!("\"{}\"", item.as_ref())).collect::<Vec<_>>().join(", ")
}

/// Names of containers, shown as `container "a"` or `containers "a", "b"`.
pub struct Names<'a>(pub Vec<&'a str>);

impl Names<'_> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn use_or_uses(&self) -> &'static str {
        counted("uses", "use", self.0.len())
    }
}

impl fmt::Display for Names<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", counted("container", "containers", self.0.len()), quoted(&self.0))
    }
}

/// Shown as `pod`, `container "a"`, or `pod and container "a"`.
pub struct Setters<'a> {
    pub pod: bool,
    pub containers: Names<'a>,
}

impl Setters<'_> {
    pub fn is_empty(&self) -> bool {
        !self.pod && self.containers.is_empty()
    }
}

impl fmt::Display for Setters<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.pod, self.containers.is_empty()) {
            (true, true) => f.write_str("pod"),
            (true, false) => write!(f, "pod and {}", self.containers),
            (false, _) => self.containers.fmt(f),
        }
    }
}
