use std::{path::PathBuf, sync::Arc};

use clap::Args;
use keelstone_env::Env;
use keelstone_lifecycle::{record::store::Seal, recovery::Trial};
use keelstone_offsite::Digest;
use keelstone_store_client::EtcdKv;

use super::client::ClientFlags;
use crate::{
    commands::backup::{BucketArguments, scratch},
    failure::Failure,
};

#[derive(Args)]
pub struct TrialArguments {
    /// The backup, as s3://bucket/prefix.
    url: String,
    /// Skips the comparison with the store. Use it where no member is reachable.
    #[arg(long)]
    no_compare: bool,
    /// The key that decrypts the cluster's CAs and settings in the backup, if it differs from --backup-key-file.
    #[arg(long, value_name = "FILE", default_value = "/etc/keelstone/pki/recovery.key")]
    recovery_key_file: PathBuf,
    #[command(flatten)]
    bucket: BucketArguments,
    #[command(flatten)]
    client: ClientFlags,
}

pub async fn run(arguments: TrialArguments) -> Result<(), Failure> {
    let env = Env::os();
    let keys = [&arguments.bucket.backup_key_file, &arguments.recovery_key_file].map(crate::commands::read_text);
    let seals = keys.into_iter().filter_map(|key| Seal::new(key.ok()?).ok()).collect();
    let remote = arguments.bucket.remote(&arguments.url).await?.with_trial_check(Arc::new(Trial::new(&env, seals)));
    let store = if arguments.no_compare { None } else { Some(arguments.client.kv(&env).await?) };
    let silent = |error| Failure::Failed(format!("the store: {error}; set --endpoints, or use --no-compare"));
    let cluster_id = match &store {
        Some(store) => store.status().await.map_err(silent)?.header.map(|header| header.cluster_id),
        None => None,
    };
    let backup = remote.furthest(cluster_id).await?;
    let (url, (revision, _)) = (remote.url_of(&backup), backup.latest());
    eprintln!("restoring revision {revision} from {url}");
    let expected = async {
        let Some(store) = &store else { return Ok(None) };
        Digest::of_store(store, revision).await.map(Some)
    };
    let keys = remote.try_restore(&backup, &scratch(temporary_dir(&env)), expected).await?;
    let verdict = if store.is_some() { "equal to the store's" } else { "not compared" };
    println!("{url}: ok: {keys} keys at revision {revision}, {verdict}");
    Ok(())
}

/// A new name in `$TMPDIR`, or in `/var/tmp`: a backup may be too large for `/tmp`, which is often in memory.
pub fn temporary_dir(env: &Env) -> PathBuf {
    let parent = std::env::var_os("TMPDIR").filter(|dir| !dir.is_empty()).map_or("/var/tmp".into(), PathBuf::from);
    parent.join(format!("keelstone-{}", env.random().uuid()))
}
