//! Imports run one way, between crates and between the top-level modules of a crate.

use super::{crates, root, rust_files};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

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

/// For each file of the top-level `module` under `sources`, the other top-level names that its `part` refers to.
fn imports_of(
    sources: &Path,
    module: &str,
    part: fn(&str) -> &str,
) -> Vec<(PathBuf, BTreeSet<String>)> {
    let folder = sources.join(module);
    let mut files = Vec::from_iter(Some(folder.with_extension("rs")).filter(|file| file.exists()));
    if folder.is_dir() {
        rust_files(&folder, &mut files);
    }
    let imports = files.into_iter().map(|file| {
        let path = file.strip_prefix(sources).unwrap().to_owned();
        let depth = path.components().count() - usize::from(path.ends_with("mod.rs"));
        let mut names = top_level_names(part(&fs::read_to_string(&file).unwrap()), depth);
        names.remove(module);
        (path, names)
    });
    imports.collect()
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
            "edge_layers",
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
            "counters",
            "reserves",
            "disk_space",
            "hints",
            "reclaim",
            "lock_horizon",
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
            "raft_runtime",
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
        let present: BTreeSet<String> = top_level_modules(&sources);
        let declared: BTreeSet<String> = order.iter().map(|module| (*module).to_owned()).collect();
        assert_eq!(present, declared, "modules of {name}: MODULE_ORDERS on the right");
        for (at, module) in order.iter().enumerate() {
            for (path, mut names) in imports_of(&sources, module, |all| all) {
                names.retain(|imported| !order[at + 1..].contains(&imported.as_str()));
                if !names.is_empty() {
                    violations.push(format!("{name}/src/{} imports {names:?}", path.display()));
                }
            }
        }
    }
    assert!(violations.is_empty(), "not below the importing module:\n{}", violations.join("\n"));
}

fn top_level_modules(sources: &Path) -> BTreeSet<String> {
    fs::read_dir(sources)
        .unwrap()
        .map(|entry| entry.unwrap().path().file_stem().unwrap().to_string_lossy().into_owned())
        .filter(|module| module != "lib")
        .collect()
}

fn without_tests(source: &str) -> &str {
    source.split("#[cfg(test)]\nmod tests {").next().unwrap()
}

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// Each module's imports. A name that `lib.rs` re-exports counts as its module, and any other as `lib`.
fn import_graph(sources: &Path) -> BTreeMap<String, BTreeSet<String>> {
    let modules = top_level_modules(sources);
    let lib = fs::read_to_string(sources.join("lib.rs")).unwrap();
    let lines = without_tests(&lib).lines().map(str::trim);
    let lib = Vec::from_iter(lines.filter(|line| !line.starts_with(['/', '#']))).join(" ");
    let mut homes = BTreeMap::from_iter(modules.iter().map(|name| (name.as_str(), name.as_str())));
    let mut used_by_lib = Vec::new();
    for item in lib.split(';') {
        let item_words = words(item).filter(|word| !["pub", "crate", "self"].contains(word));
        match &Vec::from_iter(item_words)[..] {
            ["mod", _] => {}
            ["use", home, names @ ..] if !item.contains('*') => {
                for name in names {
                    homes.entry(*name).or_insert(*home);
                }
            }
            other => used_by_lib.extend_from_slice(other),
        }
    }
    let used_by_lib = used_by_lib.iter().filter_map(|word| homes.get(word));
    let mut graph = BTreeMap::from([
        ("lib".to_owned(), used_by_lib.map(|home| (*home).to_owned()).collect()),
        ("*".to_owned(), modules.clone()),
    ]);
    homes.insert("*", "*");
    for module in &modules {
        let imports = imports_of(sources, module, without_tests)
            .into_iter()
            .filter(|(path, _)| !path.iter().any(|part| part == "tests" || part == "tests.rs"))
            .flat_map(|(_, names)| names)
            .map(|name| (*homes.get(name.as_str()).unwrap_or(&"lib")).to_owned());
        graph.insert(module.clone(), imports.filter(|home| home != module).collect());
    }
    graph
}

/// The part of `graph` that is on or between cycles.
fn cycles(mut graph: BTreeMap<String, BTreeSet<String>>) -> BTreeMap<String, BTreeSet<String>> {
    loop {
        let before = graph.clone();
        graph.retain(|module, imports| {
            imports.retain(|import| before.contains_key(import));
            !imports.is_empty() && before.values().any(|others| others.contains(module))
        });
        if graph == before {
            return graph;
        }
    }
}

#[test]
fn a_cycle_is_found_through_the_crate_root() {
    for (lib, expected) in [
        ("pub use a::{Other, Thing};", "a b"),
        ("pub use a::*;", "a b lib"),
        ("pub struct Thing(a::Part);", "a b lib"),
        ("pub use c::Thing;", ""),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let files = [("lib", lib), ("a", "use crate::b;"), ("b", "use crate::Thing;"), ("c", "")];
        for (module, source) in files {
            fs::write(dir.path().join(module).with_extension("rs"), source).unwrap();
        }
        let found = Vec::from_iter(cycles(import_graph(dir.path())).into_keys());
        assert_eq!(found.join(" "), expected, "{lib}");
    }
}

#[test]
fn modules_of_sql_crates_import_one_way() {
    let mut violations = Vec::new();
    for (name, (dir, _)) in crates() {
        if ["sql", "catalog"].iter().any(|layer| dir.starts_with(root().join(layer))) {
            for (module, imports) in cycles(import_graph(&dir.join("src"))) {
                violations.push(format!("{name}::{module} imports {imports:?}"));
            }
        }
    }
    assert!(violations.is_empty(), "modules in a cycle:\n{}", violations.join("\n"));
}
