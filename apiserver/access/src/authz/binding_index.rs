//! ClusterRoleBindings by their subjects. Each chart adds some, and every request would else read them all.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, PoisonError, RwLock},
};

use serde_json::Value;

use crate::{Listed, User};

/// Finds candidates by the subjects' names alone; RBAC still checks each of them.
#[derive(Default)]
pub struct BindingIndex(RwLock<Bindings>);

#[derive(Default)]
struct Bindings {
    by_name: BTreeMap<String, Listed>,
    names_by_subject: BTreeMap<String, BTreeSet<String>>,
}

impl BindingIndex {
    /// Takes the new state of the binding `name`; `None`: it is gone.
    pub fn observe(&self, name: &str, binding: Option<&Value>) {
        let Bindings { by_name, names_by_subject } = &mut *self.0.write().unwrap_or_else(PoisonError::into_inner);
        for subject in by_name.remove(name).iter().flat_map(|old| subjects(old)) {
            if names_by_subject.get_mut(subject).is_some_and(|names| names.remove(name) && names.is_empty()) {
                names_by_subject.remove(subject);
            }
        }
        let Some(binding) = binding else { return };
        for subject in subjects(binding) {
            names_by_subject.entry(subject.into()).or_default().insert(name.into());
        }
        by_name.insert(name.into(), Arc::new(Box::new(binding.clone())));
    }

    /// The bindings that may apply to `user`, in the order of their names.
    pub fn candidates(&self, user: &User) -> Vec<Listed> {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let account = user.service_account_name().map(|(_, name)| name);
        let subjects = user.groups.iter().chain([&user.name]).map(String::as_str).chain(account);
        let names: BTreeSet<_> = subjects.filter_map(|subject| all.names_by_subject.get(subject)).flatten().collect();
        names.into_iter().filter_map(|name| all.by_name.get(name).cloned()).collect()
    }
}

fn subjects(binding: &Value) -> impl Iterator<Item = &str> {
    binding["subjects"].as_array().into_iter().flatten().map(|subject| subject["name"].as_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_binding_is_found_by_each_kind_of_subject_until_it_changes() {
        let (index, user) = (BindingIndex::default(), User::service_account("shop", "cart", ""));
        let bind = |name: &str, subject: &str| {
            index.observe(name, Some(&json!({"name": name, "subjects": [{"name": subject}, {"name": subject}]})))
        };
        for (name, subject) in [("a", "cart"), ("b", &user.name), ("c", "system:serviceaccounts:shop"), ("d", "other")]
        {
            bind(name, subject);
        }
        let found = || Vec::from_iter(index.candidates(&user).iter().map(|binding| binding["name"].clone()));
        assert_eq!(found(), ["a", "b", "c"]);
        bind("a", "other");
        assert_eq!(found(), ["b", "c"]);
        ["a", "b", "c", "d"].into_iter().for_each(|name| index.observe(name, None));
        let all = index.0.read().unwrap();
        assert!(all.by_name.is_empty() && all.names_by_subject.is_empty());
    }
}
