//! `keelstone load`. An image becomes an archive in the cluster's directory `images`, so it also survives a restart.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader},
    path::Path,
    process::Command,
};

use clap::Args;
use flate2::bufread::MultiGzDecoder;

use super::{
    cluster::{containerd_name, containerd_of},
    commands::{existing, ClusterArguments},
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
    for image in &arguments.images {
        let name = image.trim_end_matches(".tar").replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_");
        let [part, archive] = ["part", "tar"].map(|kind| dir.join(format!("images/loaded-{name}.{kind}")));
        let loaded = export(image, &part).and_then(|()| fs::rename(&part, &archive)).and_then(|()| {
            workers.iter().try_for_each(|worker| {
                println!("loading {image} into {}", worker.name);
                // A broken archive would fail every later `up`.
                containerd_of(&dir, &spec, worker).ready().inspect_err(|_| drop(fs::remove_file(&archive)))
            })
        });
        drop(fs::remove_file(&part));
        loaded.map_err(|error| Error::Failed(format!("cannot load {image}: {error}")))?;
    }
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
