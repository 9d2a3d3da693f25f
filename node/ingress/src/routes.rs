//! Where requests go: a pure function of Ingresses and their classes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use k8s_openapi::api::networking::v1::{HTTPIngressPath, Ingress, IngressBackend, IngressClass, IngressSpec};
use keelstone_client::{Object, split_key};
use keelstone_proxy::warnings::Warning;

use crate::{
    constants::{NAMESPACE_SECRETS_MAX, SECRETS_MAX},
    hosts::{Owner, Owners, SHARE, wildcard},
    stages::{self, Stage},
};

/// The controller that classes of Ingresses name to be served here.
pub const CONTROLLER: &str = "keelstone.io/ingress";
/// On a class: it is that of Ingresses without one.
pub const DEFAULT_CLASS: &str = "ingressclass.kubernetes.io/is-default-class";
/// The older way to name a class.
const CLASS: &str = "kubernetes.io/ingress.class";
/// On an Ingress: `"false"` serves its hosts without TLS too, instead of sending clients to HTTPS.
const REDIRECT: &str = "ingress.kubernetes.io/ssl-redirect";

/// A port of a Service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// `namespace/name`
    pub service: String,
    pub port: Port,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    Name(String),
    Number(u16),
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.port {
            Port::Name(port) => write!(f, "{}:{port}", self.service),
            Port::Number(port) => write!(f, "{}:{port}", self.service),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Rule {
    /// A prefix has no slash at its end.
    path: String,
    is_exact: bool,
    target: Target,
}

impl Rule {
    fn matches(&self, path: &str) -> bool {
        match path.strip_prefix(&self.path) {
            Some(rest) => rest.is_empty() || (!self.is_exact && rest.starts_with('/')),
            None => false,
        }
    }
}

/// Hosts are in lower case; `*.b.c` has all names with one label before `b.c`, and the empty host all names.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Routes {
    /// The rules of each host, those first that count more.
    hosts: BTreeMap<String, Vec<Rule>>,
    owners: Owners,
    /// For requests without a rule, the oldest first.
    defaults: Vec<Target>,
    /// The Secrets (`namespace/name`) with the certificates of hosts.
    certificates: BTreeMap<String, String>,
    /// The Ingress that names each host's certificate.
    certified_by: BTreeMap<String, Arc<Owner>>,
    /// Hosts that are served without TLS although they have a certificate, each with the namespaces that ask for it.
    without_tls: BTreeMap<String, BTreeSet<String>>,
    /// By the keys of Ingresses.
    warnings: BTreeMap<String, Warning>,
}

impl Routes {
    /// If two Ingresses say different things of a host, the one that has had it longer counts, and the host belongs to its
    /// namespace.
    pub fn plan(ingresses: &[Arc<Ingress>], classes: &[Arc<IngressClass>]) -> Self {
        let stages = stages::in_order(&served(ingresses, classes));
        let mut routes = Self::default();
        let mut defaults = Vec::new();
        for (rank, stage) in stages.iter().enumerate() {
            if let Some(spec) = &stage.ingress.spec {
                let owner = Owner::new(stage.ingress, rank);
                routes.add_rules(stage, spec, &owner, &mut defaults);
                routes.add_certificates(stage, spec, &owner);
            }
        }
        for (host, target) in defaults {
            routes.hosts.entry(host).or_default().push(Rule { path: String::new(), is_exact: false, target });
        }
        for rules in routes.hosts.values_mut() {
            // The sort is stable: of two rules for one path the older one stays first.
            rules.sort_by_key(|rule| (std::cmp::Reverse(rule.path.len()), !rule.is_exact));
        }
        routes.bound_secrets(&stages);
        routes
    }

    fn add_rules(
        &mut self,
        stage: &Stage,
        spec: &IngressSpec,
        owner: &Arc<Owner>,
        defaults: &mut Vec<(String, Target)>,
    ) {
        let ingress = stage.ingress;
        let default = spec.default_backend.as_ref().and_then(|backend| target(ingress, backend));
        let rules = spec.rules.as_deref().unwrap_or_default();
        if rules.is_empty() && stage.has("") {
            self.defaults.extend(default.clone());
        }
        for rule in rules {
            let host = rule.host.as_deref().unwrap_or_default().to_lowercase();
            if !stage.has(&host) || !self.claim(&host, ingress, owner) {
                continue;
            }
            let of_host = self.hosts.entry(host.clone()).or_default();
            for path in rule.http.iter().flat_map(|http| &http.paths) {
                if let Some(target) = target(ingress, &path.backend) {
                    let (path, is_exact) = pattern(path);
                    of_host.push(Rule { path, is_exact, target });
                }
            }
            defaults.extend(default.clone().map(|default| (host, default)));
        }
    }

