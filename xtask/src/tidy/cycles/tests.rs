//! The cycle check on small crates.

use super::*;

/// Checks a crate in the directory `x`. File names are relative to `x/src`.
fn errors(files: &[(&str, &str)], exceptions: &[Exception]) -> Vec<String> {
    let source = |&(name, text): &(&str, &str)| Source {
        path: Path::new("x/src").join(name),
        text: text.to_owned(),
    };
    check(&files.iter().map(source).collect::<Vec<_>>(), exceptions)
}

/// Returns whether `b`, with this text, closes a cycle with a module `a` that imports it.
fn closes_cycle(root: &str, b: &str) -> bool {
    let root = format!("mod a; mod b; {root}");
    let files = [("lib.rs", &*root), ("a.rs", "use crate::b::B; pub struct A;"), ("b.rs", b)];
    let errors = errors(&files, &[]);
    assert!(errors.iter().all(|error| error.contains("import cycle")), "{errors:?}");
    !errors.is_empty()
}

const TRIANGLE: [(&str, &str); 6] = [
    ("lib.rs", "mod a; mod b; mod c; mod outside;"),
    ("a.rs", "use crate::b::B;"),
    ("b.rs", "mod inner;"),
    ("b/inner.rs", "use super::super::c::C;"),
    ("c/mod.rs", "use crate::a::A;"),
    ("outside.rs", "use crate::a::A;"),
];

#[test]
fn cycle_is_reported_with_one_file_per_edge() {
    let expected = r#"x: import cycle among {"a", "b", "c"}
    a -> b in x/src/a.rs
    b -> c in x/src/b/inner.rs
    c -> a in x/src/c/mod.rs"#;
    assert_eq!(errors(&TRIANGLE, &[]), [expected]);
}

#[test]
fn every_form_of_import_counts() {
    for (root, b) in [
        ("", "use crate::{a::{self, A}};"),
        ("", "use super::a::A;"),
        ("", "fn f() -> Vec<crate::a::A> {}"),
        ("", "fn f() { assert!(g(x, crate::a::f())); }"),
        ("", "macro_rules! m { () => { $crate::a::A } }"),
        ("", "mod inner { use super::super::a; }"),
        ("", "#[cfg(not(test))] use crate::a;"),
        ("pub use a::A;", "use crate::A;"),
        ("pub use crate::a::A as Renamed;", "use super::Renamed;"),
        ("pub use a::*;", "use crate::A;"),
        ("pub use a::A;", "use crate::*; fn f(_: A) {}"),
    ] {
        assert!(closes_cycle(root, b), "{root} {b}");
    }
}

#[test]
fn tests_comments_and_unrelated_names_do_not_count() {
    for (root, b) in [
        ("", "#[cfg(test)] mod tests { use crate::a::A; }"),
        ("", "#[cfg(test)] use crate::a::A;"),
        ("", "impl B { #[cfg(test)] fn f(_: crate::a::A) {} }"),
        ("", "/// See [`crate::a`].\nconst S: &str = \"crate::a\";"),
        ("", "mod a {} mod inner { use super::a; }"),
        ("", "use other::a::A;"),
        ("pub use a::A; pub struct Root;", "use crate::*; fn f(_: Root) {}"),
    ] {
        assert!(!closes_cycle(root, b), "{root} {b}");
    }
}

#[test]
fn exception_must_match_the_cycle_exactly() {
    let check = |directory, modules| {
        errors(&TRIANGLE, &[Exception { directory, modules, justification: "test" }])
    };
    assert_eq!(check("x", &["c", "a", "b"]), [""; 0]);
    for errors in [
        check("x", &["a", "b"]),
        check("x", &["a", "b", "c", "outside"]),
        check("y", &["a", "b", "c"]),
    ] {
        assert_eq!(errors.len(), 2, "{errors:?}");
        assert!(errors[0].contains("import cycle") && errors[1].contains("stale exception"));
    }
}

#[test]
fn syntax_error_is_reported() {
    let errors = errors(&[("lib.rs", "mod a;"), ("a.rs", "fn")], &[]);
    assert!(errors[0].starts_with("x/src/a.rs: syntax error"), "{errors:?}");
}
