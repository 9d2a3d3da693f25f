//! Whatever another namespace does later, a host keeps its routes and its certificate.

use keelstone_ingress::routes::{CONTROLLER, Routes, named};
use proptest::{collection::vec, prelude::*, sample::select};

use crate::routes::{class, ingress};

const HOST: &str = "shop.example.com";

/// The words of an Ingress, as `routes.txt` has them.
fn words() -> impl Strategy<Value = String> {
    let rules = vec![
        "host=shop.example.com /=web:80",
        "host=shop.example.com /cart=web:80",
        "host=*.example.com /cart/pay=web:80",
        "host=else.example.com /=web:80",
        "bare=*.example.com",
        "/=web:80",
        "default=web:80",
    ];
    let tls = vec!["", " tls=", " tls=shop.example.com", " tls=*.example.com"];
    (select(rules), select(tls), select(vec!["", " redirect=false"])).prop_map(|(a, b, c)| [a, b, c].concat())
}

fn plan(texts: &[String]) -> Routes {
    let ingresses: Vec<_> = texts.iter().map(|text| ingress(text)).collect();
    Routes::plan(&ingresses, &[class("keelstone", CONTROLLER, true)])
}

fn certificate(routes: &Routes) -> Option<&String> {
    named(routes.certificates(), routes.certificate_name(HOST))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, ..ProptestConfig::default() })]

    #[test]
    fn a_host_stays_with_its_owner(own in vec(words(), 0..3), others in vec((words(), any::<bool>()), 1..4)) {
        let mut all = vec![format!("a/shop@3 host={HOST} /shop=web:80")];
        all.extend(own.iter().enumerate().map(|(number, words)| format!("a/own{number}@{} {words}", 2 + 2 * number)));
        let before = plan(&all);
        let mut ingresses: Vec<_> = all.iter().map(|text| ingress(text)).collect();
        for (number, (words, is_update)) in others.iter().enumerate() {
            let mut other = (*ingress(&format!("b/other{number}@{} {words}", if *is_update { 1 } else { 9 }))).clone();
            if *is_update {
                let added = ["", HOST, "*.example.com", "else.example.com"].map(|host| format!("{host}={}", i32::MAX));
                other.metadata.annotations.get_or_insert_default().insert("keelstone.io/hosts-added".into(), added.join(","));
            }
            ingresses.push(other.into());
        }
        let after = Routes::plan(&ingresses, &[class("keelstone", CONTROLLER, true)]);
        for path in ["/", "/shop", "/cart", "/cart/pay"] {
            prop_assert_eq!(after.find(HOST, path), before.find(HOST, path), "{}", path);
        }
        prop_assert_eq!(after.secured(HOST), before.secured(HOST));
        prop_assert!(certificate(&before).is_none() || certificate(&after) == certificate(&before));
    }
}
