//! The house rules that a machine can check: fences hold, the crate map is the workspace's,
//! nothing unfinished is left behind. `docs.rs` checks the documentation.

mod layers;
mod sizes;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

pub fn root() -> PathBuf {
    // Asked at run time: a target directory may serve several checkouts.
    let here = std::env::var("CARGO_MANIFEST_DIR").expect("set by cargo");
    Path::new(&here).join("../..").canonicalize().expect("the workspace")
}

/// Crate name → (directory, dependencies declared in `[dependencies]`).
pub fn crates() -> BTreeMap<String, (PathBuf, BTreeSet<String>)> {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let members = manifest.split("members = [").nth(1).unwrap().split(']').next().unwrap();
    members
        .split(',')
        .map(|member| member.trim().trim_matches('"'))
        .filter(|member| !member.is_empty())
        .map(|member| {
            let dir = root().join(member);
            let text = fs::read_to_string(dir.join("Cargo.toml")).unwrap();
            let name = text.lines().find_map(|line| line.strip_prefix("name = ")).unwrap();
            let dependencies = text
                .split("[dependencies]")
                .nth(1)
                .unwrap_or_default()
                .lines()
                .skip(1)
                .take_while(|line| !line.starts_with('['))
                .filter_map(|line| line.split(['.', ' ', '=']).next())
                .filter(|dependency| !dependency.is_empty() && !dependency.starts_with('#'))
                .filter(|dependency| *dependency != "workspace_hack")
                .map(str::to_owned)
                .collect();
            (name.trim_matches('"').to_owned(), (dir, dependencies))
        })
        .collect()
}

pub fn rust_files(dir: &Path, out: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() && !path.ends_with("target") {
            rust_files(&path, out);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            out.push(path);
        }
    }
}

#[test]
fn fenced_libraries_stay_in_their_crates() {
    let fences = [
        ("pgwire", vec!["wire"]),
        ("sqlparser", vec!["syntax"]),
        ("arrow", vec!["vectorized"]),
        ("datafusion-common", vec!["vectorized"]),
        ("openraft", vec!["replication"]),
        ("rocksdb", vec!["storage"]),
    ];
    for (name, (_, dependencies)) in crates() {
        for (library, homes) in &fences {
            assert!(
                !dependencies.contains(*library) || homes.contains(&name.as_str()),
                "{name} depends on {library}, which belongs to {homes:?}"
            );
        }
    }
}

/// Rust cannot make an item public to one other crate alone.
#[test]
fn fenced_items_stay_in_their_files() {
    let fences: [(&str, &str, &[&str]); 4] = [
        (
            ".renamed(|",
            "only schema changes edit stored SQL",
            &["catalog/src/sql_text.rs", "catalog/schema_changes/src"],
        ),
        (
            "from_binder",
            "only the binder's printer makes stored SQL",
            &["catalog/src/descriptor/bound_sql.rs", "sql/binder/src/definitions"],
        ),
        (
            "ConnectParams",
            "work without a client needs Server::open_internal",
            &[
                "wire/src",
                "sql/src/lib.rs",
                "sql/session/src/lib.rs",
                "sql/session/src/connect/mod.rs",
                "sql/session/src/moves/tickets.rs",
                "sql/session/src/server/login.rs",
                "sql/session/src/session_core/mod.rs",
                "sql/session/src/worker/stand_in.rs",
            ],
        ),
        (
            "SessionCore::new",
            "work without a client needs Server::open_internal",
            &["sql/session/src/connect/mod.rs", "sql/session/src/worker/stand_in.rs"],
        ),
    ];
    let (root, mut files) = (root(), Vec::new());
    for (dir, _) in crates().values() {
        rust_files(&dir.join("src"), &mut files);
    }
    for file in files {
        let text = fs::read_to_string(&file).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        for (item, reason, homes) in fences {
            let is_home = homes.iter().any(|home| file.starts_with(root.join(home)));
            assert!(is_home || !code.contains(item), "{} uses {item}: {reason}", file.display());
        }
    }
}

