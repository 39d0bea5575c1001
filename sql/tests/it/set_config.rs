//! `set_config` takes a causal token as a parameter.

use crate::harness::{Client, Database, TOKEN_KEY};
use core_domain::token::Dot;
use core_domain::{CausalToken, ClusterId, KvStore, NodeId, Timestamp};

const SET_TOKEN: &str = "select set_config('causal_token', $1, false)";

async fn token_of(client: &mut Client) -> CausalToken {
    let shown = client.run("show causal_token").await;
    let text = shown.lines().next().unwrap();
    CausalToken::open(text, &TOKEN_KEY, ClusterId(42), Timestamp(u64::MAX)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_session_takes_over_the_token_and_keeps_it_after_a_rollback() {
    let db = Database::new();
    let mut c = db.connect().await;
    c.run("begin isolation level repeatable read; select 1").await;
    db.connect().await.run("create table t (id int)").await;
    let dots = vec![Dot { node: NodeId(2), incarnation: 1, counter: 5 }];
    let given = CausalToken { cluster: ClusterId(42), timestamp: db.kv.now().await.unwrap(), dots };
    assert!(token_of(&mut c).await.timestamp < given.timestamp);

    let (set, text) = (c.prepare(SET_TOKEN).await, given.seal(&TOKEN_KEY));
    assert_eq!(c.execute(&set, &[&text]).await, format!("{text}\nSELECT 1"));
    c.run("rollback").await;
    let taken = token_of(&mut c).await;
    assert!(taken.timestamp >= given.timestamp);
    assert_eq!(taken.dots, given.dots);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_checked_as_set_checks_it() {
    let mut c = Database::new().connect().await;
    let set = c.prepare(SET_TOKEN).await;
    let seal = |cluster, timestamp| {
        let (cluster, timestamp) = (ClusterId(cluster), Timestamp(timestamp));
        CausalToken { cluster, timestamp, dots: vec![] }.seal(&TOKEN_KEY)
    };
    for token in ["nonsense", &seal(43, 1), &seal(42, u64::MAX)] {
        let refused = c.execute(&set, &[token]).await;
        assert!(refused.starts_with("ERROR 22023"), "{refused}");
        assert_eq!(refused, c.run(&format!("set causal_token = '{token}'")).await);
    }
    assert_eq!(c.execute(&set, &[""]).await, "\nSELECT 1");
    let reset = c.run("select set_config('causal_token', null, false)").await;
    assert!(reset.starts_with("ERROR 55P02"), "{reset}");
}
