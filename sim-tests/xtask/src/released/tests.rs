use super::*;

#[test]
fn what_was_released_is_still_there() {
    let faults = check(&repository()).unwrap();
    let advice = "Restore these. A renamed or moved item leaves a #[deprecated] alias. A new field or variant goes into \
                  a new #[non_exhaustive] type, and a new trait method needs a default.";
    assert!(faults.is_empty(), "{advice}\n{}", faults.join("\n"));
}

/// A tree with a Makefile and one library, `keelstone-dns`.
fn tree(source: &str, makefile: &str) -> tempfile::TempDir {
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
    root
}

fn inventory_of(source: &str, makefile: &str, members: Members) -> Inventory {
    inventory(tree(source, makefile).path(), members).unwrap()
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
                    keelstone_dns::all::Kind\tA\tB {ttl:u32}\t{all} A,B\n\
                    make\tdown\tup\n\
                    metric\tcoredns_panics_total\n";
    assert_eq!(listed.to_string(), expected);
}

#[test]
fn a_removed_or_changed_item_is_named() {
    let released = "pub mod old { pub struct A { pub n: u8 } } pub struct B { pub n: u8 } pub fn f(n: u8) {}";
    let expected = [
        "keelstone_dns::f() was `(u8)` and is `(u16)`",
        "keelstone_dns::old is gone",
        "keelstone_dns::B::n is gone",
        "keelstone_dns::B is no longer exhaustive",
    ];
    assert_eq!(broken(released, "pub struct B { n: u8 } pub fn f(n: u16) {}"), expected);
}

#[test]
fn receivers_are_compared_and_captures_are_not() {
    let with = |method: &str| format!("pub struct A; impl A {{ pub fn {method} {{}} }}");
    let released = with("f<T>(&self) -> Option<impl Send>");
    assert_eq!(broken(&released, &with("f<'a, T>(&'a self) -> Option<impl Send + use<'a, T>>")), [""; 0]);
    for receiver in ["&mut self", "self", "self: Arc<Self>"] {
        assert_eq!(broken(&released, &with(&format!("f<T>({receiver}) -> Option<impl Send>"))).len(), 1, "{receiver}");
    }
}

fn added(member: &str) -> [String; 1] {
    [format!("keelstone_dns::{member} is a new member that other crates must name")]
}

#[test]
fn an_exhaustive_struct_cannot_gain_a_field() {
    let released = "pub struct A { pub n: u8 }";
    assert_eq!(broken(released, "pub struct A { pub m: u8, pub n: u8 }"), added("A::m"));
    assert_eq!(broken(released, "pub struct A { pub n: u8, #[doc(hidden)] pub m: u8 }"), added("A::m"));
    assert_eq!(broken("pub struct A(pub u8);", "pub struct A(pub u8, pub u8);"), added("A::1"));
    assert_eq!(broken("pub struct A {}", released), added("A::n"));
    for closed in ["pub struct A { pub n: u8, m: u8 }", "#[non_exhaustive] pub struct A { pub n: u8 }"] {
        assert_eq!(broken(released, closed), ["keelstone_dns::A is no longer exhaustive"]);
        assert_eq!(broken(closed, &closed.replace("pub n", "pub k: u8, pub n")), [""; 0]);
    }
    assert_eq!(broken(released, &format!("{released} impl A {{ pub fn get(&self) {{}} }}")), [""; 0]);
}

#[test]
fn an_exhaustive_enum_cannot_gain_a_variant() {
    let (released, open) = ("pub enum E { A }", "#[non_exhaustive] pub enum E { A }");
    assert_eq!(broken(released, "pub enum E { A, B }"), added("E::B"));
    assert_eq!(broken(released, open), ["keelstone_dns::E is no longer exhaustive"]);
    assert_eq!(broken(open, "#[non_exhaustive] pub enum E { A, B }"), [""; 0]);
}

