//! Runs SQL through sessions as the wire does, on the in-memory store, and prints what a client
//! would see: rows as `a|b`, then the tag; or the error with its SQLSTATE.

#![allow(dead_code, reason = "each test file uses a part of it")]

use async_trait::async_trait;
use bytes::Bytes;
use catalog::virtual_tables::{NodeInfo, RangeInfo};
use core_domain::{ClusterId, NodeId};
use datum::text;
use parking_lot::Mutex;
use sql::{
    ClusterView, ConnectParams, Outcome, Prepared, Row, Server, ServerConfig, Session, SqlError,
};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use testkit::memory_kv::MemoryKv;

pub struct Database {
    pub server: Arc<Server>,
    pub kv: MemoryKv,
}

pub const TOKEN_KEY: [u8; 32] = [7; 32];

impl Database {
    pub fn new() -> Self {
        Self::with(|_| {})
    }

    /// A server of its own kind.
    pub fn with(change: impl FnOnce(&mut ServerConfig)) -> Self {
        let kv = MemoryKv::new();
        let mut config = ServerConfig::single(ClusterId(42), TOKEN_KEY);
        change(&mut config);
        Self { server: Server::new(Arc::new(kv.clone()), config), kv }
    }

    /// Another node on the same data.
    pub fn another_node(&self) -> Self {
        let config = ServerConfig::single(ClusterId(42), TOKEN_KEY);
        Self { server: Server::new(Arc::new(self.kv.clone()), config), kv: self.kv.clone() }
    }

    /// So many nodes on the same data, which ask each other about their sessions; and as many silent ones.
    pub fn cluster(answering: u64, silent: u64) -> Vec<Self> {
        Self::counting_calls(answering, silent, &Arc::default())
    }

    /// The same, with a count of the calls between the nodes.
    pub fn counting_calls(answering: u64, silent: u64, calls: &Arc<AtomicUsize>) -> Vec<Self> {
        let (kv, servers) = (MemoryKv::new(), Arc::<Servers>::default());
        let start = |node| {
            let view = Neighbours {
                node,
                count: answering + silent,
                servers: servers.clone(),
                calls: calls.clone(),
            };
            let config = ServerConfig {
                node: NodeId(node),
                cluster_view: Arc::new(view),
                ..ServerConfig::single(ClusterId(42), TOKEN_KEY)
            };
            let server = Server::new(Arc::new(kv.clone()), config);
            servers.lock().insert(node, Arc::downgrade(&server));
            Self { server, kv: kv.clone() }
        };
        (1..=answering).map(start).collect()
    }

    pub async fn connect(&self) -> Client {
        self.connect_with("shanghai", "").await.unwrap()
    }

    pub async fn connect_with(&self, database: &str, options: &str) -> Result<Client, SqlError> {
        let params = ConnectParams {
            user: "shanghai".to_owned(),
            database: database.to_owned(),
            options: options.to_owned(),
            ..ConnectParams::default()
        };
        Ok(Client { session: self.server.connect(params).await?, executed: 0 })
    }
}

type Servers = Mutex<BTreeMap<u64, Weak<Server>>>;

/// The nodes from one to `count`, as one of them sees them.
struct Neighbours {
    node: u64,
    count: u64,
    servers: Arc<Servers>,
    calls: Arc<AtomicUsize>,
}

#[async_trait]
impl ClusterView for Neighbours {
    fn nodes(&self) -> Vec<NodeInfo> {
        let info = |id: u64| NodeInfo {
            id,
            is_local: id == self.node,
            rpc_address: id.to_string(),
            ..NodeInfo::default()
        };
        (1..=self.count).map(info).collect()
    }

    /// One on each node.
    fn ranges(&self) -> Vec<RangeInfo> {
        let (id, leader) = (self.node, Some(self.node));
        vec![RangeInfo { id, leader, voters: vec![id], ..RangeInfo::default() }]
    }

    async fn ask(&self, node: NodeId, question: Bytes, _: Duration) -> Result<Bytes, String> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        let server = self.servers.lock().get(&node.0).and_then(Weak::upgrade);
        server.ok_or("it is silent")?.answer(&question)
    }
}

pub struct Client {
    pub session: Session,
    /// How many statements of simple queries took no fast path.
    pub executed: usize,
}

impl Client {
    /// A simple query; answers everything that comes back, one line each.
    pub async fn run(&mut self, sql: &str) -> String {
        let mut lines = Vec::new();
        let result = self.simple(sql, &mut lines).await;
        for notice in self.session.take_notices() {
            lines.push(format!("{}: {}", notice.severity.as_str(), notice.message));
        }
        if let Err(error) = result {
            lines.push(show_error(&error));
        }
        lines.join("\n")
    }

