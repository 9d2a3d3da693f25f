use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use keelstone_backup::archive::RecorderOptions;
use keelstone_env::TlsVersion;

use super::{
    duration,
    error::FlagsError,
    more::self_signed,
    read::{Url, boolean, urls},
    table::{self, Effect},
};
use crate::{
    InitialMember, StoreConfig, Timing,
    config::MoreListener,
    constants::{BCRYPT_COST, BCRYPT_COST_MAX, BCRYPT_COST_MIN, ELECTION_TIMEOUT_MS_MAX, HEARTBEATS_PER_ELECTION_MIN},
    features,
    upkeep::auto_compaction::AutoCompaction,
};

/// The settings that the flags give together.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Without TLS, whose files are for the caller to read.
    pub store: StoreConfig,
    /// Why the flags about the first members make no sense. As with etcd, that is of interest to a member without data
    /// alone.
    pub initial_cluster_error: Option<FlagsError>,
    /// Where the log lies, if not in the data folder.
    pub wal_dir: Option<PathBuf>,
    pub client_tls: TlsFiles,
    pub peer_tls: TlsFiles,
    pub log: LogSettings,
    /// Notes on flags that were given and do nothing, or may surprise: one line each.
    pub notes: Vec<String>,
}

/// The files of one side's TLS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// Certificate and key; plaintext without.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The same for the calling side, if it shows another one.
    pub client_identity: Option<(PathBuf, PathBuf)>,
    pub trusted_ca: Option<PathBuf>,
    /// Refuse the other side without a certificate.
    pub certificate_required: bool,
    /// The listener serves clients of this version alone; `None`: of all.
    pub only_version: Option<TlsVersion>,
}

/// How is logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// A level of `tracing`.
    pub level: &'static str,
    pub outputs: Vec<String>,
    pub json: bool,
}

/// The flags' texts, the defaults where nothing was given.
pub(super) struct Values<'a>(pub &'a BTreeMap<&'static str, String>);

impl Values<'_> {
    fn given(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or_else(|| table::find(name).map_or("", |flag| flag.default), String::as_str)
    }

    pub fn number(&self, name: &str) -> u64 {
        // A given value was parsed once already, when the flags were read.
        self.text(name).parse().unwrap_or_default()
    }

    fn size(&self, name: &str) -> usize {
        usize::try_from(self.number(name)).unwrap_or(usize::MAX)
    }

    pub fn switch(&self, name: &str) -> bool {
        boolean(self.text(name)).unwrap_or_default()
    }

    pub fn path(&self, name: &str) -> Option<PathBuf> {
        Some(self.text(name)).filter(|text| !text.is_empty()).map(PathBuf::from)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.path("data-dir").unwrap_or_else(|| format!("{}.etcd", self.text("name")).into())
    }

    pub fn urls(&self, name: &str) -> Result<Vec<Url>, FlagsError> {
        urls(self.text(name)).map_err(|why| FlagsError::Refused(format!("--{name}: {why}")))
    }

    /// At least one URL.
    fn some_urls(&self, name: &str) -> Result<Vec<Url>, FlagsError> {
        let urls = self.urls(name)?;
        (!urls.is_empty()).then_some(urls).ok_or_else(|| FlagsError::Refused(format!("--{name} has no URL")))
    }
}

