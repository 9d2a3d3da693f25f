//! `keelstone import`: makes the directory of a cluster from the etcd snapshot and the CAs of a kubeadm cluster.
//!
//! [`kubeadm`] takes the settings from the static pods, [`decrypt`], [`object`] and [`definition`] read what
//! kube-apiserver has stored; all are pure. [`snapshot`] writes the objects as masters store them.

mod decrypt;
mod definition;
mod kubeadm;
mod object;
mod snapshot;

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::Args;
use keelstone_access::authn::TokenKeys;
use keelstone_apiserver::Encryption;
use keelstone_env::{Env, private};
use keelstone_lifecycle::{
    encryption,
    layout::ENCRYPTION,
    pki::{Pki, subjects},
    plan::{Imported, Machine},
};

use self::{decrypt::Keys, kubeadm::ControlPlane};
use crate::{
    commands::{credentials, read},
    failure::Failure,
    machines::{self, SNAPSHOT},
};

/// The folder that the paths in kubeadm's static pods begin with.
const KUBEADM_DIR: &str = "/etc/kubernetes";

#[derive(Args)]
pub struct ImportArguments {
    /// The file that `etcdctl snapshot save` wrote after all kube-apiservers had stopped.
    snapshot: PathBuf,
    /// A copy of /etc/kubernetes from a kubeadm control plane node, including `manifests`.
    #[arg(long, default_value = KUBEADM_DIR)]
    from: PathBuf,
    /// The directory for the new cluster's keys and the machines' files, as for `keelstone machines`.
    #[arg(long, default_value = "cluster")]
    dir: PathBuf,
    /// A new master as name=address. The kubeadm control plane machines can be reused.
    #[arg(long = "master", required = true, value_parser = Machine::parse)]
    masters: Vec<Machine>,
    /// Skips objects that cannot be imported. By default the command lists them and fails.
    #[arg(long)]
    skip_unreadable: bool,
}

pub async fn run(arguments: ImportArguments) -> Result<(), Failure> {
    let ImportArguments { snapshot, from, dir, masters, skip_unreadable } = arguments;
    let manifest = |part: &str| read(&from.join(format!("manifests/{part}.yaml")));
    let old = ControlPlane::parse(
        &manifest("kube-apiserver")?,
        &manifest("kube-controller-manager")?,
        &manifest("kube-scheduler")?,
    )
    .map_err(|why| Failure::Usage(format!("{}/manifests: {why}", from.display())))?;
    let copy_of =
        |path: &str| read(&Path::new(path).strip_prefix(KUBEADM_DIR).map_or(path.into(), |rest| from.join(rest)));
    let endpoint = credentials(&from.join("admin.conf"))?.masters.into_iter().next();
    let mut imported = Imported::default();
    imported.flags = old.flags_for(&masters);
    imported.hosts = subjects::names_in(&copy_of(&old.serving_certificate)?);
    imported.kubelet_ca = old.kubelet_ca.as_deref().map(copy_of).transpose()?;
    let change = machines::plan_import(&dir, masters, endpoint, imported)?;

    let old_encryption = old.encryption.as_deref().map(copy_of).transpose()?;
    let encryption = old_encryption.clone().unwrap_or_else(|| encryption::generate(Env::os().random()));
    let refused = |why| Failure::Usage(format!("--encryption-provider-config of kube-apiserver: {why}"));
    let new_keys = Encryption::parse(&encryption).map_err(refused)?;
    if new_keys.has_kms() {
        return Err(refused("a kms provider cannot be imported: encrypt with aesgcm first, and remove it".into()));
    }
    let old_keys = old_encryption.as_deref().map(Keys::parse).transpose().map_err(refused)?.unwrap_or_default();

    let keys = old.keys.iter().map(|(name, path)| Ok((*name, copy_of(path)?)));
    let keys = keys.chain([Ok((ENCRYPTION, encryption))]).collect::<Result<Vec<_>, Failure>>()?;
    check_keys(&keys)?;
    keep_keys(&dir, &keys)?;
    snapshot::convert(&snapshot, &dir.join(SNAPSHOT), &old_keys, &new_keys, skip_unreadable).await?;
    if !old.other_flags.is_empty() {
        println!(
            "\nThese flags were not imported. If `keelstone server` has an equivalent flag, set it for all masters in\n\
             /etc/keelstone/server.flags before you install them:\n\n  {}",
            old.other_flags.join("\n  ")
        );
    }
    println!();
    machines::write_cluster(&dir, &change)
}

/// A key that a master cannot use would otherwise show only at its start, while the API is away.
fn check_keys(keys: &[(&str, String)]) -> Result<(), Failure> {
    let text = |name: &str| keys.iter().find(|(own, _)| *own == name).map_or("", |(_, text)| text);
    let unusable = |name: &str, why: String| Failure::Usage(format!("kubeadm's {name} cannot be imported: {why}"));
    for ca in ["ca", "front-proxy-ca"] {
        let (crt, key) = (format!("{ca}.crt"), format!("{ca}.key"));
        keelstone_pki::Authority::new(text(&crt), text(&key)).map_err(|why| unusable(&key, why.to_string()))?;
    }
    TokenKeys::from_pem(text("sa.key")).map(drop).map_err(|why| unusable("sa.key", why.to_string()))
}

/// An import that was interrupted may have left the same CA in the directory; another one is not overwritten.
fn keep_keys(dir: &Path, keys: &[(&str, String)]) -> Result<(), Failure> {
    let folder = dir.join("pki");
    if fs::read_to_string(folder.join("ca.crt")).is_ok_and(|there| !keys.contains(&("ca.crt", there))) {
        return Err(Failure::Usage(format!("{} contains another CA: choose another --dir", folder.display())));
    }
    private::directory(dir)?;
    private::directory(&folder)?;
    let pki = Pki::create(&Env::os(), &folder)?;
    Ok(keys.iter().try_for_each(|(name, text)| pki.write(name, text))?)
}
