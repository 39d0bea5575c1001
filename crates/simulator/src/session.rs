//! A client: it speaks PostgreSQL's protocol to the node of its choice, and knows only what it is told.

mod two_phase;

use crate::faults::causes::{Attempt, is_for_room};
use crate::inspect::eventually;
use crate::timeline::{self, now_ms};
use crate::workloads::Table;
use crate::world::{Hold, Machine, Proxy, World, sleep_ms};
use core_domain::{ConsistencyLevel, IsolationLevel};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use testkit::check::Outcome;
use testkit::protocol::{self, Reply, Report};
use tokio::io::DuplexStream;
use tokio_util::sync::CancellationToken;

/// Longer than any `statement_timeout` plus the wait for an unknown outcome.
const HANG_SECONDS: u64 = 60;
/// For background work in a cluster without faults.
const BACKGROUND_MS_MAX: u64 = 120_000;
const POLL_INTERVAL_MS: u64 = 500;
/// Locks and leases lapse within it.
const LONG_HOLD_MS: u64 = 3500;

/// The last words of a blocked session whose stack a stopping node has unwound. A real panic fails the run through its hook.
const UNWOUND: &str = "internal error: the session panicked";

/// The database of the workloads' tables.
pub const DATABASE: &str = "shanghai";

/// What faults and concurrency may cause in any statement (docs/reference/transactions.md). Each must have its [cause](crate::faults::causes).
const TRANSIENT: &[&str] = &[
    "08006", "08007", "40001", "40003", "40P01", "55P03", "57014", "57P01", "57P02", "57P03",
    "58030", "72000",
];

const WRITE_TAGS: [&str; 4] = ["INSERT", "UPDATE", "DELETE", "COPY"];

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug)]
pub enum Error {
    /// There is no connection, or it has broken.
    Lost,
    Sql(Report),
    /// An answer breaks a promise.
    Violation(String),
}

impl Error {
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Lost)
            || self.is_one_of(TRANSIENT)
            || matches!(self, Self::Sql(report) if is_for_room(report))
    }

    /// `sqlstates` may be prefixes, such as a class.
    pub fn is_one_of(&self, sqlstates: &[&str]) -> bool {
        matches!(self, Self::Sql(report) if sqlstates.iter().any(|own| report.sqlstate.starts_with(own)))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost => f.write_str("the connection is lost"),
            Self::Sql(report) => write!(f, "{report} {}", report.detail),
            Self::Violation(what) => f.write_str(what),
        }
    }
}

/// Returns a violation unless the condition holds.
macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err($crate::session::Error::Violation(format!($($message)+)));
        }
    };
}

pub(crate) use require;

/// What a client knows after a statement that commits: COMMIT, or one outside a block.
pub fn outcome_of<T>(result: &Result<T>) -> Outcome {
    match result {
        Ok(_) => Outcome::Committed,
        Err(Error::Sql(report)) if report.sqlstate != "40003" && report.severity != "FATAL" => {
            Outcome::Aborted
        }
        Err(_) => Outcome::Unknown,
    }
}

/// Of the last statement of a query.
#[derive(Debug, Default)]
pub struct Answer {
    /// NULL is the empty text.
    pub rows: Vec<Vec<String>>,
    pub tag: String,
    pub notices: Vec<String>,
}

impl Answer {
    /// The rows of a query whose columns are all integers.
    pub fn numbers<const N: usize>(&self) -> Vec<[i64; N]> {
        let number =
            |text: &String| text.parse().unwrap_or_else(|_| panic!("not a number: {self:?}"));
        self.rows.iter().map(|row| std::array::from_fn(|at| number(&row[at]))).collect()
    }

    /// The only value.
    pub fn number(&self) -> Result<i64> {
        require!(self.rows.len() == 1, "one row was expected: {self:?}");
        Ok(self.numbers::<1>()[0][0])
    }

    pub fn count(&self) -> i64 {
        self.tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or_default()
    }
}

pub struct Session {
    pub world: &'static World,
    /// The client's number.
    pub client: usize,
    /// Of all workloads.
    pub tables: Rc<[Table]>,
    /// Half of its writing transactions commit through PREPARE TRANSACTION.
    pub uses_two_phases: bool,
    /// With it, the session has one connection, and the proxy chooses its machine.
    pub proxy: Option<Rc<Proxy>>,
    /// Some of its transactions are chained to one that has written. The proxy cannot replay those.
    pub chains: bool,
    prepares: bool,
    database: String,
    machine: usize,
    /// By machine.
    connections: BTreeMap<usize, Connection>,
}

