//! Drivers, ORMs and tools (`tests/clients`). Each script must pass on PostgreSQL and on Shanghai,
//! and must print the same reflected schema on both.

use crate::{file, node};
use testkit::{Postgres, Server, output_of};

macro_rules! clients {
    ($($client:ident),*) => {
        $(#[test]
        fn $client() {
            compare(stringify!($client));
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
    sequelize,
    sqlalchemy,
    typeorm
);

fn compare(client: &str) {
    let (postgres, node) = (Postgres::start(), node());
    let expected = run(client, "PostgreSQL", &postgres.server());
    let got = run(client, "Shanghai", &node.server());
    assert!(!expected.is_empty());
    for (expected, got) in expected.lines().zip(got.lines()) {
        assert_eq!(expected, got, "PostgreSQL on the left, Shanghai on the right");
    }
    assert_eq!(expected, got);
}

fn run(client: &str, server_name: &str, server: &Server) -> String {
    output_of(server.command(file("tests/clients/run").to_str().unwrap()).arg(client))
        .unwrap_or_else(|error| panic!("on {server_name}: {error}"))
}
