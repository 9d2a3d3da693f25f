//! Kubernetes' programs on a master, connected as kubeadm connects them: each API server uses its own host's etcd, and the
//! scheduler and the controllers their own host's API server. Every period and time-out is the program's default.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use keelstone_chaos_bed::{Host, Launch};
use keelstone_chaos_store::{
    constants::{CLIENT_PORT, PEER_PORT},
    target,
};
use keelstone_e2e::kube_apiserver::{certificate_flags, etcd_flags, server_flags};
use serde_json::json;

use super::lease::LEASES;
use crate::failure::Outcome;

/// Where Kubernetes' programs are.
#[derive(Clone)]
pub struct Kubernetes {
    /// The folder with kube-apiserver, kube-scheduler and kube-controller-manager.
    pub programs: PathBuf,
    pub etcd: PathBuf,
    /// A URL that kube-controller-manager calls instead of its API server.
    pub controllers_proxy: Option<String>,
    /// More flags for kube-scheduler and kube-controller-manager.
    pub candidate_flags: &'static [&'static str],
}

/// A program's absolute path.
pub fn program(path: &Path) -> Outcome<PathBuf> {
    target::program(Some(path), || None, "the make target builds it")
}

/// Whether a command is that of a candidate for a Lease; the programs have the names of their Leases.
pub fn is_candidate(command: &Launch) -> bool {
    LEASES.iter().any(|lease| command.program.ends_with(lease))
}

/// The command of kube-scheduler or kube-controller-manager, as an administrator at the URL `server`.
pub fn candidate(program: PathBuf, server: &str, pki: &Path) -> Outcome<Launch> {
    let user = json!({"client-certificate": pki.join("admin.crt"), "client-key": pki.join("admin.key")});
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "admin",
        "clusters": [{"name": "bed", "cluster": {"server": server, "certificate-authority": pki.join("ca.crt")}}],
        "users": [{"name": "admin", "user": user}],
        "contexts": [{"name": "admin", "context": {"cluster": "bed", "user": "admin"}}],
    });
    let path = pki.join(format!("{}.kubeconfig", server.replace([':', '/'], "-")));
    if !path.exists() {
        std::fs::write(&path, kubeconfig.to_string())?;
    }
    Ok(Launch { program, arguments: vec!["--secure-port=0".into(), format!("--kubeconfig={}", path.display())] })
}

impl Kubernetes {
    pub fn new(programs: &Path, etcd: &Path) -> Outcome<Self> {
        LEASES.iter().chain(&["kube-apiserver"]).try_for_each(|name| program(&programs.join(name)).map(drop))?;
        Ok(Self {
            programs: programs.canonicalize()?,
            etcd: program(etcd)?,
            controllers_proxy: None,
            candidate_flags: &[],
        })
    }

    /// The commands of etcd and kube-apiserver on `host`, with TLS wherever our masters have it.
    pub fn servers(&self, host: &Host, masters: &[Arc<Host>], pki: &Path) -> [Launch; 2] {
        let url = |host: &Host, port: u16| format!("https://{}:{port}", host.address);
        let (name, client_url, peer_url) = (&host.name, url(host, CLIENT_PORT), url(host, PEER_PORT));
        let file = |flag: &str, file: &str| format!("--{flag}={}", pki.join(file).display());
        let peers: Vec<String> = masters.iter().map(|peer| format!("{}={}", peer.name, url(peer, PEER_PORT))).collect();
        let mut etcd = etcd_flags(name, &host.data, &client_url, &peer_url, &peers);
        for side in ["", "peer-"] {
            etcd.push(file(&format!("{side}cert-file"), &format!("{name}-store.crt")));
            etcd.push(file(&format!("{side}key-file"), &format!("{name}-store.key")));
            etcd.push(file(&format!("{side}trusted-ca-file"), "store-ca.crt"));
        }
        let mut apiserver = server_flags(&host.address.to_string(), &[client_url], pki);
        apiserver.extend(certificate_flags(pki, name));
        apiserver.extend([
            file("etcd-cafile", "store-ca.crt"),
            file("etcd-certfile", "store-client.crt"),
            file("etcd-keyfile", "store-client.key"),
        ]);
        [
            Launch { program: self.etcd.clone(), arguments: etcd },
            Launch { program: self.programs.join("kube-apiserver"), arguments: apiserver },
        ]
    }

    /// The commands of kube-scheduler and kube-controller-manager beside the API server at `address`.
    pub fn candidates(&self, address: &str, pki: &Path) -> Outcome<[Launch; 2]> {
        let ([scheduler, controllers], server) =
            (LEASES.map(|name| self.programs.join(name)), format!("https://{address}"));
        let controllers_server = self.controllers_proxy.as_ref().unwrap_or(&server);
        let mut both = [candidate(scheduler, &server, pki)?, candidate(controllers, controllers_server, pki)?];
        both.iter_mut().for_each(|one| one.arguments.extend(self.candidate_flags.iter().map(ToString::to_string)));
        Ok(both)
    }
}