#[test]
fn an_exhaustive_variant_cannot_gain_a_field() {
    let with = |variant: &str| format!("#[non_exhaustive] pub enum E {{ {variant} }}");
    let (released, open) = (with("A { n: u8 }"), with("#[non_exhaustive] A { n: u8 }"));
    let expected = ["keelstone_dns::E::A was `{n:u8}` and is `{n:u8,m:u8}`"];
    assert_eq!(broken(&released, &with("A { n: u8, m: u8 }")), expected);
    assert_eq!(broken(&released, &open), ["keelstone_dns::E::A was `{n:u8}` and is `{..}`"]);
    assert_eq!(broken(&open, &with("#[non_exhaustive] A { n: u8, m: u8 }")), [""; 0]);
    assert_eq!(broken(&open, &with("#[non_exhaustive] A { m: u8 }")), ["keelstone_dns::E::A::n is gone"]);
}

#[test]
fn a_trait_cannot_gain_an_item_without_a_default() {
    let with = |items: &str| format!("pub trait T {{ fn f(&self) {{}} {items} }}");
    let released = with("");
    assert_eq!(broken(&released, &with("fn g(&self);")), added("T::g()"));
    assert_eq!(broken(&released, &with("type Item;")), added("T::Item"));
    assert_eq!(broken(&released, &with("const N: u8;")), added("T::N"));
    assert_eq!(broken(&released, "pub trait T { fn f(&self); }"), added("T::f()"));
    assert_eq!(broken(&released, &with("fn g(&self) {} const N: u8 = 1;")), [""; 0]);
}

#[test]
fn an_enum_that_a_macro_declares_is_checked_like_any_other() {
    let with = |groups: &str| {
        let rule = "($(#[$about:meta])* $name:ident; $($group:ident { $($bug:ident = $id:literal),* })*) => {
            $(#[$about])* pub enum $name { $($($bug,)*)* }
            impl $name { $(pub const $group: &[$crate::$name] = &[$(Self::$bug),*];)* }
        };";
        format!("macro_rules! bugs {{ {rule} }} bugs! {{ {groups} }}")
    };
    let released = with("Bug; NONE {} OLD { A = 1, B = 2 }");
    assert_eq!(broken("pub enum Bug { A, B } impl Bug { pub const OLD: &[Bug] = &[]; }", &released), [""; 0]);
    assert_eq!(broken(&released, &with("Bug; NONE {} OLD { A = 1 }")), ["keelstone_dns::Bug::B is gone"]);
    assert_eq!(broken(&released, &with("Bug; NONE { C = 3 } OLD { A = 1, B = 2 }")), added("Bug::C"));
    let open = with("#[non_exhaustive] Bug; NONE {} OLD { A = 1, B = 2 }");
    assert_eq!(broken(&released, &open), ["keelstone_dns::Bug is no longer exhaustive"]);
}

#[test]
fn macros_are_expanded_within_each_other_up_to_a_limit() {
    let is_read = |depth: usize| {
        let rules = "() => { pub struct A; }; ($first:tt $($rest:tt)*) => { deep!($($rest)*); }";
        let source = format!("macro_rules! deep {{ {rules} }} deep!({});", "x ".repeat(depth - 1));
        inventory(tree(&source, "").path(), Members::AtEveryPath).is_ok()
    };
    assert!(is_read(super::workspace::MACRO_DEPTH_MAX));
    assert!(!is_read(super::workspace::MACRO_DEPTH_MAX + 1));
}

#[test]
fn a_public_item_in_a_macro_that_cannot_be_expanded_is_an_error() {
    let source = "macro_rules! alias { ($ty:ty) => { pub type A = $ty; } } alias!(Vec<u8>);";
    let error = inventory(tree(source, "").path(), Members::AtEveryPath).err().unwrap();
    assert_eq!(error.to_string(), "keelstone-dns: cannot expand `alias!`; see released/macros.rs");
}

#[test]
fn an_exception_covers_only_its_own_name() {
    let root = tree("pub enum E { C }", "");
    let lists = root.path().join(LISTS);
    fs::create_dir_all(&lists).unwrap();
    fs::write(lists.join("1.txt"), "keelstone_dns\tE\nkeelstone_dns::E\tA\tB\tC\n").unwrap();
    fs::write(lists.join("exceptions.txt"), "1 keelstone_dns::E\n1 keelstone_dns::E::A\n").unwrap();
    let expected = ["1 keelstone_dns::E::B is gone", "1 keelstone_dns::E is not broken: remove it from exceptions.txt"];
    assert_eq!(check(root.path()).unwrap(), expected);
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
