use super::*;

#[test]
fn what_was_released_is_still_there() {
    let faults = check(&repository()).unwrap();
    let advice = "Bring these back; a renamed or moved item leaves a #[deprecated] alias.";
    assert!(faults.is_empty(), "{advice}\n{}", faults.join("\n"));
}

/// The inventory of a tree with a Makefile and one library, `keelstone-dns`.
fn inventory_of(source: &str, makefile: &str, members: Members) -> Inventory {
    let root = tempfile::tempdir().unwrap();
    let files = [
        ("Makefile", makefile),
        (".ci/notes", ""),
        ("node/dns/Cargo.toml", "[package]\nname = \"keelstone-dns\""),
        ("node/dns/src/lib.rs", source),
    ];
    for (path, text) in files {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    inventory(root.path(), members).unwrap()
}

fn broken(released: &str, current: &str) -> Vec<String> {
    let released = Inventory::parse(&inventory_of(released, "", Members::AtFirstPath).to_string());
    let broken = released.broken_in(&inventory_of(current, "", Members::AtEveryPath));
    broken.iter().map(|(name, problem)| format!("{name} {problem}")).collect()
}

#[test]
fn only_what_other_crates_reach_is_listed() {
    let source = "
        mod hidden {
            pub struct Zone { pub name: std::string::String, size: u8 }
            pub fn unreachable() {}
        }
        mod methods {
            impl crate::hidden::Zone { pub async fn name<'a>(&'a self, n: u8) -> &'a str {} fn private() {} }
        }
        pub mod all { pub use super::*; pub enum Kind { A, B { ttl: u32 } } }
        pub use hidden::Zone;
        pub(crate) const INNER: u8 = 1;
        #[cfg(test)] pub fn for_tests() {}
        #[doc(hidden)] pub fn for_fuzzers() {}
        const METRIC: &str = \"coredns_panics_total\";";
    let listed = inventory_of(source, "up down: deps ## a: b\nname := value\n\techo a: b\n", Members::AtFirstPath);
    let expected = "keelstone_dns\tZone\tall\n\
                    keelstone_dns::Zone\tname String\tname() async(&self,u8)->&str\n\
                    keelstone_dns::all\tKind\n\
                    keelstone_dns::all::Kind\tA\tB {ttl:u32}\n\
                    make\tdown\tup\n\
                    metric\tcoredns_panics_total\n";
    assert_eq!(listed.to_string(), expected);
}

#[test]
fn a_removed_or_changed_item_is_named() {
    let released = "pub mod old { pub struct A { pub n: u8 } } pub struct B { pub n: u8 } pub fn f(n: u8) {}";
    let expected =
        ["keelstone_dns::f() was `(u8)` and is `(u16)`", "keelstone_dns::old is gone", "keelstone_dns::B::n is gone"];
    assert_eq!(broken(released, "pub struct B { n: u8 } pub fn f(n: u16) {}"), expected);
}

#[test]
fn an_alias_keeps_a_renamed_item_with_its_methods() {
    let released = "pub struct Old; impl Old { pub fn get(&self) {} } pub fn make() -> Old {}";
    let renamed = "pub struct New; impl New { pub fn get(&self) {} } pub fn make() -> New {}";
    assert_eq!(broken(released, renamed).len(), 2);
    for alias in ["#[deprecated] pub type Old = New;", "pub use self::New as Old;"] {
        assert_eq!(broken(released, &format!("{renamed} {alias}")), [""; 0]);
    }
}

#[test]
fn a_renamed_flag_or_command_needs_an_alias() {
    let program = |command: &str, flag: &str| {
        format!(
            "#[derive(Parser)] #[command(name = \"tool\")] struct Tool {{ #[command(subcommand)] command: Command }}
             enum Command {{ {command}(Box<Run>) }}
             struct Run {{ #[command(flatten)] common: Common }}
             struct Common {{ {flag}: u8 }}"
        )
    };
    let released = program("RunAll", "#[arg(long)] data_dir");
    assert_eq!(broken(&released, &program("RunAll", "#[arg(long)] dir")), ["tool run-all --data-dir is gone"]);
    assert_eq!(broken(&released, &program("Run", "#[arg(long)] data_dir")), ["tool run-all is gone"]);
    let aliased = program("#[command(alias = \"run-all\")] Run", "#[arg(long, alias = \"data-dir\")] dir");
    assert_eq!(broken(&released, &aliased), [""; 0]);
}
