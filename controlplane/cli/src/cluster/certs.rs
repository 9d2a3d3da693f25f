use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand};
use keelstone_env::Env;
use keelstone_lifecycle::{
    Role,
    layout::{ADMIN_KUBECONFIG, CONFIG_DIR},
    operations,
    pki::{DAY_S, time_of},
    record::Issued,
};

use super::{Systemd, master_keys};
use crate::{
    commands::{credentials, duration},
    failure::Failure,
    host,
};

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
    /// Rotates the CAs, the token signing key, and the certificates and secrets of all machines, without a restart.
    Rotate {
        /// Rejects tokens signed with the old key immediately, instead of after 25 hours. A client's API requests fail
        /// until it reloads its token.
        #[arg(long)]
        revoke_tokens: bool,
        /// The timeout for each step. The rotation continues even if this command exits.
        #[arg(long, default_value = "5m", value_parser = duration)]
        timeout: Duration,
    },
    /// Lists the names and addresses in the API server certificate, or changes them on all masters without a restart.
    Names {
        /// DNS names or IP addresses to add.
        #[arg(long, value_delimiter = ',', value_name = "NAMES")]
        add: Vec<String>,
        /// Previously added DNS names or IP addresses to remove.
        #[arg(long, value_delimiter = ',', value_name = "NAMES")]
        remove: Vec<String>,
    },
}

pub async fn run(arguments: CertsArguments) -> Result<(), Failure> {
    match arguments.command {
        Some(CertsCommand::Rotate { revoke_tokens, timeout }) => rotate(revoke_tokens, timeout).await,
        Some(CertsCommand::Names { add, remove }) => {
            println!("{}", operations::change_names(&master_keys()?, &add, &remove).await?.join("\n"));
            Ok(())
        }
        None if arguments.dirs.is_empty() => {
            host::require_root("it reads the key directories")?;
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

/// The certificate of a file; of a bundle, each CA.
fn rows(file: &Path, now: i64) -> Vec<[String; 5]> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let text = match file.extension().and_then(|ending| ending.to_str()) {
        Some("crt" | "pem") => text,
        Some("kubeconfig") if text.contains("client-certificate-data") => {
            credentials(file).map(|credentials| credentials.certificate).unwrap_or_default()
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
    master_keys()?;
    operations::rotate(&Systemd::default(), revoke_tokens, timeout).await?;
    println!("All machines have new certificates. The old CAs and all earlier join tokens are no longer accepted.");
    println!("Copy {CONFIG_DIR}/{ADMIN_KUBECONFIG} again, and renew the certificates of your users.");
    Ok(())
}
