//! API Priority and Fairness (APF): how many requests are worked on at once, and whose.
//!
//! A request belongs to a FlowSchema, and a schema to a priority level. Each level has seats of its own, so
//! that no flood of one keeps another from its work: nodes go on to renew their leases whatever users do.
//! Within a level a request is part of a flow, and flows get equal numbers of seats. Schemas and levels are
//! objects of the API, and changes of them count for the requests that wait, too.
//!
//! A request takes its seats once it is authorized and its body is there, and gives them back when its answer is ready:
//! a client that sends or reads slowly holds none.

mod cost;
mod defaults;
mod follow;
mod levels;
mod metrics;
mod queues;
mod schemas;
mod seats;
mod table;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock},
};

use http::{HeaderMap, HeaderName};
use keelstone_access::Attributes;
use keelstone_env::Env;
use keelstone_machinery::status::{ApiResult, ApiStatus};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use self::{
    cost::{Cost, Watches, Watching},
    metrics::{InFlight, Refusal},
    schemas::Schema,
    seats::{Arrival, Seats, Ticket},
    table::{Objects, Table},
};
pub use self::{defaults::ensure as ensure_defaults, follow::follow, levels::LevelId};
use crate::{
    constants::{QUEUE_WAIT_MAX, RETRY_AFTER_S},
    context::Context,
};

const SCHEMA_HEADER: HeaderName = HeaderName::from_static("x-kubernetes-pf-flowschema-uid");
const LEVEL_HEADER: HeaderName = HeaderName::from_static("x-kubernetes-pf-prioritylevel-uid");

/// The seats of this server.
pub struct Flow {
    env: Env,
    /// How many requests are worked on at once.
    seats: usize,
    table: RwLock<Arc<Table>>,
    watches: Watches,
    in_flight: InFlight,
    inner: Mutex<Inner>,
}

struct Inner {
    seats: Seats,
    waiting: BTreeMap<Ticket, Waiter>,
}

struct Waiter {
    class: Class,
    seats: usize,
    seated: oneshot::Sender<()>,
}

/// A request's FlowSchema, priority level and flow.
#[derive(Clone)]
pub struct Class {
    schema: Arc<Schema>,
    /// A number for its flow.
    flow: u64,
    reads: bool,
}

/// The seats that one request holds, or its place in a queue. They are free again when this is dropped.
pub struct Seat {
    flow: Arc<Flow>,
    class: Class,
    cost: Cost,
    arrival: Option<Arrival>,
}