    async fn simple(&mut self, sql: &str, lines: &mut Vec<String>) -> Result<(), SqlError> {
        let statements = self.session.split(sql)?;
        if statements.len() > 1 {
            self.session.begin_implicit();
        }
        let mut result = Ok(());
        for statement in &statements {
            result = self.one(statement, lines).await;
            if result.is_err() {
                break;
            }
        }
        self.session.end_implicit().await?;
        result
    }

    async fn one(
        &mut self,
        statement: &sql::Statement,
        lines: &mut Vec<String>,
    ) -> Result<(), SqlError> {
        let prepared = self.session.plan(statement).await?;
        if let Some(sql::Answer { row, tag }) = self.session.try_execute(&prepared, &[]) {
            let columns = prepared.columns.as_deref().unwrap_or_default();
            lines.extend(row.iter().map(|row| self.show(columns, row)));
            lines.push(tag.to_owned());
            return Ok(());
        }
        self.executed += 1;
        let outcome = self.session.execute_simple(&prepared, Vec::new()).await?;
        self.outcome(outcome, lines).await
    }

    async fn outcome(&mut self, outcome: Outcome, lines: &mut Vec<String>) -> Result<(), SqlError> {
        match outcome {
            Outcome::Empty => {}
            Outcome::Complete { tag } => lines.push(tag),
            Outcome::Rows { columns, mut rows } => {
                while let Some(batch) = rows.next(1000).await? {
                    for row in batch {
                        lines.push(self.show(&columns, &row));
                    }
                }
                lines.push(rows.tag());
            }
            Outcome::CopyOut(mut copy) => {
                let mut bytes = Vec::new();
                while let Some(chunk) = copy.next().await? {
                    chunk.messages().for_each(|message| bytes.extend_from_slice(message));
                }
                lines.push(String::from_utf8_lossy(&bytes).trim_end().to_owned());
                lines.push(copy.tag());
            }
            Outcome::CopyIn(_) => lines.push("COPY IN".to_owned()),
        }
        Ok(())
    }

    fn show(&self, columns: &[sql::ColumnDesc], row: &Row) -> String {
        let values = row.iter().zip(columns).map(|(value, column)| match value.is_null() {
            true => "NULL".to_owned(),
            false => text::to_string(value, &column.ty.ty, self.session.type_context()),
        });
        values.collect::<Vec<_>>().join("|")
    }

    /// COPY ... FROM STDIN with its data, in chunks of `chunk` bytes.
    pub async fn copy(&mut self, sql: &str, data: &str, chunk: usize) -> String {
        match self.try_copy(sql, data, chunk).await {
            Ok(tag) => tag,
            Err(error) => {
                let context = error.context.clone().unwrap_or_default();
                format!("{} / {context}", show_error(&error))
            }
        }
    }

    async fn try_copy(&mut self, sql: &str, data: &str, chunk: usize) -> Result<String, SqlError> {
        let statements = self.session.split(sql)?;
        let prepared = self.session.plan(&statements[0]).await?;
        let outcome = self.session.execute(&prepared, Vec::new()).await?;
        let Outcome::CopyIn(mut copy) = outcome else { panic!("not a COPY FROM STDIN") };
        for piece in data.as_bytes().chunks(chunk) {
            self.session.copy_write(&mut copy, piece.to_vec().into()).await?;
        }
        self.session.copy_finish(copy).await
    }

    /// Parse, as a driver does it.
    pub async fn prepare(&mut self, sql: &str) -> Arc<Prepared> {
        match self.session.prepare(sql, &[]).await {
            Ok(prepared) => prepared,
            Err(error) => panic!("{sql}: {}", show_error(&error)),
        }
    }

    /// Bind and Execute with text parameters, Sync.
    pub async fn execute(&mut self, prepared: &Arc<Prepared>, params: &[&str]) -> String {
        let types = self.session.type_context().clone();
        let values = prepared.param_types.iter().zip(params);
        let values = values.map(|(ty, text)| text::parse(&ty.clone().into(), text, &types));
        let values = values.collect::<Result<Vec<_>, _>>().unwrap();
        let mut lines = Vec::new();
        let result = match self.session.execute(prepared, values).await {
            Ok(outcome) => self.outcome(outcome, &mut lines).await,
            Err(error) => Err(error),
        };
        if let Err(error) = result {
            lines.push(show_error(&error));
        }
        lines.join("\n")
    }

    /// Runs each statement and compares; the first difference fails with the statement.
    pub async fn expect(&mut self, script: &[(&str, &str)]) {
        for (sql, expected) in script {
            let got = self.run(sql).await;
            assert_eq!(got, *expected, "\n{sql}");
        }
    }
}

pub fn show_error(error: &SqlError) -> String {
    let mut line = format!("{} {}: {}", error.severity.as_str(), error.sqlstate, error.message);
    if let Some(detail) = &error.detail {
        line.push_str(&format!(" [{detail}]"));
    }
    line
}
