//! Commands against a master that is slow to accept connections, as on a small or busy machine.

use std::{fs, time::Duration};

use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    time::sleep,
};

use crate::{
    common::ok,
    masters::{CONFIG_MAPS, Cluster},
    status::status,
};

/// Longer than the masters' own clients wait before they try another master.
const HANDSHAKE_DELAY: Duration = Duration::from_millis(keelstone_client::constants::CONNECT_MS_MAX + 300);

async fn relay_slowly(listener: TcpListener, port: u16) {
    while let Ok((mut client, _)) = listener.accept().await {
        tokio::spawn(async move {
            sleep(HANDSHAKE_DELAY).await;
            copy_bidirectional(&mut client, &mut TcpStream::connect(("127.0.0.1", port)).await?).await
        });
    }
}

/// Writes a kubeconfig whose servers are all that relay.
fn slow_kubeconfig(cluster: &Cluster, runtime: &Runtime) -> String {
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let server = format!("    server: https://{}", listener.local_addr().unwrap());
    runtime.spawn(relay_slowly(listener, cluster.port(0, "api_port")));
    let original = fs::read_to_string(cluster.path("kubeconfig")).unwrap();
    let lines: Vec<_> = original.lines().map(|line| if line.contains(" server: ") { &server } else { line }).collect();
    assert!(lines.contains(&server.as_str()));
    fs::write(cluster.path("slow"), lines.join("\n")).unwrap();
    cluster.path("slow").display().to_string()
}

#[test]
fn undo_and_status_wait_for_a_slow_handshake() {
    let (cluster, runtime, path) = (Cluster::of_one(), Runtime::new().unwrap(), format!("{CONFIG_MAPS}/lost"));
    let (revision, kubeconfig) = (cluster.create_and_delete("lost"), slow_kubeconfig(&cluster, &runtime));
    ok(&["undo", "configmap/lost", "--to", &revision, "--yes", "--kubeconfig", &kubeconfig]);
    assert_eq!(cluster.get(0, &path).unwrap()["metadata"]["name"], "lost");
    let (_, status) = status(&kubeconfig);
    assert_eq!(status["storeLeader"], "m1", "{status}");
}
