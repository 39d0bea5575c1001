//! Compares the system catalogs with those of a running PostgreSQL 18. `catalog_parity.sql` has the queries.
//!
//! Every object of PostgreSQL is either here with the same properties, or in the list of `sql_error::absent`.

use sql_error::absent::{self, Kind};
use std::collections::{BTreeMap, BTreeSet};
use testkit::{Postgres, Server, output_of, psql};

/// Properties by entry.
type Objects = BTreeMap<String, String>;

/// What differs on purpose: a kind, an entry, and its properties here.
const DIFFERENCES: &[(&str, &str, &str)] = &[
    // Released programs get a bigint.
    ("function", "pg_current_xact_id()", "int8 f volatility=s strict=true set=false"),
    ("function", "pg_current_xact_id_if_assigned()", "int8 f volatility=s strict=true set=false"),
    // Access lists are arrays of text.
    ("function", "acldefault(char,oid)", "_text f volatility=i strict=true set=false"),
    ("function", "makeaclitem(oid,oid,text,bool)", "text f volatility=i strict=true set=false"),
    ("function", "pg_get_acl(oid,oid,int4)", "_text f volatility=s strict=true set=false"),
    // It has two values.
    ("setting", "default_table_access_method", "enum"),
    // No setting has both a unit and fractions.
    ("setting", "autovacuum_vacuum_cost_delay", "integer ms"),
    ("setting", "vacuum_cost_delay", "integer ms"),
];

/// Built-in functions that return a record give it as a set of one row.
const SINGLE_ROWS: &[&str] = &[
    "json_to_record",
    "jsonb_to_record",
    "pg_create_logical_replication_slot",
    "pg_get_sequence_data",
    "pg_identify_object",
    "pg_replication_slot_advance",
];

/// The types of system columns that differ: PostgreSQL's, and the one here.
const COLUMN_TYPES: &[(&str, &str)] = &[
    ("pg_node_tree", "text"),
    ("aclitem[]", "text[]"),
    ("anyarray", "text"),
    ("xid", "bigint"),
    ("inet", "text"),
];

fn objects(server: &Server, kind: &str) -> Objects {
    let all = include_str!("catalog_parity.sql");
    let query = all.split_once(&format!("-- {kind}\n")).unwrap().1.split_once(";\n").unwrap().0;
    let rows = psql(server, query);
    let pairs = rows.lines().map(|line| line.rsplit_once('|').unwrap());
    pairs.map(|(entry, properties)| (entry.to_owned(), properties.to_owned())).collect()
}

fn name_of(signature: &str) -> &str {
    signature.split('(').next().unwrap()
}

/// A function of which no overload is here is listed by the numbers of arguments that its `calls` can have.
fn as_listed(kind: Kind, entry: &str, ours: &Objects, calls: &Objects) -> Vec<String> {
    let name = name_of(entry);
    if kind != Kind::Function || ours.keys().any(|own| name_of(own) == name) {
        return vec![entry.to_owned()];
    }
    calls.keys().filter(|call| call.split('/').next() == Some(name)).cloned().collect()
}

fn agrees(kind: &str, entry: &str, theirs: &str, ours: &str) -> bool {
    match DIFFERENCES.iter().find(|own| (own.0, own.1) == (kind, entry)) {
        Some((.., expected)) => ours == *expected && ours != theirs,
        None if SINGLE_ROWS.contains(&name_of(entry)) => {
            ours.replace("set=true", "set=false") == theirs
        }
        None => ours == theirs,
    }
}