struct Connection {
    protocol: protocol::Connection<DuplexStream>,
    /// Cancelled when the process at its other end has ended.
    ended: CancellationToken,
    /// `None` outside a transaction block.
    block: Option<Block>,
    /// The names of the prepared statements, by their texts.
    prepared: BTreeMap<String, String>,
    parses: usize,
    consistency: ConsistencyLevel,
    token: String,
    notifications: Vec<String>,
}

#[derive(Clone, Copy)]
struct Block {
    began_ms: u64,
    has_written: bool,
}

impl Session {
    pub fn new(world: &'static World, client: usize, tables: Rc<[Table]>, prepares: bool) -> Self {
        let (database, connections) = (DATABASE.to_owned(), BTreeMap::new());
        Self {
            world,
            client,
            tables,
            uses_two_phases: false,
            proxy: None,
            chains: false,
            prepares,
            database,
            machine: 0,
            connections,
        }
    }

    /// Another session of the same client, without connections so far.
    pub fn in_database(&self, database: &str) -> Self {
        let own = Self::new(self.world, self.client, self.tables.clone(), self.prepares);
        Self { database: database.to_owned(), ..own }
    }

    /// Later statements go to the `nth` machine, outside a transaction block and at `strong`.
    pub async fn use_machine(&mut self, nth: usize) -> Result<()> {
        self.use_host(self.world.machine(nth)).await
    }

    /// The same for a machine that need not belong to the cluster.
    pub async fn use_host(&mut self, machine: &Machine) -> Result<()> {
        self.attach(machine).await?;
        self.set_consistency(ConsistencyLevel::Strong).await
    }

    /// Later statements go to the `nth` edge node, at the level that the session last had there. A login must not need its link.
    pub async fn use_edge(&mut self, nth: usize) -> Result<()> {
        let attached = self.attach(self.world.edge(nth).ok_or(Error::Lost)?).await;
        if let Err(error) = &attached {
            require!(!error.is_one_of(&["58030"]), "a login at edge node {nth}: {error}");
        }
        attached
    }

    /// Which edge node it uses, if any.
    pub fn edge(&self) -> Option<usize> {
        self.world.edges().iter().position(|machine| machine.index == self.machine)
    }

    async fn attach(&mut self, machine: &Machine) -> Result<()> {
        if self.proxy.is_none() || self.connections.is_empty() {
            self.machine = machine.index;
        }
        self.connections.retain(|_, connection| !connection.ended.is_cancelled());
        if !self.connections.contains_key(&self.machine) {
            let connection = self.connect(machine).ok_or(Error::Lost)?;
            self.connections.insert(self.machine, connection);
            self.receive("connect").await?;
        }
        Ok(())
    }

    fn connect(&self, machine: &Machine) -> Option<Connection> {
        if !self.world.admits_clients.get() {
            return None;
        }
        let (socket, ended) = match &self.proxy {
            Some(proxy) => (proxy.connect()?, CancellationToken::new()),
            None => (machine.process()?.connect()?, machine.process()?.ended.clone()),
        };
        Some(Connection::new(socket, ended, &self.database))
    }

    /// As [`use_machine`](Self::use_machine), without the seed's short timeouts.
    pub async fn use_patiently(&mut self, nth: usize) -> Result<()> {
        self.use_machine(nth).await?;
        self.run("SET statement_timeout = '30s'; SET lock_timeout = 0").await.map(drop)
    }

    /// Creates an object unless it exists.
    pub async fn create(&mut self, sql: &str) -> Result<()> {
        match self.run(sql).await {
            Err(error) if error.is_one_of(&["42P04", "42P07", "42710"]) => Ok(()),
            created => created.map(drop),
        }
    }

    /// Waits until background work has removed what `find` describes. It is a violation if that stays.
    pub async fn wait_out(
        &mut self,
        mut find: impl AsyncFnMut(&mut Self) -> Result<Option<String>>,
    ) -> Result<()> {
        let began_ms = now_ms();
        while let Some(amiss) = find(self).await? {
            let waited_ms = now_ms() - began_ms;
            require!(waited_ms < BACKGROUND_MS_MAX, "{amiss}");
            sleep_ms(POLL_INTERVAL_MS.max(waited_ms / 8)).await;
        }
        Ok(())
    }

    /// Rolls back a block that an error has left open.
    pub async fn end_block(&mut self) {
        if self.connection().is_ok_and(|connection| connection.block.is_some())
            && self.run("ROLLBACK").await.is_err()
        {
            self.disconnect();
        }
    }

