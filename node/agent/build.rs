//! Compiles the contracts' `.proto` texts without protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    for (file, is_served) in [("cri.proto", false), ("pod_resources.proto", true)] {
        let files = protox::compile([file], ["proto"])?;
        let mut config = tonic_prost_build::Config::new();
        config.btree_map(["."]);
        tonic_prost_build::configure().build_server(is_served).compile_fds_with_config(files, config)?;
    }
    Ok(())
}
