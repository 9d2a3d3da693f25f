//! Users and roles. Root lets a guest use a few keys, by a permission of its role or by a role of its own for each key, and
//! takes that back, again and again. The guest writes and reads all the while.

use std::{
    future::Future,
    sync::{Arc, Mutex},
    time::Duration,
};

use keelstone_checkers::{
    Ending, Event, Violation,
    access::{self, Attempt, Change},
};
use keelstone_env::Random;
use keelstone_etcd_api::{
    ApiError,
    authpb::{Permission, permission::Type},
    pb::{self, auth_client::AuthClient},
};
use keelstone_store_client::{EtcdKv, GrpcKv, KvError, User};
use keelstone_workloads::requests::{get, put, revision};
use keelstone_world::SeededRandom;
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};
use tonic::{Request, Status, transport::Channel};

use super::{Clients, Workload, calls::ending};
use crate::{clock::moment_us, plan::Knobs};

/// Connections of the guest.
const GUESTS: u32 = 3;
pub const NAME: &str = "users";
const GUEST: &str = "guest";
const GUESTS_ROLE: &str = "guests";
/// Keys that are opened and closed at one time.
const DOORS: u64 = 3;
const THINK_MS_MAX: u64 = 120;
const CHANGE_PAUSE_MS_MAX: u64 = 600;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const CALL_TIME_MAX: Duration = Duration::from_secs(3);

type Answer = Result<Option<pb::ResponseHeader>, Status>;

/// The user that all other workloads are.
pub fn root() -> User {
    User { name: "root".into(), password: "root".into() }
}

#[derive(Default)]
pub struct Users {
    observations: Arc<Mutex<Observations>>,
}

#[derive(Default)]
struct Observations {
    changes: Vec<Change>,
    attempts: Vec<Attempt>,
    /// The keys of the doors, once there are users.
    keys: Vec<String>,
    /// The newest revision that somebody was told.
    newest: i64,
}

impl Workload for Users {
    fn name(&self) -> &'static str {
        NAME
    }

    fn suits(&self, knobs: &Knobs) -> bool {
        knobs.users > 0
    }

    fn start(&self, clients: &Clients) -> Vec<JoinHandle<()>> {
        let (random, observations) = (clients.random("root"), self.observations.clone());
        let root = Root { clients: clients.clone(), random, observations, doors: 0 };
        let visit = |guest| {
            let random = clients.random(&format!("guest {guest}"));
            let user = User { name: GUEST.into(), password: GUEST.into() };
            let kv = clients.kv_as(Some(user), u64::from(guest));
            tokio::spawn(visit(guest, kv, random, self.observations.clone(), clients.clone()))
        };
        (0..GUESTS).map(visit).chain([tokio::spawn(root.run())]).collect()
    }

    fn check(&self) -> Result<(), Violation> {
        Ok(())
    }

    fn check_log(&self, log: &[Event]) -> Result<(), Violation> {
        let observations = self.observations.lock().expect("no panic while locked");
        access::check(&observations.changes, &observations.attempts, log)
    }
}

async fn visit(guest: u32, kv: GrpcKv, random: SeededRandom, observations: Arc<Mutex<Observations>>, clients: Clients) {
    let locked = || observations.lock().expect("no panic while locked");
    let mut writes = 0;
    while clients.effort.goes_on() {
        clients.think(&random, THINK_MS_MAX).await;
        let door = random.below(DOORS) as usize;
        let Some(key) = locked().keys.get(door).cloned() else { continue };
        let value = random.chance(50).then(|| {
            writes += 1;
            format!("{guest} {writes}")
        });
        let start_us = moment_us();
        let answer = match &value {
            Some(value) => kv.put(put(&key, value)).await.map(|answer| revision(&answer.header)),
            None => clients.looks.range(&kv, get(&key)).await.map(|answer| revision(&answer.header)),
        };
        let end_us = moment_us();
        clients.effort.count_ending(
            &answer.as_ref().map_or_else(ending, |_| Ending::Ok),
            &format!("guest {guest} with {key}, {value:?}: {answer:?}"),
        );
        let was_allowed = match answer {
            Ok(revision) => {
                let mut observations = locked();
                observations.newest = observations.newest.max(revision);
                true
            }
            Err(KvError::Api(ApiError::PermissionDenied)) => false,
            Err(_) => continue,
        };
        locked().attempts.push(Attempt { key, value, start_us, end_us, was_allowed });
    }
}

/// A key that root opens and closes to the guest.
struct Door {
    key: String,
    /// The role that opens it, if the guest has it; `None`: a permission of the guest's own role does.
    role: Option<String>,
    is_open: bool,
}

struct Root {
    clients: Clients,
    random: SeededRandom,
    observations: Arc<Mutex<Observations>>,
    /// How many there have been.
    doors: u64,
}

impl Root {
    async fn run(mut self) {
        self.set_up().await;
        let mut doors = Vec::new();
        for _ in 0..DOORS {
            doors.push(self.new_door().await);
        }
        while self.clients.effort.goes_on() {
            self.with_observations(|observations| {
                observations.keys = doors.iter().map(|door| door.key.clone()).collect()
            });
            self.clients.think(&self.random, CHANGE_PAUSE_MS_MAX).await;
            let door = &mut doors[self.random.below(DOORS) as usize];
            if !self.turn(door).await {
                // It may be opened or closed at any time now.
                *door = self.new_door().await;
            }
        }
    }

