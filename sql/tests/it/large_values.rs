//! What statements read and write of large values and of INCLUDE columns, and large objects in concurrent transactions.

use crate::harness::{Client, Database};
use catalog::chunks;
use core_domain::{Key, Span};

async fn with_page() -> (Database, Client) {
    let db = Database::new();
    let mut c = db.connect().await;
    c.run("create table page (id int primary key, views int, raw bytea)").await;
    assert_eq!(
        c.run("insert into page values (1, 0, repeat('ab', 100000)::bytea)").await,
        "INSERT 0 1"
    );
    (db, c)
}

async fn chunk_keys(db: &Database) -> Vec<Key> {
    let keys = db.stored(Span::all()).await.into_iter().map(|(key, _)| key);
    keys.filter(|key| key.index() == Some(chunks::CHUNKS_INDEX)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_reads_and_writes_only_the_chunks_that_it_needs() {
    let (db, mut c) = with_page().await;
    let before = chunk_keys(&db).await;
    assert_eq!(before.len(), 4);
    let txn = sql_base::records::begin(&*db.server.kv).await.unwrap();
    txn.delete(before[1].clone()).unwrap();
    txn.commit().await.unwrap();
    c.expect(&[
        ("update page set views = views + 1 where id = 1", "UPDATE 1"),
        ("update page set id = 2", "UPDATE 1"),
        (
            "select length(raw), encode(substring(raw from 199999), 'escape') from page",
            "200000|ab\nSELECT 1",
        ),
        ("select count(raw) from page where raw is not null", "1\nSELECT 1"),
        ("select raw from page where views + 0 = 7", "SELECT 0"),
        ("select raw from page order by views offset 1", "SELECT 0"),
    ])
    .await;
    assert!(c.run("select md5(raw) from page").await.starts_with("ERROR XX001"));
    assert_eq!(chunk_keys(&db).await, [0, 2, 3].map(|at| before[at].clone()));
    assert_eq!(c.run("update page set raw = repeat('c', 5000)::bytea").await, "UPDATE 1");
    assert_eq!(chunk_keys(&db).await.len(), 1);
    assert_eq!(c.run("delete from page").await, "DELETE 1");
    assert_eq!(chunk_keys(&db).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_answers_from_its_included_columns_without_blocking_foreign_keys() {
    let db = Database::new();
    let (mut c, mut other) = (db.connect().await, db.connect().await);
    c.run("create table item (id int primary key, code int, price numeric, unique (code) include (price));
        create table part (code int references item (code)); insert into item values (1, 7, 1.0)").await;
    let read = "select price from item where code between 7 and 8";
    assert!(c.run(&format!("explain {read}")).await.contains("Index Only Scan"));
    other.run("begin; insert into part values (7)").await;
    c.run("set lock_timeout = '5s'").await;
    c.expect(&[("update item set price = 1.00", "UPDATE 1"), (read, "1.00\nSELECT 1")]).await;
    assert_eq!(other.run("commit").await, "COMMIT");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_of_a_large_object_keeps_its_snapshot_and_writers_take_turns() {
    let db = Database::new();
    let (mut c, mut other) = (db.connect().await, db.connect().await);
    c.run("select lo_from_bytea(1, 'abcd')").await;
    c.run("begin; select lo_open(1, 262144), lo_open(1, 131072)").await;
    other.run("select lo_put(1, 0, 'xy')").await;
    let read = "select encode(loread(0, 9), 'escape'), encode(loread(1, 9), 'escape')";
    c.expect(&[(read, "abcd|xycd\nSELECT 1"), ("select lowrite(1, 'e')", "1\nSELECT 1")]).await;
    other.run("set lock_timeout = '50ms'").await;
    assert!(other.run("select lo_unlink(1)").await.starts_with("ERROR 55P03"));
    c.run("commit").await;
    assert_eq!(other.run("select encode(lo_get(1), 'escape')").await, "xycde\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_is_not_dropped_under_a_new_large_object() {
    let db = Database::new();
    let (mut c, mut other) = (db.connect().await, db.connect().await);
    c.run("create role clerk; select lo_create(1)").await;
    other.run("set lock_timeout = '50ms'").await;
    for statement in [
        "set local role clerk; select lo_create(2)",
        "grant select on large object 1 to clerk",
        "alter large object 1 owner to clerk",
    ] {
        c.run(&format!("begin; {statement}")).await;
        let answer = other.run("drop role clerk").await;
        assert!(answer.starts_with("ERROR 55P03"), "{statement}: {answer}");
        c.run("rollback").await;
    }
    assert_eq!(other.run("drop role clerk").await, "DROP ROLE");
}
