use std::sync::{LazyLock, atomic::Ordering::Relaxed};

use domain::base::{
    Message, Rtype,
    iana::{Class, Rcode},
};
use proptest::prelude::*;

use super::{ask, question, server};
use crate::{metrics::Protocol, serve::Server};

static SERVER: LazyLock<Server> = LazyLock::new(|| server(true));

fn rcode(packet: &[u8]) -> Rcode {
    let answer = ask(&SERVER, packet, Protocol::Udp).unwrap();
    Message::from_slice(&answer).unwrap().header().rcode()
}

#[test]
fn what_is_not_served_is_refused() {
    let name = "kubernetes.default.svc.cluster.local";
    for rtype in [Rtype::AXFR, Rtype::IXFR] {
        assert_eq!(rcode(&question(name, rtype, Class::IN, None)), Rcode::REFUSED);
    }
    assert_eq!(rcode(&question("version.bind", Rtype::TXT, Class::CH, None)), Rcode::REFUSED);
    let mut later = question(name, Rtype::A, Class::IN, Some(1232));
    let version = later.len() - 5;
    later[version] = 1;
    let answer = ask(&SERVER, &later, Protocol::Udp).unwrap();
    let opt = Message::from_slice(&answer).unwrap().opt().unwrap();
    assert_eq!(opt.rcode(Message::from_slice(&answer).unwrap().header()).to_int(), 16, "BADVERS");
}

fn name() -> impl Strategy<Value = String> {
    let label = prop_oneof![
        Just("svc"),
        Just("pod"),
        Just("shop"),
        Just("default"),
        Just("db"),
        Just("crowd"),
        Just("_tcp"),
        Just("_http"),
        Just("loop-1"),
        Just("*"),
        Just("10-88-0-5"),
        Just("arpa"),
        Just("in-addr"),
        Just("10"),
        Just("x"),
    ];
    (prop::collection::vec(label, 0..7), any::<bool>()).prop_map(|(labels, inside)| {
        let end = if inside { "cluster.local" } else { "." };
        format!("{}.{end}", labels.join(".")).trim_start_matches('.').replace("..", ".").to_owned()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    /// A sound question with some bytes changed, or cut off, or with others behind it.
    #[test]
    fn no_packet_ends_the_service(
        name in name(),
        rtype in 0..300_u16,
        udp_bytes in prop::option::of(any::<u16>()),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        cut in prop::option::of(any::<prop::sample::Index>()),
        more in prop::collection::vec(any::<u8>(), 0..30),
    ) {
        let name = if name.is_empty() { ".".into() } else { name };
        let mut packet = question(&name, Rtype::from_int(rtype), Class::IN, udp_bytes);
        for (position, byte) in changes {
            let position = position.index(packet.len());
            packet[position] = byte;
        }
        if let Some(cut) = cut {
            packet.truncate(cut.index(packet.len()));
        }
        packet.extend(more);
        for (protocol, bytes_max) in [(Protocol::Udp, 1232), (Protocol::Tcp, 65_535)] {
            let Some(answer) = ask(&SERVER, &packet, protocol) else { continue };
            prop_assert!(answer.len() <= bytes_max);
            let message = Message::from_slice(&answer).unwrap();
            prop_assert!(message.header().qr());
            prop_assert_eq!(message.header().id().to_be_bytes(), [packet[0], packet[1]]);
            for record in message.answer().unwrap().chain(message.authority().unwrap()) {
                prop_assert!(record.is_ok());
            }
        }
        prop_assert_eq!(SERVER.metrics.panics.load(Relaxed), 0);
    }

    #[test]
    fn no_noise_ends_the_service(mut packet in prop::collection::vec(any::<u8>(), 0..200), question in any::<bool>()) {
        if question && packet.len() > 12 {
            packet[2..12].copy_from_slice(&[1, 0, 0, 1, 0, 0, 0, 0, 0, 1]);
        }
        ask(&SERVER, &packet, Protocol::Udp);
        prop_assert_eq!(SERVER.metrics.panics.load(Relaxed), 0);
    }
}
