//! A store as a row starts it. No flag that affects timing is set.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use keelstone_chaos_bed::{Host, Launch, MemoryLimit, Work, constants::host_address};
use keelstone_chaos_cluster::Pki;
use keelstone_chaos_store::target::{Part, Target, peer_url};

use super::{
    members::NAMES,
    rows::{Condition, Row, parameter},
};
use crate::failure::Outcome;

#[derive(Debug)]
pub struct RowTarget {
    store: Arc<dyn Target>,
    row: Row,
    flags: Vec<String>,
    memory: BTreeMap<&'static str, MemoryLimit>,
}

impl RowTarget {
    pub fn new(store: Arc<dyn Target>, row: Row, work: &Work) -> Outcome<Self> {
        let (mut flags, mut memory) = (Vec::new(), BTreeMap::new());
        if row.has(Condition::Tls) {
            let pki = Pki::make(&work.path().join("pki"))?;
            let addresses: Vec<String> = (0..NAMES.len()).map(|i| host_address(i).to_string()).collect();
            pki.sign("store-ca", "peer", "peer", &[], &addresses)?;
            let files = [("cert", "peer.crt"), ("key", "peer.key"), ("trusted-ca", "store-ca.crt")];
            flags.extend(files.map(|(flag, file)| format!("--peer-{flag}-file={}", pki.dir().join(file).display())));
            flags.push("--peer-client-cert-auth".into());
        }
        if row.has(Condition::Snapshot) {
            flags.extend(["--snapshot-count=20", "--snapshot-catchup-entries=10"].map(str::to_owned));
        }
        if let Some(mib) = parameter!(row, MemoryMib) {
            for name in NAMES {
                memory.insert(name, MemoryLimit::make(work, name, mib << 20)?);
            }
        }
        Ok(Self { store, row, flags, memory })
    }

    pub fn lift_memory_limits(&self) -> Outcome<()> {
        self.memory.values().try_for_each(MemoryLimit::lift)
    }
}

impl Target for RowTarget {
    fn name(&self) -> &'static str {
        self.store.name()
    }

    fn launch(&self, host: &Host, members: &[Arc<Host>], first: bool) -> Launch {
        let mut launch = self.store.launch(host, members, first);
        if self.row.has(Condition::Tls) {
            for url in members.iter().map(|member| peer_url(member)) {
                let secure = url.replace("http:", "https:");
                launch.arguments.iter_mut().for_each(|argument| *argument = argument.replace(&url, &secure));
            }
        }
        launch.arguments.extend(self.flags.iter().cloned());
        if let Some(count) = parameter!(self.row, OpenFiles) {
            launch = launch.with_open_files(count);
        }
        match self.memory.get(host.name.as_str()) {
            Some(limit) => launch.with_memory(limit),
            None => launch,
        }
    }

    fn files(&self, host: &Host, part: Part) -> Vec<PathBuf> {
        self.store.files(host, part)
    }
}
