//! Short expressions whose types or values hold one part many times.

use keelstone_cel::{Env, Error, Inputs, Program, constants::NESTING_MAX};

fn compile(text: &str) -> Result<Program, String> {
    Program::compile(&Env::default().with_bindings(), text).map_err(|issues| issues.to_string())
}

fn run(text: &str) -> Result<String, Error> {
    compile(text).unwrap().run(&Inputs::default()).map(|value| value.to_string())
}

/// Binds `x` to `first`, then so many times to `next`, and evaluates `result`.
fn rebound(first: &str, next: &str, times: usize, result: &str) -> String {
    format!("cel.bind(x, {first}, {}{result}{})", format!("cel.bind(x, {next}, ").repeat(times), ")".repeat(times))
}

#[test]
fn types_that_double_or_nest_are_refused() {
    // The types of `a1` to `a40` are learned last, each as twice the next.
    let bindings: String = (1..=40).map(|n| format!("cel.bind(a{n}, [], ")).collect();
    let facts: String = (1..40).map(|n| format!("a{n} == [{{a{next}: a{next}}}] && ", next = n + 1)).collect();
    for text in [
        format!("[1]{}", ".map(x, {x: x})".repeat(40)),
        rebound("1", "{x: x}", 40, "x == x"),
        format!("{bindings}{facts}true{}", ")".repeat(40)),
        rebound("1", "[[[[[[[[[[x]]]]]]]]]]", 51, "true"),
    ] {
        assert!(compile(&text).unwrap_err().contains("the types of the expression are too large"), "{text}");
    }
    assert!(compile(&rebound("1", "{x: x}", 10, "x == x")).is_ok());
}

#[test]
fn values_that_double_are_over_their_cost() {
    assert_eq!(run(&rebound("dyn(1)", "dyn([x, x])", 10, "x == x")).as_deref(), Ok("true"));
    assert_eq!(run(&rebound("dyn(1)", "dyn([x, x])", 40, "x == x")), Err(Error::Cost));
    assert_eq!(run(&rebound("[lists.range(100000)]", "x + x", 18, "size(x)")), Err(Error::Cost));
}

#[test]
fn a_long_text_in_many_places_is_weighed_when_it_is_read() {
    let texts = |result: &str| {
        rebound("'aaaaaaaa'", "x + x", 14, &format!("cel.bind(y, lists.range(5000).map(i, x), {result})"))
    };
    assert_eq!(run(&texts("size(y)")).as_deref(), Ok("5000"));
    for result in ["y", "y == y", "'%s'.format([y])", "{1: 1}[dyn(y)]"] {
        assert_eq!(run(&texts(result)), Err(Error::Cost), "{result}");
    }
}

#[test]
fn values_nest_up_to_the_bound() {
    let nested = |tens: u32| run(&rebound("dyn(1)", "dyn([[[[[[[[[[x]]]]]]]]]])", tens as usize, "x == x"));
    assert_eq!(nested(NESTING_MAX / 10).as_deref(), Ok("true"));
    assert!(nested(NESTING_MAX / 10 + 1).unwrap_err().to_string().contains("more than 500 levels deep"));
}

#[test]
fn texts_that_functions_make_are_weighed() {
    assert_eq!(run(&rebound("dyn('a')", "dyn(x + x)", 20, "size(x)")).as_deref(), Ok("1048576"));
    assert_eq!(run(&rebound("dyn('a')", "dyn(x + x)", 40, "size(x)")), Err(Error::Cost));
    for each in ["x + x", "bytes(x)", "'aaaa'.replace('a', x)"] {
        let many = format!("lists.range(1000).map(i, {each}).size()");
        assert_eq!(run(&rebound("dyn('a')", "dyn(x + x)", 20, &many)), Err(Error::Cost), "{each}");
    }
}
