//! The items that Services need in a table, and how the table gets there. No kernel is asked: `model.rs` stands for it.

#[path = "../../../../apiserver/client/tests/fake/mod.rs"]
mod fake;
mod gate;
mod model;
mod policies;
mod stored;
mod world;

use std::fmt::Write;

use keelstone_proxy::{
    Family, PacketFilter,
    frame::frame,
    table::{Keeper, Part},
};
use model::{Model, Table};
use proptest::prelude::*;
use serde_json::{Value, json};
use tokio::time::Instant;
use world::World;

fn block_on<T>(work: impl std::future::Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(work)
}

/// `cases.txt` has cases (`== TITLE`) of objects, each with what is wanted (`wanted ip`) or written since the last time
/// (`written ip`) below it.
#[test]
#[allow(clippy::disallowed_methods)] // what is planned now is written where it can be compared
fn every_case_has_its_rules() {
    let golden = include_str!("cases.txt");
    let (mut world, mut keeper, mut model) = (World::default(), Keeper::new(frame(Family::V4)), Model::default());
    let mut changed: Vec<String> = Vec::new();
    let mut now = String::new();
    for line in golden.lines().filter(|line| !line.starts_with("    ")) {
        writeln!(now, "{line}").unwrap();
        let mut words = line.split(' ');
        let (word, name) = (words.next().unwrap(), words.next().unwrap_or_default());
        let mut show = |text: &str| text.lines().for_each(|line| writeln!(now, "    {line}").unwrap());
        match word {
            "" | "#" => {}
            "==" => {
                (world, keeper, model) = (World::default(), Keeper::new(frame(Family::V4)), Model::default());
                changed.clear();
            }
            "service" => {
                let object = line.split_once(" {").map(|(_, object)| format!("{{{object}")).unwrap();
                world.service(name, serde_json::from_str(&object).unwrap());
                changed.push(name.into());
            }
            "endpoints" => {
                world.endpoints(name, words);
                changed.push(name.into());
            }
            "delete" => {
                world.services.remove(name);
                changed.push(name.into());
            }
            "frame" => show(&World::frame(family(name)).to_string()),
            "wanted" => world.services.keys().for_each(|service| show(&world.part(service, family(name)).to_string())),
            "written" => {
                block_on(sync(&mut keeper, &model, &world, &std::mem::take(&mut changed)));
                let transaction = model.written.lock().unwrap().last().cloned().unwrap_or_default();
                // The frame, which a new table has, is in no case of its own twice.
                if !transaction.starts_with("add table") {
                    show(&transaction);
                }
            }
            other => panic!("unknown word {other}"),
        }
    }
    let there = std::env::temp_dir().join("keelstone-proxy-cases.txt");
    if now != golden {
        std::fs::write(&there, &now).unwrap();
    }
    assert!(now == golden, "what is planned now is in {}", there.display());
}

fn family(name: &str) -> Family {
    Family::ALL.into_iter().find(|family| family.name() == name).unwrap()
}

/// Brings the model's table up to date, as the proxy does.
async fn sync(keeper: &mut Keeper, model: &Model, world: &World, changed: &[String]) {
    let mut changed = changed.to_vec();
    if keeper.is_unknown() {
        keeper.read(model).await.unwrap();
        changed = world.services.keys().cloned().collect();
        keeper.put("", World::frame(Family::V4));
    }
    for name in changed {
        keeper.put(&name, world.part(&name, Family::V4));
    }
    keeper.write(model, Instant::now()).await.unwrap();
}

/// The effective content of a table: without chains that are empty and out of use.
fn meaning(model: &Model) -> Table {
    let mut table = model.table.lock().unwrap().clone().unwrap();
    table.chains.retain(|_, rules| !rules.is_empty());
    table
}

#[derive(Clone, Debug)]
enum Step {
    Service(u8, Value),
    Endpoints(u8, Vec<u8>),
    Delete(u8),
    Sync,
    Tidy,
    Restart,
    /// Somebody deletes the table.
    Flush,
}