impl Flow {
    /// `seats`: how many requests are worked on at once.
    pub fn new(env: Env, seats: usize) -> Arc<Self> {
        let table = Table::of_defaults(seats);
        let inner = Inner { seats: Seats::new(seats, &table.levels), waiting: BTreeMap::new() };
        Arc::new(Self {
            env,
            seats,
            table: RwLock::new(Arc::new(table)),
            watches: Watches::default(),
            in_flight: InFlight::default(),
            inner: Mutex::new(inner),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn table(&self) -> Arc<Table> {
        self.table.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Uses these FlowSchemas and PriorityLevelConfigurations from now on.
    fn adopt(&self, schemas: &Objects, levels: &Objects) {
        let table = Arc::new(Table::new(self.seats, schemas, levels, Some(&self.table())));
        *self.table.write().unwrap_or_else(PoisonError::into_inner) = table.clone();
        let mut inner = self.lock();
        let seated = inner.seats.configure(&table.levels);
        inner.seated(&seated, &self.in_flight);
    }

    /// Matches a request to its FlowSchema. `reads` says that the request only reads.
    pub fn classify(&self, request: &Attributes, reads: bool) -> Class {
        let table = self.table.read().unwrap_or_else(PoisonError::into_inner);
        let schema = table.find(request).clone();
        drop(table);
        Class { flow: schema.flow(request), schema, reads }
    }

    /// Queues a request until it gets its seats.
    ///
    /// # Errors
    /// 429: its queue is full, its level has none, or its turn does not come in time.
    pub async fn enter(self: &Arc<Self>, class: &Class, request: &Context) -> ApiResult<Seat> {
        let class = class.clone();
        let cost = Cost::of(request, &self.watches, &class.schema.level);
        let (arrival, seated) = self.lock().arrive(&class, cost.seats, &self.in_flight)?;
        let seat = Seat { flow: self.clone(), class, cost, arrival: Some(arrival) };
        let Some(seated) = seated else { return Ok(seat) };
        // The sender is kept until the request is seated.
        if timeout(QUEUE_WAIT_MAX, seated).await.is_err() {
            return Err(seat.class.refuse(Refusal::TimeOut));
        }
        Ok(seat)
    }

    /// Counts a watch until the returned guard is dropped; `None` if the request does not count as one.
    pub fn watch(&self, request: &Context) -> Option<Watching> {
        let store = request.store.as_ref().filter(|_| request.info.verb == "watch")?;
        self.watches.open(&request.query, store.info())
    }
}

impl Inner {
    /// Receives a request. Returns also what tells when it is seated, unless it is at once.
    #[allow(clippy::type_complexity, reason = "a name would say less")]
    fn arrive(
        &mut self,
        class: &Class,
        seats: usize,
        in_flight: &InFlight,
    ) -> ApiResult<(Arrival, Option<oneshot::Receiver<()>>)> {
        let level = &class.schema.level;
        let Some((arrival, seated)) = self.seats.arrive(level, class.flow, seats) else {
            let has_queue = level.queuing.length_max > 0;
            return Err(class.refuse(if has_queue { Refusal::QueueFull } else { Refusal::ConcurrencyLimit }));
        };
        if seated == [arrival.ticket] {
            class.begin(seats, in_flight);
            return Ok((arrival, None));
        }
        let (sender, receiver) = oneshot::channel();
        class.schema.counter.wait();
        self.waiting.insert(arrival.ticket, Waiter { class: class.clone(), seats, seated: sender });
        self.seated(&seated, in_flight);
        Ok((arrival, Some(receiver)))
    }

    fn seated(&mut self, tickets: &[Ticket], in_flight: &InFlight) {
        for ticket in tickets {
            let Some(waiter) = self.waiting.remove(ticket) else { continue };
            waiter.class.schema.counter.wait_no_longer();
            waiter.class.begin(waiter.seats, in_flight);
            // A request that has ended meanwhile gives its seats back by dropping its arrival.
            let _ = waiter.seated.send(());
        }
    }
}

impl Class {
    /// The level whose memory and seats the request takes.
    pub fn level(&self) -> LevelId {
        self.schema.level.id
    }

    pub fn reads(&self) -> bool {
        self.reads
    }

    /// Adds the response headers that name the request's schema and level, as far as the API has these objects.
    pub fn show(&self, head: &mut HeaderMap) {
        for (name, uid) in [(SCHEMA_HEADER, &self.schema.uid), (LEVEL_HEADER, &self.schema.level.uid)] {
            if !uid.is_empty() {
                head.insert(name, uid.clone());
            }
        }
    }

    fn begin(&self, seats: usize, in_flight: &InFlight) {
        self.schema.counter.begin(seats);
        in_flight.begin(self.reads);
    }

    fn refuse(&self, why: Refusal) -> ApiStatus {
        self.schema.counter.refuse(why);
        ApiStatus::too_many_requests("Too many requests, please try again later.", RETRY_AFTER_S)
    }
}

impl Seat {
    /// Ends the request. The seats stay taken for as long as the request costs the server something after its answer.
    pub fn leave(self) {
        if !self.cost.after.is_zero() {
            let env = self.flow.env.clone();
            env.spawn(async move {
                sleep(self.cost.after).await;
                drop(self);
            });
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let Some(arrival) = self.arrival.take() else { return };
        let mut inner = self.flow.lock();
        let counter = &self.class.schema.counter;
        if inner.waiting.remove(&arrival.ticket).is_some() {
            counter.wait_no_longer();
        } else {
            counter.end(self.cost.seats);
            self.flow.in_flight.end(self.class.reads);
        }
        let seated = inner.seats.leave(arrival);
        inner.seated(&seated, &self.flow.in_flight);
    }
}

#[cfg(test)]
mod tests {
    use keelstone_access::{
        User,
        user::{ALL_AUTHENTICATED, MASTERS, NODES_GROUP},
    };
    use serde_json::{Value, json};

    use super::*;

    fn ask(user: &User, verb: &str, group: &str, resource: &str, namespace: &str) -> Attributes {
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        let attributes = Attributes::resource(user, verb, group, resource, namespace, "");
        Attributes { subresource: subresource.into(), ..attributes }
    }

    fn path(user: &User, verb: &str, path: &str) -> Attributes {
        Attributes { user: user.clone(), verb: verb.into(), path: path.into(), ..Attributes::default() }
    }

    fn name(flow: &Flow, request: &Attributes) -> String {
        flow.classify(request, true).schema.name.clone()
    }

    fn objects(all: &[Value]) -> Objects {
        all.iter().map(|object| (object["metadata"]["name"].as_str().unwrap().to_owned(), object.clone())).collect()
    }

    /// A schema for all requests of `ann`.
    fn schema(name: &str, precedence: i64, level: &str) -> Value {
        let rule =
            json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"], "clusterScope": true});
        let subjects = json!([{"kind": "User", "user": {"name": "ann"}}]);
        json!({"metadata": {"name": name, "uid": format!("uid-{name}")}, "spec": {
            "matchingPrecedence": precedence, "priorityLevelConfiguration": {"name": level},
            "distinguisherMethod": {"type": "ByNamespace"},
            "rules": [{"subjects": subjects, "resourceRules": [rule]}]}})
    }

    fn level(name: &str, shares: i64) -> Value {
        let limited = json!({"nominalConcurrencyShares": shares, "limitResponse": {"type": "Reject"}});
        json!({"metadata": {"name": name, "uid": format!("uid-{name}")}, "spec": {"type": "Limited", "limited": limited}})
    }

    #[test]
    fn the_first_schema_that_fits_counts() {
        let flow = Flow::new(Env::os(), 600);
        let node = User::new("system:node:n1", &[NODES_GROUP, ALL_AUTHENTICATED]);
        let controllers = User::new("system:kube-controller-manager", &[ALL_AUTHENTICATED]);
        let admin = User::new("root", &[MASTERS]);
        let dns = User::service_account("kube-system", "dns", "");
        let robot = User::service_account("default", "robot", "");
        let ann = User::new("ann", &[ALL_AUTHENTICATED]);
        let leases = "coordination.k8s.io";
        for (request, schema) in [
            (ask(&admin, "delete", "", "nodes", ""), "exempt"),
            (ask(&node, "update", leases, "leases", "kube-node-lease"), "system-node-high"),
            (ask(&node, "patch", "", "nodes/status", ""), "system-node-high"),
            (ask(&node, "list", "", "pods", ""), "system-nodes"),
            (ask(&node, "patch", "", "pods/status", "x"), "system-nodes"),
            (ask(&controllers, "update", leases, "leases", "kube-system"), "system-leader-election"),
            (ask(&controllers, "watch", leases, "leases", ""), "kube-controller-manager"),
            (ask(&dns, "get", leases, "leases", "kube-system"), "system-leader-election"),
            (ask(&dns, "list", "", "services", ""), "kube-system-service-accounts"),
            (ask(&robot, "update", leases, "leases", "default"), "service-accounts"),
            (ask(&ann, "list", "", "pods", ""), "global-default"),
            (ask(&User::anonymous(), "list", "", "pods", ""), "global-default"),
            (ask(&User::default(), "list", "", "pods", ""), "catch-all"),
            (path(&ann, "get", "/readyz"), "probes"),
            (path(&ann, "get", "/readyz/etcd"), "probes"),
            (path(&ann, "post", "/readyz"), "global-default"),
        ] {
            assert_eq!(name(&flow, &request), schema, "{request:?}");
        }
    }

    #[test]
    fn seats_are_those_of_kubernetes_defaults() {
        let flow = Flow::new(Env::os(), 600);
        let seats: BTreeMap<_, _> =
            flow.table().levels.iter().map(|level| (level.name.clone(), (level.own, level.kept))).collect();
        for (name, wanted) in [
            ("exempt", (0, 0)),
            ("system", (74, 50)),
            ("node-high", (98, 73)),
            ("leader-election", (25, 25)),
            ("workload-high", (98, 49)),
            ("workload-low", (245, 24)),
            ("global-default", (49, 24)),
            ("catch-all", (13, 13)),
        ] {
            assert_eq!(seats[name], wanted, "{name}");
        }
    }

    #[test]
    fn flows_are_users_or_namespaces() {
        let table = Flow::new(Env::os(), 600);
        let flow = |request: &Attributes| table.classify(request, true).flow;
        let (ann, bob) = (User::new("ann", &[ALL_AUTHENTICATED]), User::new("bob", &[ALL_AUTHENTICATED]));
        assert_eq!(flow(&ask(&ann, "get", "", "pods", "x")), flow(&ask(&ann, "list", "", "nodes", "")));
        assert_ne!(flow(&ask(&ann, "get", "", "pods", "x")), flow(&ask(&bob, "get", "", "pods", "x")));
        let scheduler = User::new("system:kube-scheduler", &[]);
        assert_ne!(flow(&ask(&scheduler, "get", "", "pods", "x")), flow(&ask(&scheduler, "get", "", "pods", "y")));
    }

    #[test]
    fn the_objects_of_the_api_decide() {
        let flow = Flow::new(Env::os(), 600);
        let request = ask(&User::new("ann", &[ALL_AUTHENTICATED]), "list", "", "pods", "x");
        let levels = objects(&[level("own", 245)]);
        // A schema whose level is missing is passed over, and of equals the first name counts.
        let schemas = objects(&[
            schema("a-lost", 20, "gone"),
            schema("c", 30, "own"),
            schema("b", 30, "own"),
            schema("d", 40, "system"),
        ]);
        flow.adopt(&schemas, &levels);
        let class = flow.classify(&request, true);
        assert_eq!((class.schema.name.as_str(), class.schema.level.own), ("b", 300));
        let mut head = HeaderMap::new();
        class.show(&mut head);
        assert_eq!(
            (&head[SCHEMA_HEADER], &head[LEVEL_HEADER]),
            (&"uid-b".parse().unwrap(), &"uid-own".parse().unwrap())
        );
        flow.adopt(&objects(&[]), &levels);
        assert_eq!(name(&flow, &request), "global-default");
        let again = flow.table().levels.iter().find(|level| level.name == "own").unwrap().id;
        assert_eq!(again, class.level());
    }

    #[test]
    fn no_object_locks_out_the_administrators() {
        let flow = Flow::new(Env::os(), 600);
        let admin = ask(&User::new("ann", &[MASTERS]), "delete", "", "nodes", "");
        let odd = |name: &str| json!({"metadata": {"name": name}, "spec": {"type": 1, "rules": 7, "limited": []}});
        for (schemas, levels) in [
            (vec![schema("greedy", -5, "own")], vec![level("own", 0)]),
            (vec![schema("exempt", 500, "own")], vec![level("own", 0), level("exempt", 0)]),
            (vec![odd("exempt"), odd("catch-all"), odd("x")], vec![odd("exempt"), odd("catch-all"), odd("system")]),
        ] {
            flow.adopt(&objects(&schemas), &objects(&levels));
            let class = flow.classify(&admin, false);
            assert!(class.schema.level.is_exempt, "{}", class.schema.name);
            assert_eq!(name(&flow, &ask(&User::default(), "get", "", "pods", "x")), "catch-all");
        }
    }
}
