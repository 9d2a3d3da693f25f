//! What a restore needs besides the store's data: the cluster's record, and a key for every encrypted object.

use std::path::Path;

use async_trait::async_trait;
use keelstone_apiserver::Encryption;
use keelstone_backup::Contents;
use keelstone_env::Env;
use keelstone_offsite::TrialCheck;

use crate::{
    Error,
    pki::Pki,
    record::{
        Record,
        store::{RECORD, STORE_KEY, Seal},
    },
    refuse,
};

/// How many objects an error names.
const NAMED_OBJECTS_MAX: usize = 3;

/// The newer one of `copy` and the record in the data, with all keys that masters have encrypted with and those of `more_keys`.
pub(crate) async fn record_for(
    contents: &Contents,
    seal: &Seal,
    copy: Record,
    more_keys: Option<&str>,
) -> Result<Record, Error> {
    let stored = contents.get(STORE_KEY.as_bytes()).await.map_err(Error::of)?;
    let stored = stored.map(|stored| seal.open(&stored.value)).transpose()?;
    let (mut record, older) = match stored {
        Some(stored) if stored.serial > copy.serial => (stored, Some(copy)),
        stored => (copy, stored),
    };
    // 0.2.0 has kept no earlier keys, but the record of that moment has the ones that were current then.
    record.earlier_encryption.extend(older.map(|older| older.encryption).filter(|older| *older != record.encryption));
    record.read_with_all_keys(more_keys)?;
    Ok(record)
}

/// Fails unless a master with this EncryptionConfiguration can decrypt every object. That needs the KMS plugins on this
/// machine: their keys are in no backup.
pub(crate) async fn check_readable(env: &Env, contents: &Contents, encryption: &str) -> Result<(), Error> {
    let encryption = (!encryption.is_empty()).then(|| Encryption::parse(encryption));
    let encryption = encryption.transpose().map_err(Error::Refused)?.unwrap_or_default();
    encryption.connect(env);
    let (mut after, mut named, mut count) = (None, Vec::new(), 0_u64);
    loop {
        let page = contents.page(b"/", after.as_deref()).await.map_err(Error::of)?;
        let Some(last) = page.last() else { break };
        after = Some(last.key.to_vec());
        for object in &page {
            let unchecked = |why| Error::Refused(format!("the backup cannot be checked without its KMS key ({why})"));
            encryption.fetch_key(&object.value).await.map_err(unchecked)?;
            let Err(error) = encryption.check_stored(&object.key, &object.value) else { continue };
            count += 1;
            if named.len() < NAMED_OBJECTS_MAX {
                named.push(format!("{} ({error})", String::from_utf8_lossy(&object.key)));
            }
        }
    }
    match count {
        0 => Ok(()),
        _ => refuse(format!("the backup's keys cannot decrypt {count} of its objects, such as {}", named.join(", "))),
    }
}

/// Makes a trial restore prove what `keelstone restore` needs.
pub struct Trial {
    env: Env,
    /// One of them must open the record.
    seals: Vec<Seal>,
}

impl Trial {
    pub fn new(env: &Env, seals: Vec<Seal>) -> Self {
        Self { env: env.clone(), seals }
    }

    async fn run(&self, contents: &Contents, keys: &Pki) -> Result<(), Error> {
        if !keys.has(RECORD) {
            return match contents.get(STORE_KEY.as_bytes()).await.map_err(Error::of)? {
                Some(_) => {
                    refuse("the backup lacks the cluster's record, without which `keelstone restore` cannot use it")
                }
                None => Ok(()),
            };
        }
        let Some((seal, copy)) = self.seals.iter().find_map(|seal| Some((seal, seal.read(keys).ok()?))) else {
            return refuse("the cluster's record in the backup is damaged, or the recovery key is another cluster's");
        };
        let record = record_for(contents, seal, copy, None).await?;
        check_readable(&self.env, contents, &record.encryption).await
    }
}

#[async_trait]
impl TrialCheck for Trial {
    async fn check(&self, contents: &Contents, keys_dir: &Path) -> Result<(), String> {
        self.run(contents, &Pki::at(&self.env, keys_dir)).await.map_err(|error| error.to_string())
    }
}
