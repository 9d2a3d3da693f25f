//! Profiles: for each `spec.schedulerName`, the plugins that filter and score, their weights and their arguments. All profiles
//! share one queue and one view of the cluster, so that together they overcommit no node.

mod file;
mod tuned;

use std::collections::BTreeMap;

use self::tuned::{Tuned, Tuning};
use crate::{
    framework::Plugin,
    plugins::{self, Arguments},
};

/// How the pods of one scheduler name are placed.
#[derive(Clone, Debug)]
pub struct Profile {
    pub(crate) name: String,
    /// The profile's pods may evict pods of lower priority.
    pub(crate) preempts: bool,
    arguments: Arguments,
    /// By the plugin's name; a plugin without an entry works as by default.
    tunings: BTreeMap<&'static str, Tuning>,
}

impl Profile {
    /// Kubernetes' default profile under this name.
    pub fn named(name: &str) -> Self {
        Self { name: name.to_owned(), preempts: true, arguments: Arguments::default(), tunings: BTreeMap::new() }
    }

    pub fn plugins(&self) -> Vec<Box<dyn Plugin>> {
        let tune = |plugin: Box<dyn Plugin>| -> Option<Box<dyn Plugin>> {
            match self.tunings.get(plugin.name()) {
                None => Some(plugin),
                Some(Tuning { filters: false, weight: 0 }) => None,
                Some(&tuning) => Some(Box::new(Tuned { plugin, tuning })),
            }
        };
        plugins::with(self.arguments.clone()).into_iter().filter_map(tune).collect()
    }
}
