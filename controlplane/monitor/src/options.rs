//! What a monitor is told about its master and its machine.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

use keelstone_access::authn::TokenKeys;
use keelstone_master::MasterConfig;
use keelstone_status::{Backup, Installation};
use tokio::sync::watch;

/// Returns a current value. It must not block, unless its field says so.
pub type Probe<T> = Arc<dyn Fn() -> T + Send + Sync>;

#[derive(Clone)]
#[non_exhaustive]
pub struct Options {
    pub(crate) name: String,
    pub(crate) advertise_host: String,
    pub installation: Installation,
    /// The settings that must be the same on all masters, by their flags. All who may read the status see the values.
    pub settings: BTreeMap<String, String>,
    /// More of them, from files that the master reads again while it runs. It may block.
    pub followed_settings: Probe<BTreeMap<String, String>>,
    /// See [`keelstone_status::Report::cluster_flags`].
    pub cluster_flags: Vec<String>,
    /// The directory whose `.crt` files must not expire.
    pub pki_dir: Option<PathBuf>,
    pub token_keys: Option<watch::Receiver<Arc<TokenKeys>>>,
    /// The names of all machines in the cluster's record; `None` without a record.
    pub machines: Probe<Option<BTreeSet<String>>>,
    /// On the disk of the store. It may block.
    pub disk_free_bytes: Probe<Option<u64>>,
    /// The state of the backup's copy in a bucket.
    pub upload: Probe<Option<Backup>>,
    /// The faults that `keelstone fault` has injected.
    pub faults: Probe<Vec<String>>,
    /// See [`keelstone_status::Report::notices`].
    pub notices: Probe<Vec<String>>,
}

impl Options {
    /// For the master that is started with `config`.
    pub fn new(config: &MasterConfig) -> Self {
        Self {
            name: config.api.name.clone(),
            advertise_host: config.api.advertise_host.clone(),
            installation: Installation::default(),
            settings: shared_settings(config),
            followed_settings: Arc::new(BTreeMap::new),
            cluster_flags: Vec::new(),
            pki_dir: None,
            token_keys: None,
            machines: Arc::new(|| None),
            disk_free_bytes: Arc::new(|| None),
            upload: Arc::new(|| None),
            faults: Arc::new(Vec::new),
            notices: Arc::new(Vec::new),
        }
    }
}

/// Masters of different releases compare these texts, so the form of a value must not change.
fn shared_settings(config: &MasterConfig) -> BTreeMap<String, String> {
    let (api, store, balancer) = (&config.api, &config.store, &config.controllers.load_balancer);
    let service_ranges = [Some(api.service_cidr.to_string()), api.service_cidr_ipv6.map(|range| range.to_string())];
    let balancer_ranges: Vec<String> = balancer.ranges.iter().map(ToString::to_string).collect();
    let settings = [
        ("service-cluster-ip-range", service_ranges.into_iter().flatten().collect::<Vec<_>>().join(",")),
        ("service-node-port-range", format!("{}-{}", api.node_port_range.0, api.node_port_range.1)),
        ("service-account-issuer", api.service_account_issuers().join(",")),
        ("api-audiences", api.api_audiences.join(",")),
        ("encryption-provider-config", format!("digest {}", api.encryption.digest())),
        ("load-balancer-range", balancer_ranges.join(",")),
        ("load-balancer-class", balancer.class.clone().unwrap_or_default()),
        ("default-toleration-s", api.admission.unreachable_toleration_s.to_string()),
        ("history-retention", format!("{}s", store.history_retention.unwrap_or_default().as_secs())),
    ];
    settings.into_iter().map(|(flag, value)| (flag.to_owned(), value)).collect()
}