#[test]
fn each_object_of_postgresql_is_here_or_listed_as_absent() {
    let (postgres, node) = (Postgres::start(), crate::node());
    let (calls, mut faults) = (objects(&postgres.server(), "call"), Vec::new());
    for kind in Kind::ALL {
        let word = kind.word();
        let [theirs, ours] = [postgres.server(), node.server()].map(|own| objects(&own, word));
        let mut lacking = BTreeSet::new();
        for (entry, properties) in &theirs {
            match ours.get(entry) {
                Some(own) if agrees(word, entry, properties, own) => {}
                Some(own) => {
                    faults.push(format!("{word} {entry} has \"{own}\" for \"{properties}\""))
                }
                None => lacking.extend(as_listed(kind, entry, &ours, &calls)),
            }
        }
        // It belongs to fuzzystrmatch.
        let listed = absent::entries(kind).filter(|entry| *entry != "daitch_mokotoff/1");
        let listed: BTreeSet<String> = listed.map(str::to_owned).collect();
        faults.extend(
            (&lacking - &listed).iter().map(|entry| format!("absent.txt lacks {word} {entry}")),
        );
        faults.extend(
            (&listed - &lacking).iter().map(|entry| format!("{word} {entry} is not absent")),
        );
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn system_relations_have_the_columns_of_postgresql() {
    let (postgres, node) = (Postgres::start(), crate::node());
    let [theirs, ours] = [postgres.server(), node.server()].map(|own| objects(&own, "column"));
    assert!(theirs.len() > 2000);
    let differs = |(entry, properties): &(&String, &String)| {
        let (number, ty) = properties.split_once(' ').unwrap();
        let substitute = COLUMN_TYPES.iter().find(|(own, _)| *own == ty);
        let substitute = substitute.map(|(_, own)| format!("{number} {own}"));
        let own = ours.get(*entry);
        // It keeps the columns of 15 that 18 has dropped, because released programs read them.
        if entry.starts_with("pg_catalog.pg_stat_bgwriter.") {
            return own.is_none_or(|own| !own.ends_with(ty));
        }
        !absent::contains(Kind::Relation, entry.rsplit_once('.').unwrap().0)
            && own != Some(properties)
            && own.is_none_or(|own| Some(own) != substitute.as_ref())
    };
    let faults = theirs.iter().filter(differs).map(|(entry, own)| (entry, own, ours.get(entry)));
    assert_eq!(Vec::from_iter(faults), []);
}

#[test]
fn what_is_absent_is_refused_by_name() {
    let node = crate::node();
    let mut statements = Vec::new();
    // The binder answers the first itself, and takes the others for casts, which any type has.
    let answered = ["pg_collation_for/1", "bpchar/1", "name/1", "text/1", "varchar/1"];
    for entry in absent::entries(Kind::Function).filter(|entry| !answered.contains(entry)) {
        let Some((name, count)) = entry.split_once('/') else { continue };
        let arguments = vec!["NULL::void"; count.parse().unwrap()].join(", ");
        statements.push((format!("SELECT pg_catalog.\"{name}\"({arguments})"), name));
    }
    let of = |kind, before: &'static str| {
        absent::entries(kind).map(move |name| (format!("{before}{name}"), name))
    };
    statements.extend(of(Kind::Relation, "TABLE ").chain(of(Kind::Setting, "SHOW ")));
    let castable = ["xid8", "pg_node_tree"];
    statements.extend(of(Kind::Type, "SELECT NULL::").filter(|(_, name)| !castable.contains(name)));

    let script = tempfile::NamedTempFile::new().unwrap();
    let lines = Vec::from_iter(
        statements.iter().map(|(sql, _)| format!("{sql};\n\\echo :SQLSTATE :LAST_ERROR_MESSAGE\n")),
    );
    std::fs::write(&script, lines.concat()).unwrap();
    let answers =
        output_of(node.server().psql().args(["-Xq", "-o", "/dev/null", "-f"]).arg(script.path()))
            .unwrap();
    assert_eq!(answers.lines().count(), statements.len());
    let is_refusal =
        |answer: &str, name: &str| answer.starts_with("0A000") && answer.contains(name);
    let others = statements
        .iter()
        .zip(answers.lines())
        .filter(|((_, name), answer)| !is_refusal(answer, name));
    assert_eq!(Vec::from_iter(others), []);
}