impl Settings {
    /// Puts flags together.
    ///
    /// # Errors
    /// [`FlagsError::Refused`] if they contradict each other or ask for what there is not, in etcd's words where it
    /// has some.
    pub fn from_flags(given: &BTreeMap<&'static str, String>) -> Result<Self, FlagsError> {
        let values = Values(given);
        let mut notes = refuse_and_note(given)?;
        if values.given("listen-client-urls") && !values.given("advertise-client-urls") {
            let said = "--advertise-client-urls is required when --listen-client-urls is set explicitly";
            return Err(FlagsError::Refused(said.into()));
        }
        let name = values.text("name").to_owned();
        let (members, initial_cluster_error) = match initial_cluster(&values, &name) {
            Ok(members) => (members, None),
            Err(error) => (Vec::new(), Some(error)),
        };
        let mut store = StoreConfig::new(&name, members, values.data_dir());
        store.cluster_token = values.text("initial-cluster-token").to_owned();
        store.bootstrap = values.text("initial-cluster-state") == "new";
        listeners(&values, &mut store, &mut notes)?;
        timing(&values, &mut store)?;
        store.limits.kept_entries = values.number("snapshot-catchup-entries");
        match values.text("quota-backend-bytes").parse::<i64>() {
            Ok(0) | Err(_) => {}
            // Below 0 there is no quota, as with etcd.
            Ok(bytes) => store.quota_bytes = u64::try_from(bytes).unwrap_or(0),
        }
        store.txn_ops_max = values.size("max-txn-ops");
        store.request_bytes_max = values.size("max-request-bytes");
        store.watch_progress_interval = progress_interval(&values);
        store.auto_compaction = auto_compaction(&values)?;
        auth(&values, &mut store, &mut notes);
        store.history_retention = duration::parse(values.text("history-retention")).filter(|time| !time.is_zero());
        store.backup = backup(&values)?;
        Ok(Self {
            store,
            initial_cluster_error,
            wal_dir: values.path("wal-dir"),
            client_tls: tls_files(&values, "")?,
            peer_tls: tls_files(&values, "peer-")?,
            log: log(&values)?,
            notes,
        })
    }
}

/// Refuses what must not be passed over, and says what is.
fn refuse_and_note(given: &BTreeMap<&'static str, String>) -> Result<Vec<String>, FlagsError> {
    let mut ignored = Vec::new();
    for (name, value) in given {
        if *name == "feature-gates" {
            let wrong = |why| FlagsError::Usage(format!("invalid value \"{value}\" for flag -feature-gates: {why}"));
            features::check(value).map_err(wrong)?;
        }
        let Some(flag) = table::find(name) else { continue };
        match flag.effect {
            Effect::Used => {}
            Effect::Ignored(why) => ignored.push(format!("--{name} ({why})")),
            Effect::Refused(_) if value == flag.default => {}
            Effect::Refused(why) => {
                return Err(FlagsError::Refused(format!("--{name} is not supported: {why}")));
            }
        }
    }
    Ok(match ignored.is_empty() {
        true => Vec::new(),
        false => vec![format!("these flags are ignored: {}", ignored.join(", "))],
    })
}

fn initial_cluster(values: &Values<'_>, name: &str) -> Result<Vec<InitialMember>, FlagsError> {
    let own = values.some_urls("initial-advertise-peer-urls")?;
    let refuse = |text: String| Err(FlagsError::Refused(text));
    let members = match values.text("initial-cluster") {
        "" => vec![InitialMember { name: name.to_owned(), peer_url: own[0].text.clone() }],
        text => {
            let listed = InitialMember::parse_list(text).map_err(|error| FlagsError::Refused(error.to_string()))?;
            // A URL is read as etcd does, with or without a slash at its end.
            let trimmed = |member: InitialMember| InitialMember {
                peer_url: member.peer_url.trim_end_matches('/').to_owned(),
                ..member
            };
            listed.into_iter().map(trimmed).collect()
        }
    };
    let mut listed = members.iter().filter(|member| member.name == name).map(|member| &member.peer_url).peekable();
    if listed.peek().is_none() {
        return refuse(format!("couldn't find local name \"{name}\" in the initial cluster configuration"));
    }
    if let Some(missing) = listed.find(|url| !own.iter().any(|own| own.text == **url)) {
        let advertised = own.iter().map(|url| url.text.as_str()).collect::<Vec<_>>().join(",");
        let all = values.text("initial-cluster");
        return refuse(format!(
            "--initial-cluster has {missing} but missing from --initial-advertise-peer-urls={advertised} ({all})"
        ));
    }
    Ok(members)
}

