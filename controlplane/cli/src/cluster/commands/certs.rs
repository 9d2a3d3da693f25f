use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand};
use keelstone_env::Env;
use tokio::time::{sleep, Instant};

use crate::{
    cluster::{
        keys::Issued,
        master::{MasterKeys, ADMIN_KUBECONFIG},
        record::Record,
    },
    commands::duration,
    host::{self, Role, CONFIG_DIR},
    kubeconfig::Credentials,
    pki::{time_of, DAY_S},
    Failure,
};

/// Within this time after its certificates have changed, an agent gives all its pods new tokens.
const TOKEN_RENEWAL_TIME: Duration = Duration::from_secs(25);
const POLL_PERIOD: Duration = Duration::from_millis(200);
/// After so long a step says for whom it waits.
const PROGRESS_PERIOD: Duration = Duration::from_secs(10);

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct CertsArguments {
    /// Directories whose certificates and kubeconfigs are listed [default: those of this machine's installation].
    #[arg(long = "dir")]
    dirs: Vec<PathBuf>,
    #[command(subcommand)]
    command: Option<CertsCommand>,
}

#[derive(Subcommand)]
enum CertsCommand {
    /// Replaces the authorities, the token key and the certificates of all machines, without a restart.
    Rotate {
        /// Refuses the old key's tokens at once, not after 25 hours. A program fails to call the API until it reads its
        /// token again.
        #[arg(long)]
        revoke_tokens: bool,
        /// How long to wait for one step. The rotation goes on without this command.
        #[arg(long, default_value = "5m", value_parser = duration)]
        timeout: Duration,
    },
}

pub async fn run(arguments: CertsArguments) -> Result<(), Failure> {
    match arguments.command {
        Some(CertsCommand::Rotate { revoke_tokens, timeout }) => rotate(revoke_tokens, timeout).await,
        None if arguments.dirs.is_empty() => {
            host::require_root("it reads the folders of keys")?;
            list(&[Role::Master.pki_dir(), Role::Worker.pki_dir(), CONFIG_DIR.into()])
        }
        None => list(&arguments.dirs),
    }
}

fn list(dirs: &[PathBuf]) -> Result<(), Failure> {
    let now = Env::os().unix_time_s();
    let files = dirs.iter().flat_map(|dir| host::names_in(dir).into_iter().map(|name| dir.join(name)));
    let mut rows: Vec<[String; 5]> = files.flat_map(|file| rows(&file, now)).collect();
    if rows.is_empty() {
        return Err(Failure::Usage(format!("there is no certificate in {}", dirs[0].display())));
    }
    rows.insert(0, ["FILE", "SUBJECT", "ISSUER", "EXPIRES", "DAYS LEFT"].map(str::to_owned));
    println!("{}", keelstone_status::table(&rows).join("\n"));
    Ok(())
}

/// The certificate of a file; of a bundle, each authority.
fn rows(file: &Path, now: i64) -> Vec<[String; 5]> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let text = match file.extension().and_then(|ending| ending.to_str()) {
        Some("crt" | "pem") => text,
        Some("kubeconfig") if text.contains("client-certificate-data") => {
            Credentials::read(file).map(|credentials| credentials.certificate).unwrap_or_default()
        }
        _ => String::new(),
    };
    let mut all: Vec<_> = keelstone_pki::certificates(text.as_bytes()).into_iter().flatten().collect();
    if all.first().is_some_and(|first| !first.is_authority) {
        all.truncate(1);
    }
    let row = |certificate: keelstone_pki::Certificate| {
        let issuer = Issued::of(&certificate.to_pem()).map(|issued| issued.issuer).unwrap_or_default();
        let end = time_of(certificate.not_after_unix_s);
        let left_s = certificate.not_after_unix_s - now;
        let left = if left_s < 0 { "expired".to_owned() } else { (left_s / DAY_S).to_string() };
        [file.display().to_string(), certificate.common_name, issuer, end.date().to_string(), left]
    };
    all.into_iter().map(row).collect()
}

async fn rotate(revoke_tokens: bool, timeout: Duration) -> Result<(), Failure> {
    let now = Env::os().unix_time_s();
    let begin = |record: &mut Record| {
        record.check_no_kubelets("a kubelet cannot follow a rotation, and must join again after it")?;
        record.keys.begin_rotation(now)
    };
    change_keys(begin, timeout).await?;
    if revoke_tokens {
        eprintln!("pods get new tokens");
        sleep(TOKEN_RENEWAL_TIME).await;
        let revoke = |record: &mut Record| {
            record.keys.drop_old_token_keys(i64::MAX);
            Ok(())
        };
        change_keys(revoke, timeout).await?;
    }
    println!("All machines have new certificates, and the old authorities are refused.");
    println!("Copy {CONFIG_DIR}/{ADMIN_KUBECONFIG} again, and renew the certificates of your users.");
    Ok(())
}

/// Waits until all machines have taken every step that follows from the change.
async fn change_keys(
    change: impl FnMut(&mut Record) -> Result<(), crate::cluster::Error>,
    timeout: Duration,
) -> Result<(), Failure> {
    let keys = MasterKeys::installed()?;
    let mut record = keys.store()?.update(change).await?.record;
    let (mut step, mut since, mut next_progress) = (0, Instant::now(), Instant::now());
    while record.keys.rotation().is_some() || !record.lagging().is_empty() {
        if step != record.keys.step {
            eprintln!("all machines {}", record.keys.rotation().unwrap_or("drop the old keys"));
            (step, since, next_progress) = (record.keys.step, Instant::now(), Instant::now() + PROGRESS_PERIOD);
        }
        let lagging = record.lagging().join(", ");
        if since.elapsed() > timeout {
            return Err(Failure::Failed(format!(
                "the rotation waits for {lagging}; it goes on when they run, or when you `keelstone remove` them"
            )));
        }
        if Instant::now() > next_progress {
            eprintln!("waiting for {lagging}");
            next_progress += PROGRESS_PERIOD;
        }
        sleep(POLL_PERIOD).await;
        // The master's copy, because this command's certificate for the store ends with the old authority.
        let copy = keys.seal.read(keys.pki.dir())?;
        record = std::cmp::max_by_key(record, copy, |record| record.serial);
    }
    Ok(())
}