    fn add_certificates(&mut self, stage: &Stage, spec: &IngressSpec, owner: &Arc<Owner>) {
        let (ingress, mut named) = (stage.ingress, BTreeSet::new());
        for tls in spec.tls.iter().flatten() {
            let Some(secret) = tls.secret_name.as_deref().filter(|name| !name.is_empty()) else { continue };
            let hosts: Vec<String> = tls.hosts.iter().flatten().map(|host| host.to_lowercase()).collect();
            for host in if hosts.is_empty() { vec![String::new()] } else { hosts } {
                // Namespaces often have copies of one wildcard certificate for hosts of their own: it claims none.
                let may_use = match host.starts_with("*.") {
                    _ if !stage.has(&host) => false,
                    true => self.owners.of(&host).is_none_or(|other| other.allows(&owner.namespace)),
                    false => self.claim(&host, ingress, owner),
                };
                if may_use && !self.certificates.contains_key(&host) {
                    self.certificates.insert(host.clone(), format!("{}/{secret}", ingress.namespace()));
                    self.certified_by.insert(host.clone(), owner.clone());
                }
                named.insert(host);
            }
        }
        if ingress.annotation(REDIRECT) != Some("false") {
            return;
        }
        let of_rules = spec.rules.iter().flatten().filter_map(|rule| Some(rule.host.as_ref()?.to_lowercase()));
        let beneath: Vec<String> = of_rules.filter(|host| wildcard(host).is_some_and(|w| named.contains(&w))).collect();
        for host in named.into_iter().chain(beneath).filter(|host| stage.has(host)) {
            let decides = self.owners.of(&host).or_else(|| self.certified_by.get(&host).map(|by| &**by));
            if decides.is_some_and(|other| other.allows(&owner.namespace)) {
                self.without_tls.entry(host).or_default().insert(owner.namespace.clone());
            }
        }
    }

    /// True if the Ingress may use the host; else it gets a warning.
    fn claim(&mut self, host: &str, ingress: &Ingress, owner: &Arc<Owner>) -> bool {
        let Err(namespace) = self.owners.claim(host, owner) else { return true };
        self.warn(ingress, "HostAlreadyClaimed", || {
            format!(
                "The host {host} is not served for this Ingress: an Ingress of the namespace {namespace} had it first. \
                 Use another host, or have that Ingress annotated with {SHARE}: {}",
                owner.namespace
            )
        });
        false
    }

    fn warn(&mut self, ingress: &Ingress, reason: &'static str, message: impl FnOnce() -> String) {
        self.warnings.entry(ingress.key()).or_insert_with(|| Warning::new(ingress, reason, message()));
    }

    /// Keeps the certificates of at most [`SECRETS_MAX`] Secrets, and [`NAMESPACE_SECRETS_MAX`] of a namespace. Namespaces
    /// take turns, so that none crowds out the others.
    fn bound_secrets(&mut self, by_rank: &[Stage]) {
        let mut named: Vec<(&Owner, &String)> =
            self.certified_by.values().map(|by| &**by).zip(self.certificates.values()).collect();
        named.sort_by_key(|(by, _)| by.rank);
        let (mut counts, mut known, mut turns) = (BTreeMap::<&str, usize>::new(), BTreeSet::new(), Vec::new());
        for (by, secret) in named.into_iter().filter(|(_, secret)| known.insert(*secret)) {
            let count = counts.entry(&by.namespace).or_default();
            turns.push((*count, by.rank, secret.clone()));
            *count += 1;
        }
        turns.sort();
        let allowed = turns.partition_point(|(turn, ..)| *turn < NAMESPACE_SECRETS_MAX);
        let beyond = turns.split_off(allowed.min(SECRETS_MAX));
        let secrets: BTreeSet<&String> = beyond.iter().map(|(.., secret)| secret).collect();
        self.certificates.retain(|_, secret| !secrets.contains(secret));
        for (_, rank, secret) in &beyond {
            self.warn(by_rank[*rank].ingress, "TooManyCertificates", || {
                format!(
                    "The certificate {secret} is not used: Ingresses name more than {NAMESPACE_SECRETS_MAX} Secrets in this \
                     namespace, or {SECRETS_MAX} in all. Put several hosts into one certificate."
                )
            });
        }
    }

    /// Where a request for this host ([`host_name`]) and path goes. Wildcards, rules without a host and default backends
    /// count only if their namespace may use the host.
    pub fn find(&self, host: &str, path: &str) -> Option<&Target> {
        let owner = self.owners.of(host);
        let may_serve = |target: &Target| owner.is_none_or(|owner| owner.allows(split_key(&target.service).0));
        let wildcard = wildcard(host);
        let names = [Some(host), wildcard.as_deref(), Some("")].into_iter().flatten();
        // A rule without paths hides less specific ones, but not those of another namespace's host.
        let may_hide =
            |name: &str| owner.zip(self.owners.of(name)).is_none_or(|(owner, by)| owner.allows(&by.namespace));
        let rules = names.filter_map(|name| self.hosts.get_key_value(name)).find_map(|(name, rules)| {
            let counts =
                if rules.is_empty() { may_hide(name) } else { rules.iter().any(|rule| may_serve(&rule.target)) };
            counts.then_some(rules)
        });
        let matching = rules.into_iter().flatten().filter(|rule| rule.matches(path)).map(|rule| &rule.target);
        matching.chain(&self.defaults).find(|target| may_serve(target))
    }