fn step() -> impl Strategy<Value = Step> {
    let flags = proptest::array::uniform5(any::<bool>());
    let service = (0..4_u8, 0..3_u8, flags).prop_map(|(name, address, [node, near, inside, sticky, outside])| {
        let policy = |local: bool| if local { "Local" } else { "Cluster" };
        let mut spec = json!({
            // Some have the same addresses, as after a Service was made anew, or by mistake.
            "clusterIP": format!("10.96.0.{address}"), "type": if node { "LoadBalancer" } else { "ClusterIP" },
            "externalTrafficPolicy": policy(near), "internalTrafficPolicy": policy(inside),
            "sessionAffinity": if sticky { "ClientIP" } else { "None" },
            "loadBalancerSourceRanges": if inside { json!(["10.1.0.0/16"]) } else { json!(null) },
            "ports": [{"port": 80, "nodePort": if node { json!(30000 + u32::from(address)) } else { json!(null) }}]});
        if outside {
            spec["externalIPs"] = json!(["192.168.9.9"]);
        }
        let ingress = if node { json!([{"ip": "192.168.9.8"}]) } else { json!([]) };
        Step::Service(name, json!({"spec": spec, "status": {"loadBalancer": {"ingress": ingress}}}))
    });
    prop_oneof![
        4 => service,
        6 => (0..4_u8, proptest::collection::vec(0..12_u8, 0..5)).prop_map(|(name, pods)| Step::Endpoints(name, pods)),
        2 => (0..4_u8).prop_map(Step::Delete),
        6 => Just(Step::Sync),
        1 => Just(Step::Tidy),
        1 => Just(Step::Restart),
        1 => Just(Step::Flush),
    ]
}

async fn play(steps: Vec<Step>) {
    let (mut world, model, mut keeper) = (World::default(), Model::default(), Keeper::new(frame(Family::V4)));
    let mut changed = Vec::new();
    for step in steps.into_iter().chain([Step::Sync]) {
        let name = |number: u8| format!("s{number}");
        match step {
            Step::Service(number, object) => {
                world.service(&name(number), object);
                changed.push(name(number));
            }
            Step::Endpoints(number, pods) => {
                let node = |pod: &u8| if pod.is_multiple_of(2) { "here" } else { "there" };
                let mark = |pod: &u8| if pod.is_multiple_of(5) { ",ending" } else { "" };
                let pods: Vec<String> = pods.iter().map(|p| format!("10.88.0.{p}@{}{}", node(p), mark(p))).collect();
                world.endpoints(&name(number), pods.iter().map(String::as_str));
                changed.push(name(number));
            }
            Step::Delete(number) => {
                world.services.remove(&name(number));
                changed.push(name(number));
            }
            Step::Sync => {
                sync(&mut keeper, &model, &world, &std::mem::take(&mut changed)).await;
                let (whole, mut fresh) = (Model::default(), Keeper::new(frame(Family::V4)));
                sync(&mut fresh, &whole, &world, &[]).await;
                assert_eq!(meaning(&model), meaning(&whole));
            }
            Step::Tidy => {
                tokio::time::advance(std::time::Duration::from_secs(2)).await;
                keeper.tidy(&model, Instant::now()).await.unwrap();
                assert_eq!(keeper.tidy_at(), None);
            }
            Step::Restart => keeper = Keeper::new(frame(Family::V4)),
            Step::Flush => {
                model.table.lock().unwrap().take();
                keeper.check_presence(&model).await.unwrap();
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]
    #[test]
    fn differences_one_after_the_other_give_the_whole_table(steps in proptest::collection::vec(step(), 1..40)) {
        block_on(play(steps));
    }
}

#[test]
fn a_table_as_it_should_be_is_left_alone() {
    let mut world = World::default();
    world.service("s", json!({"spec": {"clusterIP": "10.96.0.1", "ports": [{"port": 80}]}}));
    world.endpoints("s", ["10.88.0.1@here", "10.88.0.2@there"].into_iter());
    let model = Model::default();
    for _ in 0..2 {
        block_on(sync(&mut Keeper::new(frame(Family::V4)), &model, &world, &[]));
    }
    assert_eq!(model.written.lock().unwrap().len(), 1, "the second proxy has nothing to write");
}

#[test]
fn a_table_that_somebody_has_changed_is_made_anew() {
    let (mut world, model, mut keeper) = (World::default(), Model::default(), Keeper::new(frame(Family::V4)));
    block_on(sync(&mut keeper, &model, &world, &[]));
    world.service("s", json!({"spec": {"clusterIP": "10.96.0.1", "ports": [{"port": 80}]}}));
    let add = "add element ip keelstone cluster-ips { 10.96.0.1 }\n";
    block_on(model.run(add.to_owned())).unwrap();
    keeper.put("s", world.part("s", Family::V4));
    assert!(block_on(keeper.write(&model, Instant::now())).is_err(), "the element is there already");
    block_on(sync(&mut keeper, &model, &world, &[]));
    assert_eq!(model.table.lock().unwrap().as_ref().unwrap().sets["cluster-ips"].len(), 1);
}

#[test]
fn nothing_is_wanted_of_a_family_without_addresses() {
    let mut world = World::default();
    world.service(
        "s",
        json!({"spec": {"clusterIP": "10.96.0.1", "type": "NodePort",
        "ports": [{"port": 80, "nodePort": 30000}]}}),
    );
    world.endpoints("s", ["10.88.0.1@here"].into_iter());
    assert_eq!(world.part("s", Family::V6), Part::default());
}
