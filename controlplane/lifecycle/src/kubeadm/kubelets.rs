//! Pure: the nodes of kubeadm in the cluster's record, and which certificates they get.
//!
//! kubeadm's own roles would give a token the certificate of any node, and a kubelet names its addresses itself. So the
//! record decides: a kubelet gets no name and no address under which another machine or the API is reached.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use ipnet::IpNet;
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use keelstone_access::user::NODE_USER_PREFIX;
use keelstone_client::Object;
use keelstone_controllers::load_balancer::Range;
use keelstone_machinery::validation::dns1123_subdomain;
use keelstone_pki::AltNames;
use serde::{Deserialize, Serialize};

use crate::{
    Error,
    plan::{self, Machine},
    record::{CERTIFICATES_MAX, Issued, Record},
    refuse,
};

/// The group of the tokens that `kubeadm token create` makes.
pub const TOKEN_GROUP: &str = "system:bootstrappers:kubeadm:default-node-token";
pub const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client-kubelet";
pub const SERVING_SIGNER: &str = "kubernetes.io/kubelet-serving";
/// One address of each family.
const ADDRESSES_MAX: usize = 2;

/// By their names.
pub type Kubelets = BTreeMap<String, Kubelet>;

/// What the cluster knows of a node that kubeadm has added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kubelet {
    #[serde(with = "plan::text")]
    pub pod_cidr: IpNet,
    /// Those of its first serving certificate.
    pub addresses: BTreeSet<IpAddr>,
    /// The uid of the request that let it in. Each master decides that request, and only the first admits.
    admitted_by: String,
    pub certificates: BTreeSet<Issued>,
}

/// A CertificateSigningRequest of a kubelet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub node: String,
    pub purpose: Purpose,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A token of kubeadm asks for a first client certificate, by the request with this uid.
    Join(String),
    /// A node asks for its next client certificate.
    Renewal,
    /// A node asks for a serving certificate with these names.
    Serving(AltNames),
}

impl Request {
    /// `None` for other users, other signers and names that no Node can have. The signer checks the group and the usages.
    pub fn of(request: &CertificateSigningRequest) -> Option<Self> {
        let spec = &request.spec;
        let asked = keelstone_pki::Request::from_pem(&spec.request.0).ok()?;
        let node = asked
            .common_name
            .strip_prefix(NODE_USER_PREFIX)
            .filter(|name| dns1123_subdomain(name).is_empty())?
            .to_owned();
        let is_own = spec.username.as_ref() == Some(&asked.common_name);
        let has_token = spec.groups.iter().flatten().any(|group| group == TOKEN_GROUP);
        let purpose = match spec.signer_name.as_str() {
            CLIENT_SIGNER if has_token => Purpose::Join(request.uid().to_owned()),
            CLIENT_SIGNER if is_own => Purpose::Renewal,
            SERVING_SIGNER if is_own => Purpose::Serving(asked.alt_names),
            _ => return None,
        };
        Some(Self { node, purpose })
    }
}

impl Record {
    pub(crate) fn kubelet(&self, name: &str) -> Option<&Kubelet> {
        self.kubelets.as_ref()?.get(name)
    }

    pub(crate) fn all_kubelets(&self) -> impl Iterator<Item = (&String, &Kubelet)> {
        self.kubelets.iter().flatten()
    }

    /// Refuses `what` for as long as the cluster has nodes of kubeadm.
    pub(crate) fn check_no_kubelets(&self, what: &str) -> Result<(), Error> {
        let names: Vec<&str> = self.all_kubelets().map(|(name, _)| name.as_str()).collect();
        match names.is_empty() {
            true => Ok(()),
            false => refuse(format!("{what}: drain and `keelstone remove` {} first", names.join(", "))),
        }
    }

    /// Refuses a new machine that has the name or an address of a kubelet.
    pub(crate) fn check_no_kubelet_is(&self, machine: &Machine) -> Result<(), Error> {
        let mut all = self.all_kubelets();
        match all.find(|(name, kubelet)| **name == machine.name || kubelet.addresses.contains(&machine.address)) {
            Some((name, _)) => refuse(format!(
                "the kubeadm node {name} already has this name or address: pass another, or run `keelstone remove \
                 {name}` on a master"
            )),
            None => Ok(()),
        }
    }

    /// Decides a request, and notes what follows from its approval. `has_node`: the API has a Node of that name.
    pub(crate) fn approve(&mut self, request: &Request, has_node: bool, now: i64) -> Result<(), Error> {
        let name = &request.node;
        if let Purpose::Join(uid) = &request.purpose {
            return self.admit_kubelet(name, uid, has_node, now);
        }
        let Some(mut kubelet) = self.kubelet(name).cloned() else {
            return refuse(format!("{name} did not join with kubeadm"));
        };
        if kubelet.certificates.len() >= CERTIFICATES_MAX {
            return refuse(format!("{name} has {CERTIFICATES_MAX} certificates: remove it, and let it join again"));
        }
        if let Purpose::Serving(names) = &request.purpose {
            kubelet.addresses = self.check_serving(name, &kubelet, names)?;
        }
        self.put_kubelet(name, kubelet)
    }

