//! Online schema changes, UNDROP and UNTRUNCATE on three nodes.

mod checkpoints;
mod failures;
mod placement;
mod undo;
mod waits;

use simulator::script::{Node, Pending, Site};
use testkit::session::{Answer, Session};

/// `indisready|indisvalid` of the index `i`.
const STATE: &str = "SELECT indisready, indisvalid FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE relname = 'i'";
const ALWAYS_ONLINE: &str = "SET online_schema_change_min_size = 0";
const PHASE: &str = "SELECT phase FROM pg_stat_progress_create_index";
const LAST_JOB: &str = "SELECT status FROM shanghai.jobs ORDER BY job_id DESC LIMIT 1";

/// Filters that every row passes. The optimizer takes unknown bounds for narrow, and so uses an index.
const BY_A: &str = "a BETWEEN (SELECT 0) AND (SELECT 2000000000)";
const BY_U: &str = "u BETWEEN (SELECT 0) AND (SELECT 2000000000)";

/// A statement that runs while the test goes on.
struct Running {
    pid: String,
    answer: Pending<Answer>,
}

/// Three nodes with a table `t` in two ranges, in which `a` is `id % 100` and `u` is `id`.
fn cluster(site: Site, rows: u64) -> ([&'static Node; 3], Session) {
    let nodes = site.found_three();
    let mut client = nodes[1].session();
    client.run(ALWAYS_ONLINE);
    client.run("CREATE TABLE t (id int PRIMARY KEY, a int, u int)");
    client.run(&format!("INSERT INTO t SELECT i, i % 100, i FROM generate_series(1, {rows}) i"));
    client.run(&format!("ALTER TABLE t SPLIT AT VALUES ({})", rows / 2));
    (nodes, client)
}

/// The rows of a statement that must succeed at once, one to a line.
#[track_caller]
fn text(session: &mut Session, sql: &str) -> String {
    let mut lines = session.run(sql);
    lines.pop();
    lines.join("\n")
}

/// Asserts that `filter` finds the same rows of `table` through `index` as without it.
#[track_caller]
fn assert_agrees(session: &mut Session, table: &str, index: &str, filter: &str) {
    session.run("BEGIN ISOLATION LEVEL REPEATABLE READ");
    let unindexed = format!("CASE WHEN {filter} THEN true END");
    let [indexed, all] = [(filter, true), (&unindexed, false)].map(|(filter, is_indexed)| {
        let sql = format!("SELECT id, a, u FROM {table} WHERE {filter}");
        let plan = text(session, &format!("EXPLAIN {sql}"));
        assert_eq!(plan.contains(&format!("using {index} ")), is_indexed, "{plan}");
        let mut rows = Vec::from_iter(text(session, &sql).lines().map(str::to_owned));
        rows.sort_unstable();
        rows
    });
    session.run("COMMIT");
    let counts = (indexed.len(), all.len());
    assert!(!all.is_empty() && indexed == all, "rows through {index}, and without it: {counts:?}");
}

impl Running {
    fn on(node: &Node, sql: &'static str) -> Self {
        let mut session = node.session();
        session.run(ALWAYS_ONLINE);
        let pid = crate::value(&mut session, "SELECT pg_backend_pid()");
        Self { pid, answer: Pending::spawn(move || session.ask(sql)) }
    }

    /// `outcome` is a command tag or a SQLSTATE.
    #[track_caller]
    fn ends_with(self, outcome: &str) {
        match self.answer.join() {
            Ok(lines) => assert_eq!(lines, [outcome]),
            Err(failure) => assert_eq!(failure.sqlstate, outcome, "{failure:?}"),
        }
    }
}

/// An open transaction on `node` that holds `t` as a writer, and no row of it.
fn open_writer(node: &Node) -> Session {
    let mut writer = node.session();
    writer.run("BEGIN");
    writer.run("DELETE FROM t WHERE id < 0");
    writer
}