    fn with_observations<T>(&self, work: impl FnOnce(&mut Observations) -> T) -> T {
        work(&mut self.observations.lock().expect("no panic while locked"))
    }

    /// From the last step on, only authenticated clients are served.
    async fn set_up(&self) {
        for user in [root(), User { name: GUEST.into(), password: GUEST.into() }] {
            let User { name, password } = user;
            let request = pb::AuthUserAddRequest { name, password, ..Default::default() };
            self.insist(request, user_add).await;
        }
        self.add_role(GUESTS_ROLE).await;
        for (user, role) in [("root", "root"), (GUEST, GUESTS_ROLE)] {
            let request = pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
            self.insist(request, user_grant_role).await;
        }
        self.insist(pb::AuthEnableRequest {}, auth_enable).await;
    }

    async fn add_role(&self, name: &str) {
        self.insist(pb::AuthRoleAddRequest { name: name.into() }, role_add).await;
    }

    /// A closed one, with a key that was never used.
    async fn new_door(&mut self) -> Door {
        self.doors += 1;
        let key = format!("door/{}", self.doors);
        let role = self.doors.is_multiple_of(2).then(|| format!("keeper of {key}"));
        if let Some(role) = &role {
            self.add_role(role).await;
            self.insist(permission(role, &key), role_grant_permission).await;
        }
        Door { key, role, is_open: false }
    }

    /// Opens a closed door or closes an open one; false if nobody knows whether that was done.
    async fn turn(&self, door: &mut Door) -> bool {
        let change = self.with_observations(|observations| {
            let (key, after) = (door.key.clone(), observations.newest);
            let (start_us, end_us, upto) = (moment_us(), u64::MAX, i64::MAX);
            observations.changes.push(Change { key, allows: !door.is_open, start_us, end_us, after, upto });
            observations.changes.len() - 1
        });
        let answer = match (&door.role, door.is_open) {
            (None, false) => self.ask(permission(GUESTS_ROLE, &door.key), role_grant_permission).await,
            (None, true) => {
                let (role, key) = (GUESTS_ROLE.to_owned(), door.key.clone().into());
                let request = pb::AuthRoleRevokePermissionRequest { role, key, ..Default::default() };
                self.ask(request, role_revoke_permission).await
            }
            (Some(role), false) => {
                let request = pb::AuthUserGrantRoleRequest { user: GUEST.into(), role: role.clone() };
                self.ask(request, user_grant_role).await
            }
            (Some(role), true) => {
                let request = pb::AuthUserRevokeRoleRequest { name: GUEST.into(), role: role.clone() };
                self.ask(request, user_revoke_role).await
            }
        };
        let Ok(header) = answer else { return false };
        self.with_observations(|observations| {
            let upto = revision(&header);
            observations.newest = observations.newest.max(upto);
            (observations.changes[change].end_us, observations.changes[change].upto) = (moment_us(), upto);
        });
        door.is_open = !door.is_open;
        self.clients.shared.saw("permissions_changed");
        true
    }

    /// Sends it until it is done, was done before, or the load has ended.
    async fn insist<Q, F>(&self, message: Q, call: impl Fn(AuthClient<Channel>, Request<Q>) -> F)
    where
        Q: Clone,
        F: Future<Output = Answer>,
    {
        while self.clients.effort.goes_on() {
            match self.ask(message.clone(), &call).await {
                Ok(_) => return,
                Err(status) => match ApiError::from_status(&status) {
                    Some(ApiError::UserAlreadyExists | ApiError::RoleAlreadyExists) => return,
                    _ => sleep(RETRY_PAUSE).await,
                },
            }
        }
    }

    /// Sends it to some member, once.
    async fn ask<Q, F>(&self, message: Q, call: impl Fn(AuthClient<Channel>, Request<Q>) -> F) -> Answer
    where
        F: Future<Output = Answer>,
    {
        let names = &self.clients.names;
        let channel = self.clients.channel(&names[self.random.below(names.len() as u64) as usize]);
        let asked = async {
            let request = self.clients.signed(&channel, message).await;
            call(AuthClient::new(channel.clone()), request).await
        };
        let answer =
            timeout(CALL_TIME_MAX, asked).await.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
        self.clients.shared.hash(&format!("root: {:?}", answer.as_ref().map_err(Status::code)));
        answer
    }
}

fn permission(role: &str, key: &str) -> pb::AuthRoleGrantPermissionRequest {
    let key = key.to_owned().into();
    let perm = Permission { perm_type: Type::Readwrite.into(), key, ..Default::default() };
    pb::AuthRoleGrantPermissionRequest { name: role.into(), perm: Some(perm) }
}

/// Calls by the names that the client has for them. Their answers are but headers.
macro_rules! calls {
    ($($name:ident: $request:ident),*) => {$(
        async fn $name(mut auth: AuthClient<Channel>, request: Request<pb::$request>) -> Answer {
            Ok(auth.$name(request).await?.into_inner().header)
        }
    )*};
}

calls! {
    user_add: AuthUserAddRequest,
    role_add: AuthRoleAddRequest,
    user_grant_role: AuthUserGrantRoleRequest,
    user_revoke_role: AuthUserRevokeRoleRequest,
    role_grant_permission: AuthRoleGrantPermissionRequest,
    role_revoke_permission: AuthRoleRevokePermissionRequest,
    auth_enable: AuthEnableRequest
}
