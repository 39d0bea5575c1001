//! The `.slt` scripts of `tests/slt`, against Shanghai and against PostgreSQL. `SHANGHAI_SLT=query.slt` selects one.
//!
//! A script whose first line begins with `# PostgreSQL 18` is replayed on that version, and any other on 15.

use crate::{binary, file};
use testkit::{NodeProcess, Postgres, Server, psql, slt};

async fn run_all(server: &Server, server_for_18: &Server) {
    let mut scripts: Vec<_> = std::fs::read_dir(file("tests/slt"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "slt"))
        .collect();
    if let Some(selected) = std::env::var_os("SHANGHAI_SLT") {
        scripts.retain(|path| path.file_name() == Some(&selected));
    }
    scripts.sort();
    assert!(!scripts.is_empty(), "no such script in tests/slt");
    let mut failures = Vec::new();
    for script in scripts {
        let name = script.file_stem().unwrap().to_string_lossy().into_owned();
        let needs_18 = std::fs::read_to_string(&script).unwrap().starts_with("# PostgreSQL 18");
        let server = if needs_18 { server_for_18 } else { server };
        psql(server, &format!("CREATE DATABASE \"slt_{name}\""));
        if let Err(failure) = slt::run(&server.with_database(&format!("slt_{name}")), &script).await
        {
            failures.push(format!("{}: {failure}", script.display()));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_pass_on_shanghai() {
    let mut node = NodeProcess::new(binary(), Vec::new(), &["-c", "privileges=enforced"]);
    node.start();
    node.wait_ready();
    run_all(&node.server(), &node.server()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_pass_on_postgresql() {
    let (postgres, postgres_18) = (Postgres::start(), Postgres::start_18());
    run_all(&postgres.server(), &postgres_18.server()).await;
}
