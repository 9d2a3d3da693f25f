//! The flags of the agent that confine pods, and those for their images.

use std::path::PathBuf;

use clap::{ArgAction, Args};
use keelstone_agent::{
    NodeOptions,
    images::{CredentialProviders, Mirror},
};
use keelstone_env::Env;

use super::heading;
use crate::failure::Failure;

/// The kernel refuses a higher limit.
const PIDS_MAX: i64 = 1 << 22;

#[derive(Args)]
pub struct PodArguments {
    /// The maximum number of processes and threads in each new pod, for `cri`; -1 or 0: no limit.
    #[arg(long, default_value_t = -1, allow_negative_numbers = true, help_heading = heading::SECURITY)]
    #[arg(value_parser = clap::value_parser!(i64).range(-1..=PIDS_MAX))]
    pod_max_pids: i64,
    /// Gives the runtime's default seccomp profile to containers that name none, for `cri`.
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, require_equals = true, help_heading = heading::SECURITY)]
    #[arg(default_value_t = false, default_missing_value = "true")]
    seccomp_default: bool,
    /// Servers that are asked for a registry's images, in order, before the registry itself (docs/guides/images.md):
    /// `docker.io=https://mirror.example,...`
    #[arg(long, value_delimiter = ',', value_name = "REGISTRY=URL", help_heading = heading::IMAGES)]
    registry_mirrors: Vec<Mirror>,
    /// A CredentialProviderConfig file, or a directory of them, as for the kubelet (docs/guides/images.md).
    #[arg(long, value_name = "PATH", requires = "image_credential_provider_bin_dir", help_heading = heading::IMAGES)]
    image_credential_provider_config: Option<PathBuf>,
    /// The directory with the programs of the credential providers.
    #[arg(long, value_name = "DIR", requires = "image_credential_provider_config", help_heading = heading::IMAGES)]
    image_credential_provider_bin_dir: Option<PathBuf>,
    /// Only for demonstrations: starts from a cached list of pods, and so may run a pod that has moved to another node
    /// (docs/guides/consistency.md).
    #[arg(long, help_heading = heading::PODS)]
    unsafe_cached_pod_list: bool,
}

impl PodArguments {
    pub fn pids_max(&self) -> Option<u32> {
        u32::try_from(self.pod_max_pids).ok().filter(|limit| *limit > 0)
    }

    pub fn apply(&self, options: &mut NodeOptions) -> Result<(), Failure> {
        options.seccomp_default = self.seccomp_default;
        options.unsafe_cached_pod_list = self.unsafe_cached_pod_list;
        options.registry_mirrors.clone_from(&self.registry_mirrors);
        if let (Some(file), Some(dir)) =
            (&self.image_credential_provider_config, &self.image_credential_provider_bin_dir)
        {
            let unusable = |why| Failure::Usage(format!("--image-credential-provider-config: {why}"));
            options.credential_providers = CredentialProviders::read(&Env::os(), file, dir).map_err(unusable)?;
        }
        Ok(())
    }
}
