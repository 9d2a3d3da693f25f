//! Certificates and the key of the Secrets are replaced.

use std::time::Duration;

use keelstone_apiserver::Encryption;
use keelstone_checkers::{
    Violation,
    truthful::{Health, Trouble},
};
use keelstone_client::{ClientError, DynamicObject};
use keelstone_env::{ClientTls, Random};
use keelstone_lifecycle::{
    Error, Role, encryption, layout::ENCRYPTION, master::MasterKeys, operations, pki::Pki, plan::API_PORT,
};
use keelstone_machinery::gvk::GroupVersionResource;
use serde_json::json;

use super::troubles::STATUS_LAG_MAX;
use crate::{
    constants::LIVENESS_TIME_MAX,
    lifecycle::{
        COMMANDS,
        machine::Machine,
        now,
        operator::{Checked, Operator},
        shell::Shell,
        stolen::Stolen,
    },
};

const ROTATION_STEP_TIME_MAX: Duration = Duration::from_secs(60);
const READY_TIME_MAX: Duration = Duration::from_secs(2);

fn failed(why: impl ToString) -> Violation {
    Violation::new(COMMANDS, why.to_string())
}

impl Operator {
    pub(super) async fn rotate_certificates(&mut self) -> Checked {
        let role = self.pick(&[Role::Master, Role::Worker]);
        let line = Stolen::line(&self.join_line(role).await?, role);
        let disks = [Role::Master, Role::Worker].map(|role| Stolen::disk(&self.pick(&self.fleet.with(role)), role));
        self.begin_faults().await;
        self.rotate(self.random.chance(10)).await?;
        self.memory.stolen.extend(disks.into_iter().chain([line]));
        Ok(())
    }

    pub(super) async fn rotate(&self, revoke_tokens: bool) -> Checked {
        let rotate = async move |shell: &Shell| operations::rotate(shell, revoke_tokens, ROTATION_STEP_TIME_MAX).await;
        self.insist(&self.pick(&self.fleet.with(Role::Master)), "certs rotate", rotate).await
    }

    pub(super) async fn change_names(&mut self) -> Checked {
        self.begin_faults().await;
        let (masters, name) = (self.fleet.with(Role::Master), format!("api-{}.example", self.memory.next()));
        let added = [name.clone()];
        let add = async move |shell: &Shell| {
            operations::change_names(&MasterKeys::installed(shell.env())?, &added, &[]).await
        };
        self.insist(&self.pick(&masters), "certs names", add).await?;
        for master in &masters {
            let connect = async || {
                let (env, tls) = (self.site.env(), self.fleet.admin().map_err(failed)?);
                let handshake = async {
                    let io = env.net().connect(&master.address().to_string(), API_PORT).await?;
                    env.tls().client(&tls)?.connect(io, &name).await.map(drop)
                };
                tokio::time::timeout(READY_TIME_MAX, handshake).await.map_err(failed)?.map_err(failed)
            };
            self.eventually(LIVENESS_TIME_MAX, connect).await?;
        }
        Ok(())
    }

    /// The three steps of docs/guides/encryption.md. Sometimes one master is off meanwhile, and then starts with its old file.
    pub(super) async fn rotate_key(&mut self) -> Checked {
        let masters = self.fleet.with(Role::Master);
        let old = masters[0].pki(Role::Master).read(ENCRYPTION).map_err(failed)?;
        let (mut key, number) = ([0; 32], self.memory.next());
        self.random.fill(&mut key);
        let new = encryption::with_key(&key).replace("name: key1", &format!("name: new{number}"));
        let absent = (masters.len() > 2 && self.random.chance(40)).then(|| self.pick(&masters));
        if let Some(absent) = &absent {
            self.fleet.set(absent, None);
            absent.switch_off().await;
        }
        self.begin_faults().await;
        self.restart_masters_with(&Encryption::merge(&old, &new).map_err(failed)?).await?;
        self.restart_masters_with(&Encryption::merge(&new, &old).map_err(failed)?).await?;
        self.migrate(&format!("secrets-{number}")).await?;
        self.restart_masters_with(&new).await?;
        let Some(absent) = absent else { return Ok(()) };
        // The user stays away from it: the others could not read the Secrets that it would write.
        self.end_faults().await;
        self.silence_user().await;
        absent.switch_on().await;
        self.fleet.set(&absent, Some(Role::Master));
        let what = format!("{} has an outdated key", absent.name());
        let trouble =
            Trouble { what, from: now(), until: now(), lag_max: STATUS_LAG_MAX, health_at_best: Health::Degraded };
        self.expect_trouble(&masters, trouble, || true).await?;
        if self.random.chance(50) {
            // Its successor gets the file from the cluster's record.
            absent.replace().await;
            self.remove(absent.name()).await?;
            return self.join(&absent, Role::Master).await;
        }
        self.memory.encryption = Some(new);
        self.follow_advice().await?;
        self.memory.encryption = None;
        Ok(())
    }

    async fn restart_masters_with(&self, file: &str) -> Checked {
        for master in self.fleet.with(Role::Master) {
            let file = file.to_owned();
            let edit = async move |shell: &Shell| -> Result<(), Error> {
                Pki::at(shell.env(), &Role::Master.pki_dir()).write(ENCRYPTION, &file)?;
                shell.machine.restart();
                Ok(())
            };
            self.insist(&master, "edit encryption.yaml, and restart", edit).await?;
            self.eventually(LIVENESS_TIME_MAX, async || self.look_if_ready(&master).await).await?;
        }
        Ok(())
    }

    async fn look_if_ready(&self, master: &Machine) -> Checked {
        let (env, tls) = (self.site.env(), self.fleet.admin().map_err(failed)?);
        let tls = env.tls().client(&ClientTls { alpn: Vec::new(), ..tls }).map_err(failed)?;
        match keelstone_probe::get(&env, &*tls, &master.at(API_PORT), "/readyz", READY_TIME_MAX).await {
            Ok((200, _)) => Ok(()),
            other => Err(failed(format!("{} is not ready: {other:?}", master.name()))),
        }
    }

    async fn migrate(&self, name: &str) -> Checked {
        let resource = GroupVersionResource::new("storagemigration.k8s.io", "v1", "storageversionmigrations");
        let migration = DynamicObject(json!({
            "apiVersion": "storagemigration.k8s.io/v1", "kind": "StorageVersionMigration",
            "metadata": {"name": name}, "spec": {"resource": {"group": "", "resource": "secrets"}},
        }));
        let look = async || {
            let found = self.ask(async |client| -> Result<_, ClientError> {
                match client.dynamic(&resource).get_opt(name).await? {
                    Some(found) => Ok(found),
                    None => client.dynamic(&resource).create(&migration).await,
                }
            });
            let conditions = found.await?.0["status"]["conditions"].clone();
            match conditions
                .as_array()
                .into_iter()
                .flatten()
                .any(|one| one["type"] == "Succeeded" && one["status"] == "True")
            {
                true => Ok(()),
                false => Err(failed(format!("the migration has not succeeded: {conditions}"))),
            }
        };
        self.eventually(LIVENESS_TIME_MAX, look).await
    }
}
