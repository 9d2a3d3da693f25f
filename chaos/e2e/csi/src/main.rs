//! The driver as a process of its own, beside the unchanged controllers and registrars of other drivers.

use std::path::PathBuf;

use clap::Parser;
use keelstone_chaos_csi::{Driver, Options};

/// A storage driver whose volumes are folders that all nodes reach.
#[derive(Parser)]
#[command(name = "keelstone-csi-driver", version)]
struct Arguments {
    /// The socket at which it serves.
    #[arg(long, default_value = "/csi/csi.sock")]
    socket: PathBuf,
    #[arg(long, default_value = "folders.keelstone.io")]
    name: String,
    /// The node that it serves.
    #[arg(long)]
    node: String,
    /// Where its volumes are.
    #[arg(long)]
    folder: PathBuf,
    #[arg(long, default_value_t = 1 << 40)]
    capacity_bytes: i64,
    /// Volumes that the node takes; 0: any number.
    #[arg(long, default_value_t = 0)]
    volumes_max: i64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::io::Result<()> {
    let Arguments { socket, name, node, folder, capacity_bytes, volumes_max } = Arguments::parse();
    let driver = Driver::new(Options { name, node, folder, capacity_bytes, volumes_max, mounts: true });
    driver.serve(&socket).await
}
