//! CREATE and DROP INDEX CONCURRENTLY, and the jobs that nodes of format 8 have stored for them.

use super::{says, stored_entries, succeeds};
use crate::harness::{Database, until};
use catalog::{Catalog, IndexState};
use core_domain::limits::Limit;
use jobs::{Goal, IndexTask, Task};
use schema_changes::CatalogChange;
use schema_changes::table::index_state::set_index_state;

const TABLE: &str = "create table t (id int primary key, a int); insert into t select i, i from generate_series(1, 500) i";
const IN_BLOCK: &str = "INDEX CONCURRENTLY cannot run inside a transaction block";

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_build_and_a_drop_leave_no_entries() {
    let database = Database::new();
    let mut c = database.connect().await;
    c.run(TABLE).await;
    c.run("set online_schema_change_min_size = 0; update t set a = 1 where id = 500").await;
    let duplicate = "ERROR 23505: could not create unique index \"i\" [Key (a)=(1) is duplicated.]";
    c.expect(&[("create unique index concurrently i on t (a)", duplicate)]).await;
    assert_eq!(stored_entries(&database).await, 0);
    c.expect(&[("create unique index concurrently i on t (a) where id < 500", "CREATE INDEX")])
        .await;
    assert_eq!(stored_entries(&database).await, 499);
    c.expect(&[("drop index concurrently i", "DROP INDEX")]).await;
    assert_eq!(stored_entries(&database).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_statements_refuse_what_postgresql_refuses() {
    let mut c = Database::new().connect().await;
    c.run(TABLE).await;
    c.run("create unique index i on t (a); create table child (a int references t (a))").await;
    for (sql, error) in [
        ("select 1; create index concurrently on t (a)", IN_BLOCK),
        ("select 1; drop index concurrently i", IN_BLOCK),
        ("drop index concurrently i, t_pkey", "0A000"),
        ("drop index concurrently i cascade", "0A000"),
        ("drop index concurrently i", "2BP01"),
        ("drop index concurrently t_pkey", "2BP01"),
        ("create index concurrently i on t (a)", "42P07"),
        ("create index concurrently if not exists i on t (a)", "already exists, skipping"),
        ("drop index concurrently if exists j", "does not exist, skipping"),
    ] {
        says(&mut c, sql, error).await;
    }
    c.run("create temp table own (a int); create materialized view v as select a from t").await;
    c.expect(&[
        ("create index concurrently on own (a)", "CREATE INDEX"),
        ("create index concurrently on v (a)", "CREATE INDEX"),
        ("select count(*) from shanghai.jobs", "0\nSELECT 1"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_index_jobs_of_an_earlier_release_are_finished() {
    // Their records have no room for a checkpoint.
    [Limit::OnlineChangeBytes, Limit::CheckpointBytes].into_iter().for_each(Limit::shrink);
    let database = Database::new();
    let (mut c, server) = (database.connect().await, &database.server);
    c.run(TABLE).await;
    for (goal, state, entries) in
        [(Goal::Create, IndexState::DeleteOnly, 501), (Goal::Drop, IndexState::WriteOnly, 0)]
    {
        succeeds(&mut c, "create unique index if not exists i on t (a)").await;
        let index =
            c.run("select 'i'::regclass::oid").await.lines().next().unwrap().parse().unwrap();
        let txn = sql_base::records::begin(&*server.kv).await.unwrap();
        let step = |newest: &Catalog| {
            let mut change = CatalogChange::new(newest, 0, 0, &[]);
            set_index_state(&mut change, index, state).map(|()| (change.finish(), ()))
        };
        server.change_catalog(&*txn, step).await.unwrap();
        txn.commit().await.unwrap();
        succeeds(&mut c, "insert into t values (501, 501) on conflict (id) do nothing").await;
        says(&mut c, "create table child (a int references t (a))", "42830").await;
        says(&mut c, "truncate t", "55006").await;

        let task = IndexTask {
            goal,
            index,
            name: "i".into(),
            lock_timeout: None,
            advisory_holder: None,
            checkpoint: None,
        };
        let job =
            server.create_job(Task::Index(task), String::new(), "shanghai".into()).await.unwrap();
        let status = format!(
            "select status, error from shanghai.jobs where job_id = {job} and finished_at is not null"
        );
        until("the job has ended", async || {
            database.connect().await.run(&status).await != "SELECT 0"
        })
        .await;
        says(&mut c, &status, "succeeded").await;
        says(&mut c, "select count(*) from pg_index where not indisvalid", "0\n").await;
        assert_eq!(stored_entries(&database).await, entries);
    }
}