fn listeners(values: &Values<'_>, store: &mut StoreConfig, notes: &mut Vec<String>) -> Result<(), FlagsError> {
    let clients = values.some_urls("listen-client-urls")?;
    let peers = values.some_urls("listen-peer-urls")?;
    store.listen_client = clients[0].address.clone();
    store.listen_client_tls = clients[0].tls;
    store.listen_peer = peers[0].address.clone();
    if peers.len() > 1 {
        notes.push(format!("peer traffic is served only on {}", peers[0].text));
    }
    let more = |metrics_only| move |url: Url| MoreListener { address: url.address, tls: url.tls, metrics_only };
    store.more_listeners.extend(clients.into_iter().skip(1).map(more(false)));
    store.more_listeners.extend(values.urls("listen-client-http-urls")?.into_iter().map(more(false)));
    store.more_listeners.extend(values.urls("listen-metrics-urls")?.into_iter().map(more(true)));
    let with_key = values.path("cert-file").is_some() && values.path("key-file").is_some();
    let wants_tls =
        |metrics_only| store.more_listeners.iter().any(|more| more.tls && more.metrics_only == metrics_only);
    if !with_key && self_signed(values, "")?.is_none() {
        if store.listen_client_tls || wants_tls(false) {
            let text = "TLS key/cert (--cert-file, --key-file) must be provided for client urls with HTTPS scheme";
            return Err(FlagsError::Refused(text.into()));
        }
        if wants_tls(true) {
            let text = "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url";
            return Err(FlagsError::Refused(text.into()));
        }
    }
    if self_signed(values, "peer-")?.is_some() {
        notes
            .push("--peer-auto-tls does not authenticate members: whoever reaches the peer port can act as one".into());
    }
    store.advertise_client_urls = values.urls("advertise-client-urls")?.into_iter().map(|url| url.text).collect();
    Ok(())
}

fn timing(values: &Values<'_>, store: &mut StoreConfig) -> Result<(), FlagsError> {
    let timing = election_timing(values.number("heartbeat-interval"), values.number("election-timeout"))
        .map_err(FlagsError::Refused)?;
    // Ours are shorter than etcd's: they stay unless somebody asks for others.
    if values.given("heartbeat-interval") || values.given("election-timeout") {
        store.timing = timing;
    }
    Ok(())
}

/// The timing for the values of `--heartbeat-interval` and `--election-timeout`.
///
/// # Errors
/// etcd's refusal of these values.
pub fn election_timing(heartbeat_ms: u64, election_ms: u64) -> Result<Timing, String> {
    if heartbeat_ms == 0 {
        return Err("--heartbeat-interval must be >0 (set to 0ms)".into());
    }
    if election_ms == 0 {
        return Err("--election-timeout must be >0 (set to 0ms)".into());
    }
    if heartbeat_ms.saturating_mul(HEARTBEATS_PER_ELECTION_MIN) > election_ms {
        return Err(format!(
            "--election-timeout[{election_ms}ms] should be at least as {HEARTBEATS_PER_ELECTION_MIN} times as \
             --heartbeat-interval[{heartbeat_ms}ms]"
        ));
    }
    if election_ms > ELECTION_TIMEOUT_MS_MAX {
        return Err(format!(
            "--election-timeout[{election_ms}ms] is too long, and should be set less than {ELECTION_TIMEOUT_MS_MAX}ms"
        ));
    }
    Ok(Timing::new(Duration::from_millis(election_ms), Duration::from_millis(heartbeat_ms)))
}

fn progress_interval(values: &Values<'_>) -> Duration {
    let older = "experimental-watch-progress-notify-interval";
    let name = if values.given(older) { older } else { "watch-progress-notify-interval" };
    duration::parse(values.text(name)).filter(|interval| !interval.is_zero()).unwrap_or(Duration::from_secs(600))
}

fn auto_compaction(values: &Values<'_>) -> Result<Option<AutoCompaction>, FlagsError> {
    let text = values.text("auto-compaction-retention");
    let unreadable = || FlagsError::Refused(format!("error parsing CompactionRetention: invalid value \"{text}\""));
    match values.text("auto-compaction-mode") {
        "periodic" => {
            let hours = text.parse::<u32>().ok().map(|hours| Duration::from_secs(3_600) * hours);
            let retention = hours.or_else(|| duration::parse(text)).ok_or_else(unreadable)?;
            Ok((!retention.is_zero()).then_some(AutoCompaction::Periodic(retention)))
        }
        "revision" => {
            let kept = text.parse::<i64>().ok().filter(|kept| *kept >= 0).ok_or_else(unreadable)?;
            Ok((kept > 0).then_some(AutoCompaction::Revision(kept)))
        }
        other => Err(FlagsError::Refused(format!("unknown auto-compaction-mode \"{other}\""))),
    }
}