#[test]
fn the_crate_map_is_the_workspaces() {
    let architecture = fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    let crates = crates();
    let mut drawn = BTreeMap::new();
    let map = architecture.split("\n## ").find(|section| section.starts_with("Crate map")).unwrap();
    for line in map.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let edges: BTreeSet<String> = cells[3]
            .split(", ")
            .filter(|edge| crates.contains_key(*edge))
            .map(str::to_owned)
            .collect();
        drawn.insert(cells[1].trim_matches('`').to_owned(), edges);
    }
    for (name, (_, dependencies)) in &crates {
        let Some(edges) = drawn.get(name) else { panic!("{name} is missing from the crate map") };
        if name == "shanghai" {
            continue; // wires all of them
        }
        let actual: BTreeSet<String> =
            dependencies.iter().filter(|d| crates.contains_key(*d)).cloned().collect();
        assert_eq!(edges, &actual, "edges of {name}: the map's on the left");
    }
    assert_eq!(drawn.len(), crates.len());
}

/// A second registration under one name silently replaces the first.
#[test]
fn services_between_nodes_have_names_of_their_own() {
    let (mut files, mut names) = (Vec::new(), BTreeSet::new());
    for (dir, _) in crates().values() {
        rust_files(&dir.join("src"), &mut files);
    }
    for file in files {
        let text = fs::read_to_string(&file).unwrap();
        for (_, name) in text.lines().filter_map(|line| line.split_once("_SERVICE: &str = ")) {
            assert!(names.insert(name.to_owned()), "{} repeats {name}", file.display());
        }
    }
    assert!(names.contains("\"raft\";"), "{names:?}");
}

#[test]
fn nothing_unfinished_is_left_behind() {
    let mut files = Vec::new();
    for (dir, _) in crates().values() {
        rust_files(&dir.join("src"), &mut files);
    }
    // Spelled apart, so that this file passes its own test.
    let unwanted = [["dbg", "!("], ["todo", "!("], ["unimplemented", "!("], ["#[ign", "ore"]];
    for file in files {
        let text = fs::read_to_string(&file).unwrap();
        for parts in &unwanted {
            let found = text.find(&parts.concat());
            assert!(found.is_none(), "{} has {}", file.display(), parts.concat());
        }
    }
}

#[test]
fn new_files_of_the_sql_layer_name_their_sqlstates() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let (exempt, conditions) =
        (read("scripts/lint-exempt.txt"), read("sql/plpgsql/src/conditions.txt"));
    let codes: BTreeSet<&str> = conditions.lines().map(|line| &line[..5]).collect();
    let mut files = Vec::new();
    for layer in ["sql", "catalog", "wire/src"] {
        rust_files(&root().join(layer), &mut files);
    }
    for file in files {
        let path = file.strip_prefix(root()).unwrap().to_str().unwrap();
        if exempt.contains(path) || path.contains("/tests") || path.ends_with("/sqlstate.rs") {
            continue;
        }
        let text = read(path);
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let bare = code.split('"').find(|literal| codes.contains(literal));
        assert_eq!(bare, None, "{path} should use sql_error::sqlstate");
    }
}

/// Operators filter the log by targets such as `sql::feeds`. The default target would change whenever a module moves.
#[test]
fn log_events_of_the_sql_layer_name_their_target() {
    let mut files = Vec::new();
    for layer in ["sql", "catalog"] {
        rust_files(&root().join(layer), &mut files);
    }
    for file in files {
        let text = fs::read_to_string(&file).unwrap();
        for level in ["trace!(", "debug!(", "info!(", "warn!(", "error!("] {
            for arguments in text.split(level).skip(1).map(str::trim_start) {
                let targets = ["target: \"sql::", "target: \"audit\""];
                let is_named = targets.iter().any(|target| arguments.starts_with(target));
                assert!(is_named, "{} has {level}..) without a target", file.display());
            }
        }
    }
}
