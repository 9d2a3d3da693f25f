//! Copies of machines' disks and of join lines, which must be of no use after a removal or a rotation.

use std::time::Duration;

use futures::future::join_all;
use keelstone_checkers::{
    Violation,
    credentials::{self, Answer, Attempt},
};
use keelstone_env::{ClientTls, Env};
use keelstone_lifecycle::{
    Role,
    operations::{self, JoinRequest, Wanted},
    plan::{API_PORT, STORE_CLIENT_PORT},
};

use super::{
    COMMANDS, SPARE,
    machine::{Image, Machine},
    operator::{Checked, Operator},
    shell::Shell,
    worker::AGENT_PORT,
};

/// How long a machine that was cut off may take to learn of a revocation.
const REVOCATION_TIME_MAX: Duration = Duration::from_secs(30);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

pub struct Stolen {
    what: String,
    role: Role,
    disk: Option<(Image, std::net::IpAddr)>,
    token: String,
}

impl Stolen {
    pub fn disk(machine: &Machine, role: Role) -> Self {
        let (what, disk) = (format!("a copy of {}", machine.name()), Some((machine.image(), machine.address())));
        Self { what, role, disk, token: "none".to_owned() }
    }

    pub fn line(line: &JoinRequest, role: Role) -> Self {
        Self { what: format!("an old token for {role}s"), role, disk: None, token: word_after(line, "--token") }
    }
}

fn word_after(line: &JoinRequest, word: &str) -> String {
    line.to_string().split(' ').skip_while(|other| *other != word).nth(1).unwrap_or_default().to_owned()
}

impl Operator {
    /// Puts each stolen thing on the spare machine, and tries its certificates at every port of the cluster: as they are,
    /// and after a `keelstone join` with the cluster's public hash, which might fetch new ones.
    pub async fn try_stolen(&mut self) -> Checked {
        let spare = self.fleet.machines[SPARE].clone();
        for stolen in std::mem::take(&mut self.memory.stolen) {
            if let Some((image, _)) = &stolen.disk {
                spare.put_image(image).await;
                spare.disable();
                spare.switch_on().await;
                self.try_certificates(&spare, &stolen).await?;
            }
            let line = self.join_line(Role::Worker).await?;
            let request = JoinRequest::new(
                &word_after(&line, "join"),
                stolen.role,
                &stolen.token,
                &word_after(&line, "--ca-hash"),
            );
            let wanted = Wanted::new(None, stolen.disk.as_ref().map(|(_, address)| *address));
            let join = async move |shell: &Shell| operations::join(shell, &wanted, &request).await;
            self.attempt(&spare, "join with what was stolen", join).await;
            self.try_certificates(&spare, &stolen).await?;
            spare.replace().await;
        }
        Ok(())
    }

    async fn try_certificates(&self, spare: &Machine, stolen: &Stolen) -> Checked {
        let (env, pki) = (self.site.env(), spare.pki(stolen.role));
        let paths = spare.host.disk.sizes(pki.dir()).into_iter().map(|(path, _)| path);
        let files = paths.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()));
        let identity = |file: String| {
            let key = file.strip_suffix(".crt").map(|name| format!("{name}.key")).filter(|key| key != "ca.key");
            let key = key.or(file.ends_with(".pem").then(|| file.clone()))?;
            Some((format!("{file} of {}", stolen.what), (pki.read(&file).ok()?, pki.read(&key).ok()?)))
        };
        let identities: Vec<_> = files.filter_map(identity).collect();
        let ports =
            |role: Role| if role == Role::Master { vec![API_PORT, STORE_CLIENT_PORT] } else { vec![AGENT_PORT] };
        let all = self.fleet.all();
        let places: Vec<_> =
            all.iter().flat_map(|(machine, role)| ports(*role).into_iter().map(move |port| (machine, port))).collect();
        let look = async || {
            let own = self.fleet.with(Role::Master)[0].pki(Role::Master);
            let cas = own.read("ca.crt").and_then(|api| Ok(api + &own.read("store-ca.crt")?));
            let ca = cas.map_err(|error| Violation::new(COMMANDS, error.to_string()))?;
            let attempts = identities.iter().flat_map(|identity| places.iter().map(move |place| (identity, place)));
            let (env, ca) = (&env, &ca);
            let attempts = attempts.map(|((credential, identity), (machine, port))| async move {
                let tls = ClientTls { ca: ca.clone(), identity: Some(identity.clone()), alpn: Vec::new() };
                let answer = knock(env, &tls, machine, *port).await.unwrap_or_else(|error| match error.to_string() {
                    alert if alert.contains("alert") => Answer::Refused,
                    other => Answer::Unclear(other),
                });
                Attempt { credential: credential.clone(), place: format!("port {port} of {}", machine.name()), answer }
            });
            credentials::check(&join_all(attempts).await)
        };
        (0..self.eventually(REVOCATION_TIME_MAX, look).await?)
            .for_each(|_| self.site.shared.saw("credentials_refused"));
        Ok(())
    }
}

async fn knock(env: &Env, tls: &ClientTls, machine: &Machine, port: u16) -> std::io::Result<Answer> {
    let (connector, host) = (env.tls().client(tls)?, machine.address().to_string());
    if port == STORE_CLIENT_PORT {
        let io = env.net().connect(&host, port).await?;
        return connector.connect(io, &host).await.map(|_| Answer::Accepted);
    }
    let path = if port == API_PORT { "/api" } else { "/pods" };
    Ok(match keelstone_probe::get(env, &*connector, &machine.at(port), path, ANSWER_TIME_MAX).await? {
        (401, _) => Answer::Refused,
        // Whoever is forbidden something has been authenticated.
        (200 | 403, _) => Answer::Accepted,
        (code, text) => Answer::Unclear(format!("{code}: {text}")),
    })
}
