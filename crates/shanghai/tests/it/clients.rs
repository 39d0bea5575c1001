//! Drivers, ORMs and tools (`tests/clients`). Each script must pass on PostgreSQL and on Shanghai,
//! and must print the same reflected schema on both. The job queues run on three nodes.

use crate::{binary, file, node};
use testkit::{NodeProcess, Postgres, Server, output_of};

macro_rules! clients {
    ($($client:ident),*) => {
        $(#[test]
        fn $client() {
            compare(stringify!($client), &[node()]);
        })*
    };
}

clients!(
    activerecord,
    adbc,
    asyncpg,
    dbt,
    django,
    jdbc,
    kysely,
    pgcli,
    pgvector,
    pg_logical_replication,
    psycopg2_feed,
    sequelize,
    sqlalchemy,
    typeorm
);

#[test]
fn procrastinate_does_each_job_once() {
    compare("procrastinate", &three_nodes());
}

#[test]
fn pg_boss_does_each_job_once() {
    compare("pg_boss", &three_nodes());
}

fn three_nodes() -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    for node in &mut nodes {
        node.wait_ready();
    }
    nodes
}

fn compare(client: &str, nodes: &[NodeProcess]) {
    let postgres = Postgres::start();
    let expected = run(client, "PostgreSQL", &[postgres.server()]);
    let got = run(client, "Shanghai", &Vec::from_iter(nodes.iter().map(NodeProcess::server)));
    assert!(!expected.is_empty());
    for (expected, got) in expected.lines().zip(got.lines()) {
        assert_eq!(expected, got, "PostgreSQL on the left, Shanghai on the right");
    }
    assert_eq!(expected, got);
}

fn run(client: &str, server_name: &str, servers: &[Server]) -> String {
    let ports = Vec::from_iter(servers.iter().map(|server| server.port.to_string())).join(",");
    let mut command = servers[0].command(file("tests/clients/run").to_str().unwrap());
    output_of(command.arg(client).env("NODE_PORTS", ports))
        .unwrap_or_else(|error| panic!("on {server_name}: {error}"))
}
