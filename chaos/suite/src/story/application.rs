//! An ordinary application, visited by clients in three ways while a master and a worker are lost.

use std::time::{Duration, Instant};

use super::{Story, items};
use crate::{
    constants::SETTLE_MAX,
    failure::{Failure, Outcome},
    report::eventually,
    visitor::{self, Visitor, Way},
};

const MANIFEST: &str = include_str!("../../../../docs/application.yaml");
/// Values that the manifest has for a newcomer, and that two copies of the application cannot share.
const DATA: &str = "/var/lib/keelstone-application";
const NODE_PORT: &str = ", nodePort: 30080";
const HOST: &str = "visits.example.com";
const DEPLOYMENTS: [&str; 3] = ["database", "visits", "web"];
/// Names the node that announces a Service's address.
const ANNOUNCED_BY: &str = "jsonpath={.metadata.annotations.keelstone\\.io/announced-by}";
const ADDRESS: &str = "jsonpath={.status.loadBalancer.ingress[0].ip}";
/// A client is content when all requests were answered for so long.
const WELL: Duration = Duration::from_secs(5);

impl Story {
    pub async fn an_ordinary_application(&mut self) -> Outcome<()> {
        self.report.chapter("An ordinary application: a web server, a program, and PostgreSQL on a volume");
        if !self.cluster.has_application_images() {
            self.report.does("left out: `make app-images` makes its images, and the next `make up` imports them");
            return Ok(());
        }
        debug_assert!([DATA, NODE_PORT, HOST].iter().all(|text| MANIFEST.contains(text)));
        let data = self.scratch().join("data").display().to_string();
        let host = format!("{}.example.com", self.namespace);
        let manifest = MANIFEST.replace(DATA, &data).replace(NODE_PORT, "").replace(HOST, &host);
        self.run_with(&["apply", "-f", "-"], Some(&manifest)).await?;
        let begun = Instant::now();
        for deployment in DEPLOYMENTS {
            self.run(&["rollout", "status", "deployment", deployment, "--timeout=60s"]).await?;
        }
        self.report.sees(format!("all of it is ready after {:.1} s", begun.elapsed().as_secs_f64()));
        let balancer = self.address_of("service").await?;
        let ingress = self.address_of("ingress").await?;
        self.run(&["get", "pods,services,ingresses", "-o", "wide"]).await?;
        let port = self.quiet(&["get", "service", "web", "-o", "jsonpath={.spec.ports[0].nodePort}"]).await.out;
        let way = |by, address: String, host: &str| Way { by, address, host: host.to_owned() };
        let nodes = self.cluster.node_addresses().into_iter();
        let nodes: Vec<(String, Way)> =
            nodes.map(|(node, ip)| (node, way("a node port", format!("{ip}:{port}"), &ip))).collect();
        let others = [
            way("its load balancer", format!("{balancer}:80"), &balancer),
            way("an Ingress", format!("{ingress}:80"), &host),
        ];
        for way in nodes.iter().map(|(_, way)| way).chain(&others) {
            let (said, _) = eventually(&way.address, SETTLE_MAX, || visitor::get(way)).await?;
            self.report.sees(format!("through {}, http://{}: {said}", way.by, way.address));
        }
        self.visits_go_on_without_a_master(&nodes[0].1, &others).await?;
        self.visits_while_a_worker_is_lost(&nodes, &others).await
    }

    /// The address that the status of `web` has.
    async fn address_of(&self, kind: &str) -> Outcome<String> {
        let what = format!("the {kind} has an address");
        let found = eventually(&what, SETTLE_MAX, || async {
            let said = self.quiet(&["get", kind, "web", "-o", ADDRESS]).await;
            (said.ok() && !said.out.is_empty()).then_some(said.out.clone()).ok_or(said.all())
        });
        Ok(found.await?.0)
    }

    async fn visits_go_on_without_a_master(&self, node: &Way, others: &[Way]) -> Outcome<()> {
        let master = self.store_leader().await?;
        let visitors: Vec<Visitor> = [node].into_iter().chain(others).map(Visitor::start).collect();
        tokio::time::sleep(WELL / 2).await;
        self.report.does(format!("kill -9 of {master}, which leads, while clients ask the application without pause"));
        self.cluster.kill(&master, &[]).await?;
        tokio::time::sleep(WELL).await;
        self.comes_back(&master).await?;
        for visitor in &visitors {
            let met = visitor.met();
            let (by, longest) = (visitor.way.by, met.longest.as_secs_f64());
            self.report.sees(format!(
                "{} requests through {by}, {} failed, the longest took {longest:.2} s",
                met.requests, met.failed
            ));
            if met.failed > 0 {
                let why = format!("the application must not notice the loss of a master: {}", met.first);
                return Err(Failure::broken(why));
            }
        }
        Ok(())
    }

    /// Loses a worker as if its machine were gone: the one that announces the application's address, unless the only
    /// database is there.
    async fn visits_while_a_worker_is_lost(&self, nodes: &[(String, Way)], others: &[Way]) -> Outcome<()> {
        let list = self.json(&["get", "pods"]).await.map_err(Failure::Broken)?;
        let node_of = |app: &str| -> Vec<String> {
            let pods = items(&list).filter(|pod| pod["metadata"]["labels"]["app"] == app);
            pods.filter_map(|pod| Some(pod["spec"]["nodeName"].as_str()?.to_owned())).collect()
        };
        let database = node_of("database");
        let announcer = self.quiet(&["get", "service", "web", "-o", ANNOUNCED_BY]).await.out;
        let candidates = [announcer].into_iter().chain(node_of("web")).chain(node_of("visits"));
        let Some(lost) = candidates.into_iter().find(|node| !database.contains(node)) else {
            self.report.does("no worker is lost: all pods of the application are where its only database is");
            return Ok(());
        };
        let Some((other, way)) = nodes.iter().find(|(node, _)| *node != lost) else {
            return Err(Failure::impossible("there is no other worker"));
        };
        let visitors: Vec<Visitor> = [way].into_iter().chain(others).map(Visitor::start).collect();
        tokio::time::sleep(WELL / 2).await;
        self.report.does(format!(
            "{lost} is lost with its network, while clients ask the application (the node port: at {other})"
        ));
        self.cluster.kill(&lost, &["--containers", "--unplug"]).await?;
        let killed = Instant::now();
        eventually("the application answers again", SETTLE_MAX, || async {
            let well = visitors.iter().map(Visitor::well_for).min().unwrap_or_default();
            (well > WELL && killed.elapsed() > self.cluster.grace + WELL)
                .then_some(())
                .ok_or(format!("for {well:?} now"))
        })
        .await?;
        for visitor in &visitors {
            let (by, met) = (visitor.way.by, visitor.met());
            self.report.time(
                format!("{lost} is lost with its network: the time in which requests through {by} fail"),
                met.span,
            );
            let (requests, failed, span) = (met.requests, met.failed, met.span.as_secs_f64());
            self.report.sees(match failed {
                0 => format!("{requests} requests through {by}, none failed"),
                _ => format!(
                    "{requests} requests through {by}, {failed} failed within {span:.1} s, then none; the first: {}",
                    met.first
                ),
            });
        }
        let announcer = self.quiet(&["get", "service", "web", "-o", ANNOUNCED_BY]).await.out;
        self.report.sees(format!("{announcer} announces the address of the load balancer now"));
        self.report.does(format!("keelstone up: {lost} returns"));
        self.cluster.up().await?;
        for deployment in DEPLOYMENTS {
            self.run(&["rollout", "status", "deployment", deployment, "--timeout=60s"]).await?;
        }
        Ok(())
    }
}
