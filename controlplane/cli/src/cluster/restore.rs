use std::path::PathBuf;

use clap::Args;
use keelstone_lifecycle::{
    layout::{ADMIN_KUBECONFIG, CONFIG_DIR},
    operations::{self, RestoreRequest, Source},
    record::store::Seal,
};

use super::{MachineFlags, token::print_join_lines};
use crate::{
    commands::{
        backup::{self, S3Arguments},
        read,
        store_tools::restore::Moment,
    },
    config,
    failure::Failure,
    host, preflight,
};

#[derive(Args)]
pub struct RestoreArguments {
    /// A copy of a master's backup directory, or s3://bucket/prefix.
    from: String,
    /// The cluster's recovery key.
    #[arg(long, value_name = "FILE")]
    key_file: PathBuf,
    /// The key that the masters used as --backup-key-file [default: the one in this machine's configuration file, or
    /// --key-file].
    #[arg(long, value_name = "FILE")]
    backup_key_file: Option<PathBuf>,
    /// An EncryptionConfiguration with keys that are missing from the backup.
    #[arg(long, value_name = "FILE")]
    encryption_provider_config: Option<PathBuf>,
    /// Restores even if some objects cannot be decrypted.
    #[arg(long)]
    allow_unreadable: bool,
    #[command(flatten)]
    moment: Moment,
    #[command(flatten)]
    s3: S3Arguments,
    #[command(flatten)]
    machine: MachineFlags,
}

pub async fn run(arguments: RestoreArguments) -> Result<(), Failure> {
    let _lock = host::lock()?;
    let request = request(&arguments).await?;
    let (machine, wanted) = arguments.machine.parts()?;
    let keys = operations::restore(&machine, &wanted, &request).await?;
    println!("\n{} runs: kubectl --kubeconfig {CONFIG_DIR}/{ADMIN_KUBECONFIG} get nodes", keys.machine.name);
    println!(
        "It is the only master. Keep the old masters stopped until they rejoin; joining moves their old data aside."
    );
    print_join_lines(&keys).await
}

async fn request(arguments: &RestoreArguments) -> Result<RestoreRequest, Failure> {
    let (from, target) = (&arguments.from, arguments.moment.target()?);
    let seal = Seal::new(read(&arguments.key_file)?)?;
    let source = match backup::is_url(from) {
        true => {
            let configured = config::section(config::DEFAULT_PATH.as_ref(), "server")?;
            let configured = configured.iter().find_map(|flag| Some(flag.strip_prefix("--backup-key-file=")?.into()));
            let key = Seal::new(read(
                &arguments.backup_key_file.clone().or(configured).unwrap_or(arguments.key_file.clone()),
            )?)?;
            Source::Bucket(arguments.s3.or_configured()?.remote_at(from, key.key().clone()).await?)
        }
        false => Source::Directory(from.into()),
    };
    let mut request = RestoreRequest::new(format!("{from} {}", arguments.moment).trim_end(), source, target, seal);
    request.more_keys = arguments.encryption_provider_config.as_deref().map(read).transpose()?;
    request.allow_unreadable = arguments.allow_unreadable;
    request.ignore_clock = arguments.machine.ignore.contains(&preflight::Check::Clock);
    Ok(request)
}