    /// A name whose Node was deleted is free again, as after `kubeadm reset`; the certificates of its last holder end.
    fn admit_kubelet(&mut self, name: &str, uid: &str, has_node: bool, now: i64) -> Result<(), Error> {
        let known = self.kubelet(name).cloned();
        if known.as_ref().is_some_and(|known| known.admitted_by == uid) {
            return Ok(());
        }
        if has_node || self.find(name).is_some() {
            return refuse(format!(
                "the cluster already has a machine named {name}: pass another --node-name, or remove that one"
            ));
        }
        if self.is_api_name(name) || name.split('.').skip(1).any(|label| label == "svc") {
            return refuse(format!("{name} is a name of the cluster's API or of a Service: pass another --node-name"));
        }
        if self.keys.rotation().is_some() {
            return refuse("the cluster's CAs are being rotated: get a new join command afterwards");
        }
        self.check_room()?;
        let pod_cidr = match &known {
            Some(known) => known.pod_cidr,
            None => plan::free_range(&self.settings.plan, &self.kubelet_ranges()).map_err(Error::Refused)?,
        };
        let (addresses, certificates) = Default::default();
        self.put_kubelet(name, Kubelet { pod_cidr, addresses, admitted_by: uid.to_owned(), certificates })?;
        self.keys.revoke(&known.into_iter().flat_map(|known| known.certificates).collect::<Vec<_>>(), now)
    }

    fn put_kubelet(&mut self, name: &str, kubelet: Kubelet) -> Result<(), Error> {
        let Some(kubelets) = &mut self.kubelets else { return refuse("the cluster does not accept kubeadm nodes") };
        kubelets.insert(name.to_owned(), kubelet);
        Ok(())
    }

    /// Returns the kubelet's addresses. Clients trust the authority that signs for them as they trust it for the API.
    fn check_serving(&self, name: &str, kubelet: &Kubelet, names: &AltNames) -> Result<BTreeSet<IpAddr>, Error> {
        if let Some(other) = names.domains.iter().find(|domain| *domain != name) {
            return refuse(format!("{other} is not the node's name"));
        }
        let addresses: BTreeSet<IpAddr> = names.addresses.iter().map(IpAddr::to_canonical).collect();
        if !(1..=ADDRESSES_MAX).contains(&addresses.len()) {
            return refuse(format!("a node must have 1 to {ADDRESSES_MAX} addresses"));
        }
        if !kubelet.addresses.is_empty() && kubelet.addresses != addresses {
            return refuse(format!("{name} has joined with other addresses"));
        }
        match addresses.iter().find(|address| !self.is_free_for(name, address)) {
            Some(taken) => refuse(format!("{taken} is an address of another machine, of the API, a Service or a pod")),
            None => Ok(addresses),
        }
    }

    fn is_free_for(&self, name: &str, address: &IpAddr) -> bool {
        let plan = self.plan_in_effect();
        let of_balancers = plan.load_balancer_range.iter().flat_map(|all| all.split(','));
        !(address.is_loopback()
            || address.is_unspecified()
            || [plan.cluster_cidrs(), plan.service_cidrs()].concat().iter().any(|range| range.contains(address))
            || of_balancers.filter_map(|text| text.trim().parse::<Range>().ok()).any(|range| range.contains(address))
            || self.is_api_name(&address.to_string())
            || plan.machines().iter().any(|machine| machine.address == *address)
            || self.all_kubelets().any(|(other, kubelet)| other != name && kubelet.addresses.contains(address)))
    }

    pub(crate) fn kubelet_ranges(&self) -> Vec<IpNet> {
        self.all_kubelets().map(|(_, kubelet)| kubelet.pod_cidr).collect()
    }

    /// Notes a certificate that was signed for a kubelet, and revokes it if the kubelet has been removed meanwhile.
    pub(crate) fn note_kubelet_certificate(&mut self, name: &str, issued: &Issued, now: i64) -> Result<(), Error> {
        if !self.keys.accepts(issued, now) || self.keys.is_revoked(issued) {
            return Ok(());
        }
        match self.kubelets.as_mut().and_then(|all| all.get_mut(name)) {
            Some(kubelet) => kubelet.certificates.extend([issued.clone()]),
            None => self.keys.revoke(std::slice::from_ref(issued), now)?,
        }
        Ok(())
    }
}
