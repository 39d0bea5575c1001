//! `set_config` takes a causal token as a parameter.

use crate::harness::{Client, Database};
use core_domain::token::Dot;
use core_domain::{CausalToken, ClusterId, NodeId, Timestamp, TimestampOracle};

const SET_TOKEN: &str = "select set_config('causal_token', $1, false)";

async fn token_of(db: &Database, client: &mut Client) -> CausalToken {
    let shown = client.run("show causal_token").await;
    let text = shown.lines().next().unwrap();
    let record = db.record();
    CausalToken::open(text, &record.token_key, record.cluster, Timestamp(u64::MAX)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_session_takes_over_the_token_and_keeps_it_after_a_rollback() {
    let db = Database::new();
    let mut c = db.connect().await;
    c.run("begin isolation level repeatable read; select 1").await;
    db.connect().await.run("create table t (id int)").await;
    let dots = vec![Dot { node: NodeId(2), incarnation: 1, counter: 5 }];
    let record = db.record();
    let given =
        CausalToken { cluster: record.cluster, timestamp: db.kv.now().await.unwrap(), dots };
    assert!(token_of(&db, &mut c).await.timestamp < given.timestamp);

    let (set, text) = (c.prepare(SET_TOKEN).await, given.seal(&record.token_key));
    assert_eq!(c.execute(&set, &[&text]).await, format!("{text}\nSELECT 1"));
    c.run("rollback").await;
    let taken = token_of(&db, &mut c).await;
    assert!(taken.timestamp >= given.timestamp);
    assert_eq!(taken.dots, given.dots);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_checked_as_set_checks_it() {
    let db = Database::new();
    let (mut c, record) = (db.connect().await, db.record());
    let set = c.prepare(SET_TOKEN).await;
    let seal = |cluster, timestamp| {
        let (cluster, timestamp) = (ClusterId(cluster), Timestamp(timestamp));
        CausalToken { cluster, timestamp, dots: vec![] }.seal(&record.token_key)
    };
    for token in ["nonsense", &seal(record.cluster.0 ^ 1, 1), &seal(record.cluster.0, u64::MAX)] {
        let refused = c.execute(&set, &[token]).await;
        assert!(refused.starts_with("ERROR 22023"), "{refused}");
        assert_eq!(refused, c.run(&format!("set causal_token = '{token}'")).await);
    }
    assert_eq!(c.execute(&set, &[""]).await, "\nSELECT 1");
    let reset = c.run("select set_config('causal_token', null, false)").await;
    assert!(reset.starts_with("ERROR 55P02"), "{reset}");
}
