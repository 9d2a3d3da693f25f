//! Which namespace a host belongs to. Without an owner, any tenant could add a longer path to another's host, and get its
//! requests behind its certificate.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::api::networking::v1::Ingress;
use keelstone_client::Object;

/// On the Ingress that owns a host: the other namespaces that may use its hosts, separated by commas, or `*` for all.
pub const SHARE: &str = "keelstone.io/share-hosts-with";

/// An Ingress as the owner of hosts.
#[derive(Debug, PartialEq, Eq)]
pub struct Owner {
    pub namespace: String,
    /// The place of the Ingress's stage among all, the earliest first.
    pub rank: usize,
    shared_with: BTreeSet<String>,
}

impl Owner {
    pub fn new(ingress: &Ingress, rank: usize) -> Arc<Self> {
        let shared_with = ingress.annotation(SHARE).unwrap_or_default().split(',').map(|name| name.trim().to_owned());
        Arc::new(Self { namespace: ingress.namespace().to_owned(), rank, shared_with: shared_with.collect() })
    }

    pub fn allows(&self, namespace: &str) -> bool {
        self.namespace == namespace || self.shared_with.contains(namespace) || self.shared_with.contains("*")
    }
}

/// The owners of hosts and of wildcards. The empty host, which stands for all names, has none.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Owners(BTreeMap<String, Arc<Owner>>);

impl Owners {
    /// The owner of a host, or else of the wildcard above it.
    pub fn of(&self, host: &str) -> Option<&Owner> {
        self.0.get(host).or_else(|| self.0.get(&wildcard(host)?)).map(|owner| &**owner)
    }

    /// Lets an Ingress use a host, which is its own if it is the first. Earlier stages must come first.
    ///
    /// # Errors
    /// The namespace that the host belongs to.
    pub fn claim(&mut self, host: &str, claimant: &Arc<Owner>) -> Result<(), String> {
        if let Some(owner) = self.of(host).filter(|owner| !owner.allows(&claimant.namespace)) {
            return Err(owner.namespace.clone());
        }
        if !host.is_empty() {
            self.0.entry(host.to_owned()).or_insert_with(|| claimant.clone());
        }
        Ok(())
    }
}

/// The wildcard that covers a host: `*.b.c` for `a.b.c`.
pub fn wildcard(host: &str) -> Option<String> {
    host.split_once('.').map(|(_, rest)| format!("*.{rest}"))
}
