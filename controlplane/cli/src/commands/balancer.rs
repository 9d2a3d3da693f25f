use std::path::PathBuf;

use clap::Args;
use keelstone_env::Env;

use crate::failure::Failure;

#[derive(Args)]
pub struct BalancerArguments {
    /// The listen address, as host:port.
    #[arg(long)]
    listen: String,
    /// The masters' API servers, as host:port,host:port,...
    #[arg(long, value_delimiter = ',', required = true)]
    masters: Vec<String>,
    /// The CA certificate that verifies the API servers.
    #[arg(long)]
    ca_file: PathBuf,
}

pub async fn run(arguments: BalancerArguments) -> Result<(), Failure> {
    let ca = super::read(&arguments.ca_file)?;
    Ok(keelstone_balancer::run(Env::os(), &arguments.listen, arguments.masters, ca).await?)
}
