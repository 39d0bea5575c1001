//! Limits on the size of a crate, a type and a trait.

use super::{crates, rust_files};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

const CRATE_LINES_MAX: usize = 35_000;
const TYPE_METHODS_MAX: usize = 150;
const TRAIT_METHODS_MAX: usize = 25;

fn source_of(dir: &Path) -> String {
    let mut files = Vec::new();
    rust_files(&dir.join("src"), &mut files);
    files.iter().map(|file| fs::read_to_string(file).unwrap()).collect()
}

/// `type T` for the header of any `impl` of `T`, and `trait T` for that of a trait.
fn owner(header: &str) -> Option<String> {
    let mut depth = 0;
    let mut plain = header.replace("->", "");
    plain.retain(|c| {
        depth += i32::from(c == '<') - i32::from(c == '>');
        depth == 0 && c != '>'
    });
    let words = plain.split([' ', ':', '{']).filter(|word| !word.is_empty());
    match Vec::from_iter(words.take_while(|word| *word != "where"))[..] {
        ["impl", .., name] => Some(format!("type {name}")),
        ["trait", name, ..] | [_, "trait", name, ..] => Some(format!("trait {name}")),
        _ => None,
    }
}

/// Relies on rustfmt's indentation.
fn methods(source: &str) -> BTreeMap<String, usize> {
    let (mut counts, mut current) = (BTreeMap::new(), None);
    for line in source.lines().filter(|line| !line.trim_start().starts_with("//")) {
        match (line.strip_prefix("    "), &current) {
            (Some(member), Some(name)) => {
                let is_method = member.split(' ').take(4).any(|word| word == "fn");
                *counts.entry(String::clone(name)).or_default() += usize::from(is_method);
            }
            (None, _) if !["", "where", "{"].contains(&line) => current = owner(line),
            _ => {}
        }
    }
    counts
}

#[test]
fn methods_are_counted_across_blocks() {
    let source = "impl<'a> A<'a> {\n    pub(crate) async fn f() {\n        fn inner() {}\n    }\n}\n\
        impl<F: Fn() -> u8> From<F> for m::A<'_>\nwhere\n    F: Copy,\n{\n    fn from() {}\n}\n\
        pub trait B: Send {\n    fn f();\n\n    // fn g();\n}\nmod tests {\n    fn t() {}\n}";
    let expected = [("trait B".to_owned(), 1), ("type A".to_owned(), 2)];
    assert_eq!(Vec::from_iter(methods(source)), expected);
}

#[test]
fn no_crate_type_or_trait_is_too_large() {
    let mut violations = Vec::new();
    for (name, (dir, _)) in crates() {
        let source = source_of(&dir);
        let lines = source.lines().count();
        if lines > CRATE_LINES_MAX {
            violations.push(format!("{name} has {lines} lines"));
        }
        for (owner, count) in methods(&source) {
            let max = if owner.starts_with("trait") { TRAIT_METHODS_MAX } else { TYPE_METHODS_MAX };
            // A recursive-descent parser has a method for each rule of its grammar.
            if count > max && owner != "type Parser" {
                violations.push(format!("{name}: {owner} has {count} methods"));
            }
        }
    }
    assert!(violations.is_empty(), "too large:\n{}", violations.join("\n"));
}