    /// Waits between two statements of a transaction. A fault may be waiting for that.
    pub async fn hold(&self, ms: u64) {
        if ms >= LONG_HOLD_MS {
            self.world.long_hold.set(Hold { machine: self.machine, ends_ms: now_ms() + ms });
        }
        sleep_ms(ms).await;
    }

    pub fn disconnect(&mut self) {
        self.connections.remove(&self.machine);
    }

    /// One or more statements, in the simple protocol.
    pub async fn run(&mut self, sql: &str) -> Result<Answer> {
        self.connection()?.protocol.query(sql);
        self.receive(sql).await
    }

    /// Repeats a statement on one machine after the other, until it gets no transient error.
    pub async fn insist(&mut self, sql: &str) -> Result<()> {
        let patient =
            format!("SET LOCAL statement_timeout = '30s'; SET LOCAL lock_timeout = 0; {sql}");
        let mut nth = self.machine;
        let attempt = async || {
            nth += 1;
            self.use_machine(nth).await.map_err(|error| error.to_string())?;
            match self.run(&patient).await {
                Err(error) if error.is_transient() => Err(format!("{sql}: {error}")),
                answered => Ok(answered.map(drop)),
            }
        };
        eventually("a repeated statement", attempt).await
    }

    /// One statement, with `$1` to `$9`.
    pub async fn query(&mut self, sql: &str, parameters: &[i64]) -> Result<Answer> {
        let values: Vec<String> = parameters.iter().map(i64::to_string).collect();
        let inline = |sql: String, (number, value): (u32, &String)| {
            sql.replace(&format!("${number}"), value)
        };
        let inlined = (1..).zip(&values).fold(sql.to_owned(), inline);
        if !self.prepares {
            return self.run(&inlined).await;
        }
        let connection = self.connection()?;
        let name = connection.prepared.remove(sql).unwrap_or_else(|| {
            connection.parses += 1;
            let name = format!("s{}", connection.parses);
            connection.protocol.parse(&name, sql);
            name
        });
        connection.protocol.execute(&name, &values);
        // After an error it is not known whether Parse has succeeded.
        let answer = self.receive(&inlined).await?;
        self.connection()?.prepared.insert(sql.to_owned(), name);
        Ok(answer)
    }

    pub async fn copy(&mut self, sql: &str, rows: &str) -> Result<Answer> {
        let protocol = &mut self.connection()?.protocol;
        protocol.query(sql);
        protocol.copy_data(rows);
        self.receive(sql).await
    }

    /// Runs `body` in a transaction block, and commits if it succeeds.
    pub async fn transaction<T>(
        &mut self,
        isolation: IsolationLevel,
        body: impl AsyncFnOnce(&mut Self) -> Result<T>,
    ) -> (Outcome, Result<T>) {
        let begin = match isolation {
            IsolationLevel::ReadCommitted => "BEGIN".to_owned(),
            other => format!("BEGIN ISOLATION LEVEL {}", other.as_str()),
        };
        let done = match self.begin(&begin).await {
            Ok(_) => body(self).await,
            Err(error) => Err(error),
        };
        if done.is_err() {
            self.end_block().await;
            return (Outcome::Aborted, done);
        }
        let has_written =
            self.connection().is_ok_and(|it| it.block.is_some_and(|block| block.has_written));
        let may_prepare =
            self.uses_two_phases && has_written && isolation != IsolationLevel::Serializable;
        if may_prepare && self.world.draw().is_multiple_of(2) {
            let (outcome, committed) = self.commit_in_two_phases().await;
            return (outcome, committed.and(done));
        }
        let committed = self.query("COMMIT", &[]).await;
        (outcome_of(&committed), committed.and(done))
    }

    async fn begin(&mut self, statement: &str) -> Result<Answer> {
        let begun = self.query(statement, &[]).await?;
        if self.chains && self.world.draw().is_multiple_of(8) {
            self.run("INSERT INTO visits VALUES (0)").await?;
            return self.run("COMMIT AND CHAIN").await;
        }
        Ok(begun)
    }

    pub async fn set_consistency(&mut self, level: ConsistencyLevel) -> Result<()> {
        if self.connection()?.consistency != level {
            self.run(&format!("SET consistency = '{level}'")).await?;
            self.connection()?.consistency = level;
        }
        Ok(())
    }

    /// As the server has last reported it.
    pub fn token(&mut self) -> Result<String> {
        Ok(self.connection()?.token.clone())
    }

