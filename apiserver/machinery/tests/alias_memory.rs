//! The memory that a body with aliases costs. One test, so that nothing else uses memory meanwhile.

use keelstone_machinery::codec;

/// A value of this process's status, in KiB.
#[allow(clippy::disallowed_methods, reason = "the kernel counts better than the test could")]
fn status_kib(name: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    line.trim_matches(|c: char| !c.is_ascii_digit()).parse().unwrap()
}

#[test]
fn aliases_cannot_fill_the_memory() {
    let text = format!("a: &a \"{}\"\nb:\n{}", "x".repeat(1 << 20), "- *a\n".repeat(1000));
    let layers: String =
        (1..12).map(|n| format!("l{n}: &l{n} [{}]\n", vec![format!("*l{}", n - 1); 9].join(","))).collect();
    let maps = format!("l0: &l0 {{a: b}}\n{layers}");
    let before_kib = status_kib("VmRSS:");
    for body in [text, maps] {
        assert_eq!(codec::decode_yaml(body.as_bytes()).unwrap_err().code, 400);
    }
    let grown_kib = status_kib("VmHWM:") - before_kib;
    assert!(grown_kib < 16 * 1024, "{grown_kib} KiB");
}
