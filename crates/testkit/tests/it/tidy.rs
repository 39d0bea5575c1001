//! The house rules that a machine can check: fences hold, the crate map is the workspace's,
//! nothing unfinished is left behind. `docs.rs` checks the documentation.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

pub fn root() -> PathBuf {
    // Asked at run time: a target directory may serve several checkouts.
    let here = std::env::var("CARGO_MANIFEST_DIR").expect("set by cargo");
    Path::new(&here).join("../..").canonicalize().expect("the workspace")
}

/// Crate name → (directory, dependencies declared in `[dependencies]`).
fn crates() -> BTreeMap<String, (PathBuf, BTreeSet<String>)> {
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
        ("sqlparser", vec!["planner"]),
        ("arrow", vec!["sql"]),
        ("datafusion-common", vec!["sql"]),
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
    let fences: [(&str, &str, &[&str]); 3] = [
        (
            "from_binder",
            "only the binder's printer makes stored SQL",
            &[
                "catalog/src/bound_sql.rs",
                "sql/planner/src/bind/deparse",
                "sql/planner/src/bind/typed_text.rs",
            ],
        ),
        (
            "ConnectParams",
            "work without a client needs Server::open_internal",
            &[
                "wire/src",
                "sql/src/lib.rs",
                "sql/src/server/mod.rs",
                "sql/src/server/connect.rs",
                "sql/src/server/login.rs",
                "sql/src/session/core.rs",
                "sql/src/session/worker.rs",
            ],
        ),
        (
            "SessionCore::new",
            "work without a client needs Server::open_internal",
            &["sql/src/server/connect.rs", "sql/src/session/worker.rs"],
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

/// The top-level names of its crate that `source` refers to, given how many modules deep its file is.
fn top_level_names(source: &str, file_depth: usize) -> BTreeSet<String> {
    let code: Vec<&str> =
        source.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let mut code = code.join("\n").replace("::", " :: ");
    for mark in ["{", "}", ",", ";", "(", ")", "<", ">", "&", "[", "!", "$", "|", "*"] {
        code = code.replace(mark, &format!(" {mark} "));
    }
    let tokens: Vec<&str> = code.split_whitespace().collect();
    let mut names = BTreeSet::new();
    // For each open brace, whether it began an inline module.
    let mut braces = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let rest = &tokens[at..];
        match *token {
            "{" => braces.push(at >= 2 && tokens[at - 2] == "mod"),
            "}" => drop(braces.pop()),
            "crate" if rest.get(1) == Some(&"::") => names.extend(first_segments(&rest[2..])),
            "super" => {
                let depth = file_depth + braces.iter().filter(|is_module| **is_module).count();
                if let Some(path) = rest.strip_prefix(&*["super", "::"].repeat(depth)) {
                    names.extend(first_segments(path));
                }
            }
            _ => {}
        }
    }
    names
}

/// `a` of the path `a::b`; `a` and `c` of the group `{a::{b}, c}`.
fn first_segments(path: &[&str]) -> Vec<String> {
    let (mut segments, mut depth) = (Vec::new(), 0);
    for pair in path.windows(2) {
        match pair[0] {
            "{" => depth += 1,
            "}" => depth -= 1,
            name if depth == 0 => return vec![name.to_owned()],
            _ => {}
        }
        if depth == 0 {
            break;
        }
        if depth == 1 && ["{", ","].contains(&pair[0]) && pair[1] != "}" {
            segments.push(pair[1].to_owned());
        }
    }
    segments
}

#[test]
fn every_way_to_name_a_top_level_module_is_recognized() {
    for (source, expected) in [
        ("use crate::session::Session;", "session"),
        ("use crate::{\n error::{A, B},\n server::Server,\n};", "error server"),
        ("fn f(s: &crate::Session) {}", "Session"),
        ("use crate::*;", "*"),
        ("use super::super::locks::Guard;", "locks"),
        ("mod tests { use super::super::sibling; use super::super::super::notify; }", "notify"),
        ("// crate::session\npub(crate) use super::sibling;", ""),
    ] {
        let found = Vec::from_iter(top_level_names(source, 2));
        assert_eq!(found.join(" "), expected, "{source}");
    }
}

/// For each file of the top-level `module` under `sources`, the other top-level names that it refers to.
fn imports_of(sources: &Path, module: &str) -> Vec<(PathBuf, BTreeSet<String>)> {
    let folder = sources.join(module);
    let mut files = Vec::from_iter(Some(folder.with_extension("rs")).filter(|file| file.exists()));
    if folder.is_dir() {
        rust_files(&folder, &mut files);
    }
    let imports = files.into_iter().map(|file| {
        let path = file.strip_prefix(sources).unwrap().to_owned();
        let depth = path.components().count() - usize::from(path.ends_with("mod.rs"));
        let mut names = top_level_names(&fs::read_to_string(&file).unwrap(), depth);
        names.remove(module);
        (path, names)
    });
    imports.collect()
}

#[test]
fn exec_imports_only_the_modules_below_it() {
    // The last one exists only in unit tests.
    let allowed = ["error", "cpu", "settings", "in_process_cluster"];
    let files = imports_of(&root().join("sql/src"), "exec");
    assert!(!files.is_empty());
    for (path, mut names) in files {
        names.retain(|name| !allowed.contains(&name.as_str()));
        assert!(names.is_empty(), "{} imports {names:?}; exec may use {allowed:?}", path.display());
    }
}

/// The crates of the key-value core, from the top down. Each may depend only on those after it.
const CORE_CRATES: &[&str] =
    &["query", "placement", "transactions", "replication", "storage", "cluster", "core_domain"];

/// All top-level modules of a crate, from the top down. Each may import only those after it, and must name them: an
/// import of what `lib.rs` defines or re-exports could hide a cycle.
const MODULE_ORDERS: &[(&str, &[&str])] = &[
    (
        "query",
        &[
            "coordinator",
            "placement_client",
            "outcome",
            "txn",
            "commit",
            "reads",
            "intents",
            "waits",
            "handoff",
            "timestamp",
            "routing",
            "registry",
        ],
    ),
    (
        "placement",
        &[
            "gc",
            "ranges",
            "leaders",
            "replicas",
            "pool",
            "boundaries",
            "census",
            "coordinator",
            "node",
            "liveness",
            "allocator",
        ],
    ),
    (
        "transactions",
        &[
            "tests",
            "evaluator",
            "system",
            "commit",
            "lock",
            "read",
            "context",
            "node_state",
            "state",
            "propose",
            "oracle",
            "clock",
            "oracle_record",
            "disk_space",
            "hints",
            "group",
            "request",
            "record",
            "lock_table",
        ],
    ),
    (
        "replication",
        &[
            "store",
            "replica",
            "tuning",
            "network",
            "machine",
            "snapshot",
            "observer",
            "records",
            "log",
            "raft_types",
            "command",
            "boundary",
            "error",
            "descriptor",
        ],
    ),
];

#[test]
fn core_crates_depend_only_on_those_below() {
    let crates = crates();
    for (at, name) in CORE_CRATES.iter().enumerate() {
        let (_, dependencies) = &crates[*name];
        for above in &CORE_CRATES[..at] {
            assert!(!dependencies.contains(*above), "{name} depends on {above}, which is above it");
        }
    }
}

#[test]
fn modules_of_core_crates_import_only_those_below() {
    let crates = crates();
    let mut violations = Vec::new();
    for (name, order) in MODULE_ORDERS {
        let sources = crates[*name].0.join("src");
        let present: BTreeSet<String> = fs::read_dir(&sources)
            .unwrap()
            .map(|entry| entry.unwrap().path().file_stem().unwrap().to_string_lossy().into_owned())
            .filter(|module| module != "lib")
            .collect();
        let declared: BTreeSet<String> = order.iter().map(|module| (*module).to_owned()).collect();
        assert_eq!(present, declared, "modules of {name}: MODULE_ORDERS on the right");
        for (at, module) in order.iter().enumerate() {
            for (path, mut names) in imports_of(&sources, module) {
                names.retain(|imported| !order[at + 1..].contains(&imported.as_str()));
                if !names.is_empty() {
                    violations.push(format!("{name}/src/{} imports {names:?}", path.display()));
                }
            }
        }
    }
    assert!(violations.is_empty(), "not below the importing module:\n{}", violations.join("\n"));
}
