//! Compiles the contracts' `.proto` texts without protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = ["csi.proto", "registration.proto", "device.proto", "dra.proto", "dra_health.proto"];
    let files = protox::compile(files, ["proto"])?;
    let mut config = tonic_prost_build::Config::new();
    config.btree_map(["."]);
    tonic_prost_build::configure().build_client(true).build_server(true).compile_fds_with_config(files, config)?;
    Ok(())
}
