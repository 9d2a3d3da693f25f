//! The certificates and kubeconfigs of a cluster's parts.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
};

use keelstone_access::authz::removed::{INGRESS_USER_PREFIX, WORKER_GROUP_PREFIX};

use super::cluster::Cluster;
use crate::{
    kubeconfig::Kubeconfig,
    pki::{Authority, Pki, Subject},
    Failure,
};

/// The files of a worker's certificate for Services, DNS and network policies. No machine's name has a dot.
pub fn services_file(worker: &str) -> String {
    format!("{worker}.services")
}

/// The files of the certificate of a worker's ingress proxy.
pub fn ingress_file(worker: &str) -> String {
    format!("{worker}.ingress")
}

impl Cluster {
    pub fn make_certificates(&self) -> Result<(), Failure> {
        let masters: Vec<_> = self.spec.masters.iter().map(|master| (master.name.as_str(), master.address)).collect();
        let workers: Vec<_> = self.spec.workers.iter().map(|worker| (worker.name.as_str(), worker.address)).collect();
        Self::certificates(&self.pki, &[self.spec.host.to_string()], &masters, &workers)
    }

    /// Makes the certificates of a cluster's parts that are not there yet. `hosts`: how else clients reach the masters.
    pub fn certificates(
        pki: &Pki,
        hosts: &[String],
        masters: &[(&str, IpAddr)],
        workers: &[(&str, IpAddr)],
    ) -> Result<(), Failure> {
        let mut names = [hosts, &["localhost".to_owned(), "10.96.0.1".to_owned()]].concat();
        for suffix in ["", ".default", ".default.svc", ".default.svc.cluster.local"] {
            names.push(format!("kubernetes{suffix}"));
        }
        for (master, address) in masters {
            let mut names = names.clone();
            names.extend([(*master).to_owned(), address.to_string()]);
            let store = format!("{master}-store");
            for (authority, file) in [(Authority::Api, *master), (Authority::Store, &store)] {
                let organizations = &["keelstone:masters"];
                let common_name = master;
                pki.ensure(&Subject { authority, file, common_name, organizations, alt_names: &names })?;
            }
        }
        for (worker, address) in workers {
            let user = format!("system:node:{worker}");
            let names = [address.to_string(), (*worker).to_owned()];
            let subject = Subject {
                authority: Authority::Api,
                file: worker,
                common_name: &user,
                organizations: &["system:nodes"],
                alt_names: &names,
            };
            pki.ensure(&subject)?;
            for (file, common_name, group) in [
                (services_file(worker), "system:kube-proxy".to_owned(), format!("{WORKER_GROUP_PREFIX}{worker}")),
                (ingress_file(worker), format!("{INGRESS_USER_PREFIX}{worker}"), "keelstone:ingress".to_owned()),
            ] {
                let (file, common_name, organizations) = (&*file, &*common_name, &[&*group]);
                pki.ensure(&Subject { authority: Authority::Api, file, common_name, organizations, alt_names: &[] })?;
            }
        }
        for (authority, file, common_name, organizations) in [
            (Authority::Api, "admin", "kubernetes-admin", &["keelstone:cluster-admins"][..]),
            // For emergencies: no binding takes its rights back, and no flow control holds it up.
            (Authority::Api, "super-admin", "kubernetes-super-admin", &["system:masters"][..]),
            (Authority::Api, "kubelet-client", "kube-apiserver-kubelet-client", &[][..]),
            (Authority::FrontProxy, "front-proxy-client", "front-proxy-client", &[][..]),
            (Authority::Api, "scheduler", "system:kube-scheduler", &[][..]),
            (Authority::Api, "controller-manager", "system:kube-controller-manager", &[][..]),
            // For etcdctl against the store.
            (Authority::Store, "store-client", "store-client", &[][..]),
        ] {
            pki.ensure(&Subject { authority, file, common_name, organizations, alt_names: &[] })?;
        }
        Ok(())
    }

    pub fn kubeconfig_path(&self) -> PathBuf {
        self.dir.join("kubeconfig")
    }

    pub fn write_kubeconfigs(&self) -> Result<(), Failure> {
        let ca = self.pki.read("ca.crt")?;
        let by_master = || self.spec.masters.iter().zip(self.spec.api_addresses());
        let mut contexts = vec![("keelstone".to_owned(), self.spec.balancer_address())];
        contexts.extend(by_master().map(|(m, address)| (m.name.clone(), address)));
        self.write_kubeconfig(&self.kubeconfig_path(), &ca, "admin", &contexts)?;
        self.write_kubeconfig(&self.pki.path("super-admin.kubeconfig"), &ca, "super-admin", &contexts)?;
        let contexts: Vec<_> = by_master().map(|(m, address)| (m.name.clone(), address)).collect();
        let users =
            self.spec.workers.iter().flat_map(|w| [w.name.clone(), services_file(&w.name), ingress_file(&w.name)]);
        for user in users {
            self.write_kubeconfig(&self.pki.path(&format!("{user}.kubeconfig")), &ca, &user, &contexts)?;
        }
        Ok(())
    }

    fn write_kubeconfig(
        &self,
        path: &Path,
        ca: &str,
        user: &str,
        contexts: &[(String, String)],
    ) -> Result<(), Failure> {
        let (certificate, key) = (self.pki.read(&format!("{user}.crt"))?, self.pki.read(&format!("{user}.key"))?);
        let text = Kubeconfig { ca, user, certificate: &certificate, key: &key, contexts }.to_yaml();
        std::fs::write(path, text)?;
        use std::os::unix::fs::PermissionsExt;
        Ok(std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?)
    }
}
