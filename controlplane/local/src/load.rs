//! `keelstone load`. An image becomes an archive in the cluster's directory `images`, so it also survives a restart.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, BufRead, BufReader},
    path::Path,
    process::Command,
};

use clap::Args;
use flate2::bufread::MultiGzDecoder;
use keelstone_agent::containerd;

use super::{
    cluster::{containerd_name, containerd_of},
    commands::{ClusterArguments, existing},
    rootless,
};
use crate::Error;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const EXPORTERS: [&str; 2] = ["docker", "podman"];

#[derive(Args)]
pub struct LoadArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Each is an image archive (.tar or .tar.gz), or the name of an image that Docker or Podman has on this machine.
    #[arg(value_name = "IMAGE", required = true)]
    images: Vec<String>,
}

/// # Errors
/// If no worker runs containerd, or an image cannot be found or imported.
pub fn load(arguments: &LoadArguments) -> Result<(), Error> {
    let (dir, spec, processes) = existing(&arguments.cluster.dir)?;
    if spec.runtime != "cri" {
        return Err(Error::Usage(format!("this cluster's runtime {} uses no images", spec.runtime)));
    }
    let is_running = |name: &str| processes.running(&containerd_name(name)).is_some();
    let workers: Vec<_> = spec.workers.iter().filter(|worker| is_running(&worker.name)).collect();
    if workers.is_empty() {
        return Err(Error::Usage("no worker is running; run `keelstone up` first".into()));
    }
    let part = |image: &str| {
        let name = image.trim_end_matches(".tar").replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_");
        // Two names may differ only in their punctuation.
        dir.join(format!("images/loaded-{name}-{}.part", containerd::tag(Path::new(image))))
    };
    let import = |image: &str| {
        let archive = part(image).with_extension("tar");
        fs::rename(part(image), &archive)?;
        workers.iter().try_for_each(|worker| {
            println!("loading {image} into {}", worker.name);
            // A broken archive would fail every later `up`.
            containerd_of(&dir, &spec, worker).ready().inspect_err(|_| drop(fs::remove_file(&archive)))
        })
    };
    let images: BTreeSet<&str> = arguments.images.iter().map(String::as_str).collect();
    let each = |step: &dyn Fn(&str) -> io::Result<()>| {
        let failed = |image, error| Error::Failed(format!("cannot load {image}: {error}"));
        images.iter().try_for_each(|image| step(image).map_err(|error| failed(image, error)))
    };
    // Podman would not find the user's images from within the cluster's user namespace.
    let loaded = each(&|image| export(image, &part(image)))
        .and_then(|()| rootless::join(&dir, &spec, &processes))
        .and_then(|()| each(&import));
    images.iter().for_each(|image| drop(fs::remove_file(part(image))));
    loaded?;
    println!("Pods with the tag `latest` or without a tag need `imagePullPolicy: IfNotPresent` to use a loaded image.");
    Ok(())
}

/// Writes an image as an uncompressed archive.
fn export(image: &str, to: &Path) -> io::Result<()> {
    if Path::new(image).is_file() {
        let (mut from, mut to) = (BufReader::new(File::open(image)?), File::create(to)?);
        return match from.fill_buf()?.starts_with(&GZIP_MAGIC) {
            true => io::copy(&mut MultiGzDecoder::new(from), &mut to).map(drop),
            false => io::copy(&mut from, &mut to).map(drop),
        };
    }
    let mut reasons = vec!["there is no such file".to_owned()];
    for program in EXPORTERS {
        match Command::new(program).args(["save", "--", image]).stdout(File::create(to)?).output() {
            Ok(output) if output.status.success() => return Ok(()),
            Ok(output) => reasons.push(format!("{program}: {}", String::from_utf8_lossy(&output.stderr).trim())),
            Err(_) => reasons.push(format!("{program} is not installed")),
        }
    }
    Err(io::Error::other(reasons.join("; ")))
}
