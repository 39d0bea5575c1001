//! A table keeps the hash that its cluster's version allowed when it was created.

use crate::harness::{Client, Database};

async fn create(client: &mut Client, table: &str) {
    let partition = |n| {
        format!(
            "create table {table}_{n} partition of {table} for values with (modulus 2, remainder {n})"
        )
    };
    let create = format!("create table {table} (k int[]) partition by hash (k)");
    for sql in [create, partition(0), partition(1)] {
        assert_eq!(client.run(&sql).await, "CREATE TABLE");
    }
}

/// Inserts the arrays {1} to {8}, and returns those that the first partition has taken.
async fn first_partition(client: &mut Client, table: &str) -> String {
    let insert = format!("insert into {table} select array[i] from generate_series(1, 8) i");
    assert_eq!(client.run(&insert).await, "INSERT 0 8");
    client.run(&format!("select array_agg(distinct k[1] order by k[1]) from {table}_0")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_of_format_7_keeps_its_routing_and_a_new_one_routes_as_postgresql() {
    const FORMAT_7: &str = "{2,4,7}\nSELECT 1";
    const POSTGRESQL: &str = "{3,4,5,6,7,8}\nSELECT 1";
    let database = Database::with(|options| options.cluster_version = 7);
    let mut before = database.connect().await;
    create(&mut before, "old").await;
    assert_eq!(first_partition(&mut before, "old").await, FORMAT_7);

    let upgraded = database.restart();
    upgraded.version.raise(8).unwrap();
    let mut after = upgraded.connect().await;
    create(&mut after, "new").await;
    assert_eq!(first_partition(&mut after, "new").await, POSTGRESQL);
    assert_eq!(first_partition(&mut after, "old").await, FORMAT_7);
    for key in 1..=8 {
        let count = format!("select count(*) from old where k = '{{{key}}}'");
        assert_eq!(after.run(&count).await, "2\nSELECT 1");
    }
    // By this class pg_dump knows that it must load the rows through the partitioned table.
    let rerouted = "select partrelid::regclass::text from pg_partitioned_table, pg_opclass c \
                    where c.oid = any (partclass) and opcname = 'enum_ops'";
    assert_eq!(after.run(rerouted).await, "old\nSELECT 1");
}
