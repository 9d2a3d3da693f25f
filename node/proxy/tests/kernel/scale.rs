//! A measurement: 10,000 Services with 100,000 endpoints.

use std::time::{Duration, Instant};

use serde_json::json;

use super::{A, B, bed::Bed, cluster, config, endpoints, service};

const SERVICES: u32 = 10_000;

fn waited(what: &str, is_done: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_done() {
        assert!(begun.elapsed() < Duration::from_secs(600), "{what}");
        std::thread::sleep(Duration::from_millis(5));
    }
    println!("{what}: {} ms", begun.elapsed().as_millis());
}

#[test]
#[ignore = "a measurement, for a quiet machine; make bench-proxy"]
fn ten_thousand_services() {
    let Some(bed) = Bed::new("m") else { return };
    let api = cluster();
    let address = |number: u32| std::net::Ipv4Addr::from(number).to_string();
    for number in 0..SERVICES {
        let name = format!("s{number}");
        service(&api, &name, &address((10 << 24) + (96 << 16) + (16 << 8) + number), json!({}));
        let pods: Vec<String> =
            (0..10).map(|pod| address((10 << 24) + (88 << 16) + (16 << 8) + number * 10 + pod)).collect();
        endpoints(&api, &name, &pods.iter().map(String::as_str).collect::<Vec<_>>());
    }
    let client = {
        let api = api.clone();
        move || api.client()
    };
    let is_at = |pod: &'static str| bed.ask("out", "10.96.0.11:80").is_ok_and(|said| said.starts_with(pod));
    let proxy = bed.proxy(client.clone(), config());
    waited("from the start to the first connection", || is_at("a"));
    for _ in 0..3 {
        std::thread::sleep(Duration::from_secs(2));
        endpoints(&api, "one", &[B]);
        waited("from a change of endpoints to a connection", || is_at("b"));
        std::thread::sleep(Duration::from_secs(2));
        endpoints(&api, "one", &[A]);
        waited("from a change of endpoints to a connection", || is_at("a"));
    }
    drop(proxy);
    endpoints(&api, "one", &[B]);
    let _proxy = bed.proxy(client, config());
    waited("from a restart to a connection by what changed meanwhile", || is_at("b"));
}
