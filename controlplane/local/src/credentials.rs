//! The certificates and kubeconfigs of a cluster's parts.

use std::path::{Path, PathBuf};

use keelstone_lifecycle::{
    kubeconfig::Kubeconfig,
    pki::subjects::{self, ingress_file, services_file},
};

use crate::{Error, cluster::Cluster};

impl Cluster {
    pub fn make_certificates(&self) -> Result<(), Error> {
        let masters: Vec<_> = self.spec.masters.iter().map(|master| (master.name.as_str(), master.address)).collect();
        let workers: Vec<_> = self.spec.workers.iter().map(|worker| (worker.name.as_str(), worker.address)).collect();
        let all = subjects::all(&[self.spec.host.to_string()], &masters, &workers);
        Ok(all.iter().try_for_each(|subject| self.pki.ensure(subject))?)
    }

    pub fn kubeconfig_path(&self) -> PathBuf {
        self.dir.join("kubeconfig")
    }

    pub fn write_kubeconfigs(&self) -> Result<(), Error> {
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

    fn write_kubeconfig(&self, path: &Path, ca: &str, user: &str, contexts: &[(String, String)]) -> Result<(), Error> {
        let (certificate, key) = (self.pki.read(&format!("{user}.crt"))?, self.pki.read(&format!("{user}.key"))?);
        let text = Kubeconfig { ca, user, certificate: &certificate, key: &key, contexts }.to_yaml();
        std::fs::write(path, text)?;
        use std::os::unix::fs::PermissionsExt;
        Ok(std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?)
    }
}