    /// The payloads that have arrived since the last call.
    pub fn take_notifications(&mut self) -> Result<Vec<String>> {
        Ok(std::mem::take(&mut self.connection()?.notifications))
    }

    /// The snapshot of the last statement.
    pub async fn read_timestamp(&mut self) -> Result<u64> {
        let guarantee = self.run("SHOW last_guarantee").await?.rows.concat().concat();
        let field = guarantee
            .split(' ')
            .find_map(|field| field.strip_prefix("read_timestamp=")?.parse().ok());
        field.ok_or_else(|| Error::Violation(format!("no snapshot in {guarantee}")))
    }

    fn connection(&mut self) -> Result<&mut Connection> {
        self.connections.get_mut(&self.machine).ok_or(Error::Lost)
    }

    async fn receive(&mut self, request: &str) -> Result<Answer> {
        let (client, machine) = (self.client, self.machine);
        tracing::debug!("c{client} > m{machine}: {request}");
        let host = self.world.machine_by_index(machine);
        let connection = self.connection()?;
        let attempt = Attempt {
            sql: request,
            sent_ms: now_ms(),
            block_began_ms: connection.block.map(|block| block.began_ms),
            is_eventual: connection.consistency == ConsistencyLevel::Eventual,
            is_at_edge: host.is_edge.get(),
        };
        let ended = connection.ended.clone();
        let received = tokio::select! {
            biased;
            // First: what a process has sent in its last millisecond may follow its end.
            () = ended.cancelled() => Err(Error::Lost),
            received = connection.receive() => received,
            () = run_for(host, HANG_SECONDS) => {
                timeline::fail("a hang", format!("m{machine} does not answer {request}"));
                Err(Error::Lost)
            }
        };
        match &received {
            Ok(answer) => tracing::debug!("c{client} < {} {:?}", answer.tag, answer.rows),
            Err(error) => tracing::debug!("c{client} < {error}"),
        }
        // The causes are those of the first cluster.
        if let Err(Error::Sql(report)) = &received
            && !host.is_standby.get()
            && let Some(cause) = attempt.missing_cause(report, &self.world.plan)
        {
            timeline::fail(
                &format!("{} without {cause}", report.sqlstate),
                format!("{request}: {report} {}", report.detail),
            );
        }
        if matches!(&received, Err(Error::Lost))
            || matches!(&received, Err(Error::Sql(it)) if it.severity == "FATAL")
        {
            self.disconnect();
        }
        received
    }
}

/// Waits for so many seconds in which `machine` is not paused.
async fn run_for(machine: &Machine, mut seconds: u64) {
    while seconds > 0 {
        sleep_ms(1000).await;
        seconds -= u64::from(machine.pauses.get() == 0);
    }
}

impl Connection {
    fn new(socket: DuplexStream, ended: CancellationToken, database: &str) -> Self {
        let mut protocol = protocol::Connection::new(socket);
        protocol.start_up(&[("user", "shanghai"), ("database", database)]);
        let (prepared, consistency, token, notifications) = Default::default();
        Self {
            protocol,
            ended,
            block: None,
            prepared,
            parses: 0,
            consistency,
            token,
            notifications,
        }
    }

    async fn receive(&mut self) -> Result<Answer> {
        let (mut answer, mut rows, mut error) = (Answer::default(), Vec::new(), None);
        let began_ms = now_ms();
        while let Ok(reply) = self.protocol.reply().await {
            timeline::record(&reply);
            match reply {
                Reply::Row(values) => {
                    rows.push(values.into_iter().map(Option::unwrap_or_default).collect())
                }
                Reply::Tag(tag) => (answer.tag, answer.rows) = (tag, std::mem::take(&mut rows)),
                Reply::Error(report) => error = Some(report),
                Reply::Notice(report) => answer.notices.push(report.message),
                Reply::Notification { payload, .. } => self.notifications.push(payload),
                Reply::Parameter { name, value } if name == "causal_token" => self.token = value,
                Reply::Ready(status) => {
                    let mut block = self.block.unwrap_or(Block { began_ms, has_written: false });
                    block.has_written |= WRITE_TAGS.iter().any(|verb| answer.tag.starts_with(verb));
                    self.block = (status != b'I').then_some(block);
                    return error.map_or(Ok(answer), |report| Err(Error::Sql(report)));
                }
                Reply::Parameter { .. } | Reply::ProcessId(_) | Reply::Other(_) => {}
            }
        }
        let fatal = error.filter(|report| report.severity == "FATAL" && report.message != UNWOUND);
        Err(fatal.map_or(Error::Lost, Error::Sql))
    }
}
