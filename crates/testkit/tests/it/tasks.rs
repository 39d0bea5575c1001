//! No background service starts without a tracker that health reads.

use crate::tidy::{root, rust_files};
use std::collections::BTreeSet;
use std::fs;

/// A path with one of these is no part of a node.
const TEST_CODE: [&str; 5] = ["testkit", "simulator", "virtual_time", "tests", "golden"];

/// The tasks that `source` spawns without `core_domain::services`, apart from its tests.
fn untracked(source: &str) -> usize {
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code = product.lines().filter(|line| !line.trim_start().starts_with("//"));
    let code: String = code.flat_map(str::split_whitespace).collect();
    // Without an argument, it starts a process.
    let is_exempt =
        |rest: &str| ["|tracker|", "Service::", ")"].iter().any(|it| rest.starts_with(it));
    code.split("spawn(").skip(1).filter(|rest| !is_exempt(rest)).count()
}

#[test]
fn every_task_is_a_service_or_is_listed() {
    let (root, mut files) = (root(), Vec::new());
    for folder in ["crates", "sql", "wire", "catalog"] {
        rust_files(&root.join(folder), &mut files);
    }
    let found: BTreeSet<String> = files
        .iter()
        .filter_map(|file| {
            let path = file.strip_prefix(&root).unwrap().to_str().unwrap();
            let is_product =
                path.contains("/src/") && !TEST_CODE.iter().any(|it| path.contains(it));
            let count = is_product.then(|| untracked(&fs::read_to_string(file).unwrap()))?;
            (count > 0).then(|| format!("{path} {count}"))
        })
        .collect();
    let list = fs::read_to_string(root.join("crates/testkit/tests/it/tasks.txt")).unwrap();
    let lines = list.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let listed: BTreeSet<String> = lines.map(str::to_owned).collect();
    assert!(
        found == listed,
        "Start background work with Service::spawn(|tracker| ...), or list the task in tasks.txt.\nnot listed: {:?}\nnot found: {:?}",
        Vec::from_iter(found.difference(&listed)),
        Vec::from_iter(listed.difference(&found)),
    );
}
