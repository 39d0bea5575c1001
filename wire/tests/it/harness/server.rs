//! The node behind the port, with its engine in memory.

use core_domain::Randomness;
use node::{Config, Node};
use std::sync::Arc;

pub async fn node() -> Node {
    let (network, config) = (Arc::default(), Config::default());
    let starting =
        Node::start_in_memory(&network, "127.0.0.1:1", Randomness::System, config, |_| {});
    starting.await.expect("a node starts")
}

/// Who may enter with `password`.
pub async fn create_role(server: &Arc<sql::Server>, name: &str, password: &str) {
    let params = sql::ConnectParams {
        user: "shanghai".into(),
        database: "shanghai".into(),
        ..sql::ConnectParams::default()
    };
    let mut session = server.connect(params).await.expect("a session");
    let sql = format!("create role {name} login password '{password}'");
    let prepared = session.prepare(&sql, &[]).await.expect("planned");
    session.execute(&prepared, Vec::new()).await.expect("created");
    session.close().await;
}
