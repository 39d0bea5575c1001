//! Random definitions and schema changes (`tests/definitions`): each definition must keep doing what it does in
//! PostgreSQL, also after `pg_dump` and a restore.
//!
//! `SHANGHAI_SEED` is the first seed, in place of 1 or, in the soak, of the current time.

use crate::{file, node, soak};

use std::collections::BTreeSet;
use std::path::Path;
use std::time::UNIX_EPOCH;
use testkit::{Major, Postgres, psql};

#[test]
fn random_definitions_keep_their_meaning_through_changes_and_dumps() {
    let (postgres, node) = (Postgres::start(), node());
    psql(&node.server(), "ALTER SYSTEM SET privileges = 'enforced'");
    let seeds = if soak() { "2000" } else { "20" };
    let default_seed = if soak() { UNIX_EPOCH.elapsed().unwrap().as_secs() } else { 1 };
    let seed = std::env::var("SHANGHAI_SEED").unwrap_or_else(|_| default_seed.to_string());
    let output = node
        .server()
        .command_of(Major::V18, file("tests/definitions/run").to_str().unwrap())
        .args(["--reference", &postgres.server().url(), "--shanghai", &node.server().url()])
        .args(["--seed", &seed, "--seeds", seeds])
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "SHANGHAI_SEED={seed}\n{report}\n{}", node.log_tail());
    let tried = report.lines().find_map(|line| line.strip_prefix("-- kinds: ")).unwrap();
    assert_eq!(
        tried.split(' ').map(str::to_owned).collect::<BTreeSet<_>>(),
        stored_fields(&["BoundSql"]),
        "each field that holds SQL needs a generator in KINDS of tests/definitions/scenario.py"
    );
    assert!(report.contains(&format!("-- {seeds} seeds")), "{report}");
    assert!(
        report.contains(" seeds restored") && !report.contains(" 0 seeds restored"),
        "{report}"
    );
}

#[test]
fn no_descriptor_holds_sql_as_a_plain_string() {
    let listed = std::fs::read_to_string(file("tests/definitions/plain_fields.txt")).unwrap();
    let listed: BTreeSet<String> =
        listed.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect();
    let mut found = stored_fields(&["String", "str"]);
    found.retain(|field| field != "BoundSql" && field.rsplit('.').next() != Some("name"));
    let differing = Vec::from_iter(found.symmetric_difference(&listed));
    assert!(
        differing.is_empty(),
        "{differing:?}: a field with SQL must be a BoundSql; tests/definitions/plain_fields.txt lists the others"
    );
}

/// The fields and variants of the catalog's serialized types whose own types mention one of `types`, as `Type.field`.
fn stored_fields(types: &[&str]) -> BTreeSet<String> {
    let homes = ["catalog/src", "catalog/schema_changes/src", "sql/syntax/src/schema.rs"];
    let source = homes.map(|home| sources(&file(home))).concat();
    let (mut fields, mut item, mut is_serialized) = (BTreeSet::new(), None, false);
    for line in source.lines().filter(|line| !line.trim_start().starts_with("//")) {
        let words = line.split(|c: char| !c.is_alphanumeric() && c != '_');
        let words =
            Vec::from_iter(words.filter(|word| !["", "pub", "crate", "super"].contains(word)));
        let has_type = |rest: &[&str]| rest.iter().any(|word| types.contains(word));
        match (item, &words[..]) {
            (None, ["struct" | "enum" | "type", name, rest @ ..]) => {
                let is_stored = std::mem::take(&mut is_serialized)
                    || source.contains(&format!("Serialize for {name} "));
                item = (is_stored && line.ends_with('{')).then(|| (*name, indentation(line)));
                fields.extend((is_stored && has_type(rest)).then(|| (*name).to_owned()));
            }
            (None, ["use" | "impl" | "fn", ..]) => {}
            (None, words) => is_serialized |= words.contains(&"Serialize"),
            (Some((_, depth)), []) if line.trim() == "}" && indentation(line) == depth => {
                item = None
            }
            (Some((name, _)), [field, rest @ ..]) if *field != "serde" && has_type(rest) => {
                fields.insert(format!("{name}.{field}"));
            }
            (Some(_), _) => {}
        }
    }
    fields
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Without the frozen layout of version 1.
fn sources(path: &Path) -> String {
    if path.ends_with("version1.rs") {
        String::new()
    } else if path.is_dir() {
        path.read_dir().unwrap().map(|entry| sources(&entry.unwrap().path())).collect()
    } else {
        std::fs::read_to_string(path).unwrap()
    }
}
