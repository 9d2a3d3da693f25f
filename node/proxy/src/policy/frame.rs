use crate::{
    constants::POLICY_TABLE,
    family::Family,
    table::{Frame, Part},
};

/// The table's fixed parts. It looks at forwarded packets, after the addresses of Services have become addresses of
/// pods and before any of them has become another one. Traffic of the node itself does not come by.
pub fn frame(family: Family) -> Frame {
    let address = family.address_type();
    let mut declarations = String::new();
    for map in ["ingress-pods", "egress-pods"] {
        declarations += &format!("map {map} {{ type {address} : verdict; }}\n");
    }
    declarations += &format!("set loops {{ type {address} . {address}; }}\n");
    declarations += "chain forward { type filter hook forward priority -5; }\n";
    Frame { table: format!("{} {POLICY_TABLE}", family.name()), declarations, numbered: &[] }
}

/// The rules of the fixed chains.
pub fn rules(family: Family) -> Part {
    let ip = family.name();
    let mut part = Part::default();
    let mut forward = vec![
        "ct state established,related accept".to_owned(),
        // A pod that reaches itself through a Service.
        format!("{ip} saddr . {ip} daddr @loops accept"),
        format!("{ip} saddr vmap @egress-pods"),
        "goto ingress".into(),
    ];
    if family == Family::V6 {
        // Without it, neighbours on one bridge would not find each other.
        forward.insert(0, "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept".into());
    }
    part.chain("forward", &forward);
    // Both rules of egress and packets without any come here, and never go back.
    part.chain("ingress", &[format!("{ip} daddr vmap @ingress-pods"), "accept".into()]);
    part
}