fn auth(values: &Values<'_>, store: &mut StoreConfig, notes: &mut Vec<String>) {
    store.auth_token = values.text("auth-token").to_owned();
    match u32::try_from(values.number("bcrypt-cost")) {
        Ok(cost) if (BCRYPT_COST_MIN..=BCRYPT_COST_MAX).contains(&cost) => store.bcrypt_cost = cost,
        // As etcd, which starts nevertheless.
        _ => notes.push(format!("--bcrypt-cost={} is not possible; {BCRYPT_COST} is used", values.text("bcrypt-cost"))),
    }
    if values.number("auth-token-ttl") > 0 {
        store.auth_token_ttl = Duration::from_secs(values.number("auth-token-ttl"));
    }
}

fn backup(values: &Values<'_>) -> Result<Option<RecorderOptions>, FlagsError> {
    let keep = values.size("backup-keep");
    if keep == 0 {
        return Err(FlagsError::Refused("--backup-keep must be at least 1".into()));
    }
    Ok(values.path("backup-dir").map(|dir| RecorderOptions { keep, ..RecorderOptions::new(dir) }))
}

/// The only version of TLS that the two flags leave, if they leave one.
fn only_tls_version(values: &Values<'_>) -> Result<Option<TlsVersion>, FlagsError> {
    let read = |flag: &str| match values.text(flag) {
        "" => Ok(None),
        "TLS1.2" => Ok(Some(TlsVersion::Tls12)),
        "TLS1.3" => Ok(Some(TlsVersion::Tls13)),
        other => {
            let text = format!("unexpected TLS version \"{other}\" (must be one of: TLS1.2, TLS1.3)");
            Err(FlagsError::Refused(text))
        }
    };
    let min = read("tls-min-version")?.unwrap_or(TlsVersion::Tls12);
    let max = read("tls-max-version")?.unwrap_or(TlsVersion::Tls13);
    if min > max {
        let text = "min version (TLS1.3) is greater than max version (TLS1.2)";
        return Err(FlagsError::Refused(text.into()));
    }
    Ok((min == max).then_some(min))
}

/// The files of one side; its flags begin with `prefix`.
fn tls_files(values: &Values<'_>, prefix: &str) -> Result<TlsFiles, FlagsError> {
    let flag = |name: &str| format!("{prefix}{name}");
    let identity = key_pair(values, &flag("cert-file"), &flag("key-file"))?;
    let identity = identity.or(self_signed(values, prefix)?.map(|made| (made.certificate, made.key)));
    let trusted_ca = values.path(&flag("trusted-ca-file"));
    let required = values.switch(&flag("client-cert-auth"));
    if required && identity.is_some() && trusted_ca.is_none() {
        return Err(FlagsError::Refused(format!("--{prefix}client-cert-auth needs --{prefix}trusted-ca-file")));
    }
    Ok(TlsFiles {
        identity,
        client_identity: key_pair(values, &flag("client-cert-file"), &flag("client-key-file"))?,
        // etcd takes an authority for a demand, too.
        certificate_required: required || trusted_ca.is_some(),
        only_version: only_tls_version(values)?,
        trusted_ca,
    })
}

/// A certificate and its key: both or none.
fn key_pair(values: &Values<'_>, certificate: &str, key: &str) -> Result<Option<(PathBuf, PathBuf)>, FlagsError> {
    match (values.path(certificate), values.path(key)) {
        (Some(certificate), Some(key)) => Ok(Some((certificate, key))),
        (None, None) => Ok(None),
        (certificate, key) => {
            let shown = |path: Option<PathBuf>| path.unwrap_or_default().display().to_string();
            let (key, certificate) = (shown(key), shown(certificate));
            let text = format!("KeyFile and CertFile must both be present[key: {key}, cert: {certificate}]");
            Err(FlagsError::Refused(text))
        }
    }
}

fn log(values: &Values<'_>) -> Result<LogSettings, FlagsError> {
    let level = match values.text("log-level") {
        "debug" => "debug",
        "info" => "info",
        "warn" => "warn",
        "error" | "dpanic" | "panic" | "fatal" => "error",
        other => return Err(FlagsError::Usage(format!("unrecognized level: \"{other}\""))),
    };
    let outputs = values.text("log-outputs").split(',').map(|output| output.trim().to_owned()).collect();
    Ok(LogSettings { level, outputs, json: values.text("log-format") == "json" })
}