    /// The Secrets with the certificates of hosts.
    pub fn certificates(&self) -> &BTreeMap<String, String> {
        &self.certificates
    }

    /// What is not served as Ingresses ask, by their keys.
    pub fn warnings(&self) -> &BTreeMap<String, Warning> {
        &self.warnings
    }

    /// The host, perhaps with a wildcard, whose certificate serves this one, if its clients are to use HTTPS.
    pub fn secured(&self, host: &str) -> Option<&str> {
        let wildcard = wildcard(host);
        let mut names = [Some(host), wildcard.as_deref()].into_iter().flatten();
        let (name, _) = names.find_map(|name| self.certificates.get_key_value(name))?;
        let (owner, by) = (self.owners.of(host), &self.certified_by[name]);
        let mut without_tls = [name.as_str(), host].into_iter().filter_map(|name| self.without_tls.get(name)).flatten();
        let is_exempt = without_tls.any(|asking| by.allows(asking) || owner.is_none_or(|owner| owner.allows(asking)));
        (!is_exempt && !self.is_imposed(host, by)).then_some(name.as_str())
    }

    /// The name by which to look up a host's certificate with [`named`]: the host, or the empty name if the host keeps the
    /// certificate for all hosts against another namespace's wildcard.
    pub fn certificate_name<'a>(&self, host: &'a str) -> &'a str {
        let by = |name: &str| self.certified_by.get(name).filter(|_| self.certificates.contains_key(name));
        match (by(host), wildcard(host).and_then(|wildcard| by(&wildcard)), by("")) {
            (None, Some(wild), Some(all))
                if self.is_imposed(host, wild) && (all.rank < wild.rank || !self.is_imposed(host, all)) =>
            {
                ""
            }
            _ => host,
        }
    }

    /// Whether a certificate comes from a namespace that may not use the host, and later than the host's owner.
    fn is_imposed(&self, host: &str, by: &Owner) -> bool {
        self.owners.of(host).is_some_and(|owner| owner.rank < by.rank && !owner.allows(&by.namespace))
    }
}

/// Finds a host by its own name, by a wildcard, or among all names.
pub fn named<'a, T>(hosts: &'a BTreeMap<String, T>, host: &str) -> Option<&'a T> {
    hosts.get(host).or_else(|| hosts.get(&wildcard(host)?)).or_else(|| hosts.get(""))
}

/// The name in a Host header: without port and final dot, in lower case.
pub fn host_name(header: &str) -> String {
    let name = match header.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => header,
    };
    name.strip_suffix('.').unwrap_or(name).to_lowercase()
}

/// The Ingresses whose class names this controller.
pub fn served<'a>(ingresses: &'a [Arc<Ingress>], classes: &[Arc<IngressClass>]) -> Vec<&'a Ingress> {
    let controller = |class: &IngressClass| class.spec.as_ref()?.controller.clone();
    let own = classes.iter().filter(|class| controller(class).as_deref() == Some(CONTROLLER));
    let own: BTreeMap<&str, bool> =
        own.map(|class| (class.name(), class.annotation(DEFAULT_CLASS) == Some("true"))).collect();
    let is_served = |ingress: &&Ingress| match class_of(ingress) {
        Some(class) => own.contains_key(class),
        None => own.values().any(|is_default| *is_default),
    };
    ingresses.iter().map(|ingress| &**ingress).filter(is_served).collect()
}

fn class_of(ingress: &Ingress) -> Option<&str> {
    let named = ingress.spec.as_ref().and_then(|spec| spec.ingress_class_name.as_deref());
    named.or_else(|| ingress.annotation(CLASS)).filter(|class| !class.is_empty())
}

/// `ImplementationSpecific` paths are prefixes here.
fn pattern(path: &HTTPIngressPath) -> (String, bool) {
    let text = path.path.as_deref().unwrap_or_default();
    match path.path_type == "Exact" {
        true => (text.to_owned(), true),
        false => (text.trim_end_matches('/').to_owned(), false),
    }
}

/// `None` for backends that are no Services.
fn target(ingress: &Ingress, backend: &IngressBackend) -> Option<Target> {
    let service = backend.service.as_ref()?;
    let port = service.port.as_ref()?;
    let port = match (&port.name, port.number) {
        (Some(name), _) if !name.is_empty() => Port::Name(name.clone()),
        (_, number) => Port::Number(u16::try_from(number?).ok()?),
    };
    Some(Target { service: format!("{}/{}", ingress.namespace(), service.name), port })
}
