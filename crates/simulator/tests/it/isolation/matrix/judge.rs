//! Decides whether what a case observed is correct, by replaying its transactions on PostgreSQL.
//!
//! The answers of both transactions and the final state must be those of a serial order. Transactions that
//! were aborted are left out, and one that got another error must get the same in that order. If the second
//! had committed before the first sent its COMMIT, it must also come first, unless the first only read
//! or the two are independent.
//!
//! Below SERIALIZABLE there is one more correct result. If PostgreSQL lets the second commit while the first
//! is open, their locks do not conflict, and each may also see what it sees there.

use super::case::{self, Case, Level, Outcome, Role};
use testkit::Postgres;
use testkit::session::Session;

/// What happened on Shanghai, or in a replay.
#[derive(Debug)]
pub struct Run {
    pub first: Outcome,
    pub second: Outcome,
    pub state: Vec<String>,
}

pub struct Reference {
    sessions: [Session; 2],
    replays: usize,
    _server: Postgres,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    FirstSecond,
    SecondFirst,
    OnlyFirst,
    OnlySecond,
    Neither,
    /// The second runs between the opening and the closing of the first.
    Interleaved,
    /// The second runs just before the first one's schema change, which is online.
    BeforeChange,
}

impl Reference {
    pub fn start() -> Self {
        let server = Postgres::start();
        let mut sessions = [(); 2].map(|()| Session::connect(&server.server()));
        for sql in ["ALTER SYSTEM SET autovacuum = off", "SELECT pg_reload_conf()"] {
            sessions[0].run(sql);
        }
        sessions[0].run(&format!("CREATE ROLE {}", case::OWNER));
        sessions[1].run("SET lock_timeout = 100");
        Self { sessions, replays: 0, _server: server }
    }

    /// # Errors
    /// No correct execution gives `run`; the text says how each differs.
    pub fn explain(&mut self, case: &Case, run: &Run, overtook: bool) -> Result<(), String> {
        let mut report = String::new();
        let mut replays = Vec::new();
        let is_ordered = overtook
            && case.role != Role::Reader
            && !case.change.independent.contains(&case.shape)
            && run.second.failure.is_none();
        for order in serial_orders(run) {
            let mut replay = self.replay(case, order);
            if order == Order::FirstSecond && is_ordered {
                report += "FirstSecond: the second committed while the first was open\n";
                replay.state.clear();
            } else if let Some(difference) = difference(run, &replay, order) {
                report += &format!("{order:?}: {difference}\n");
            } else {
                return Ok(());
            }
            replays.push(replay);
        }
        if case.level == Level::Serializable || run.first.was_aborted() || run.second.was_aborted()
        {
            return Err(report);
        }
        if case.is_online && case.role == Role::Changer {
            let replay = self.replay(case, Order::BeforeChange);
            match difference(run, &replay, Order::BeforeChange) {
                Some(difference) => report += &format!("BeforeChange: {difference}\n"),
                None => return Ok(()),
            }
        }
        let interleaved = self.replay(case, Order::Interleaved);
        if interleaved.second.sqlstate() == Some("55P03") {
            return Err(report + "Interleaved: the second waits in PostgreSQL\n");
        }
        report +=
            &format!("Interleaved: {:?}\n", difference(run, &interleaved, Order::Interleaved));
        replays.push(interleaved);
        let is_explained = replays.iter().any(|replay| agrees(&run.first, &replay.first))
            && replays.iter().any(|replay| agrees(&run.second, &replay.second))
            && replays.iter().any(|replay| run.state == replay.state);
        if is_explained { Ok(()) } else { Err(report) }
    }

    fn replay(&mut self, case: &Case, order: Order) -> Run {
        // A snapshot of PostgreSQL's does not cover the schema, so only this level is a reference.
        let case = Case { level: Level::ReadCommitted, ..*case };
        self.replays += 1;
        let schema = format!("replay{}", self.replays);
        let [one, other] = &mut self.sessions;
        case.create(one, &schema);
        let whole = [case.opening(), case.closing()].concat();
        let (mut first, mut second) = (Outcome::default(), Outcome::default());
        if matches!(order, Order::FirstSecond | Order::OnlyFirst) {
            first.send(one, &whole);
            assert!(first.failure.is_none(), "invalid in PostgreSQL: {first:?}");
        }
        if matches!(order, Order::FirstSecond | Order::SecondFirst | Order::OnlySecond) {
            second.send(one, &case.second());
            let is_alone = order != Order::FirstSecond;
            assert!(!is_alone || second.failure.is_none(), "invalid in PostgreSQL: {second:?}");
        }
        if order == Order::SecondFirst {
            first.send(one, &whole);
        }
        if order == Order::Interleaved {
            case::enter(other, &schema);
            first.send(one, &case.opening());
            second.send(other, &case.second());
            first.send(one, &case.closing());
        }
        if order == Order::BeforeChange {
            case::enter(other, &schema);
            first.send(one, &whole[..1]);
            second.send(other, &case.second());
            first.send(one, &whole[1..]);
        }
        let mut state: Vec<String> =
            (0..3).map(|node| case::probe_line(node, one.ask(&case.probe(node)))).collect();
        state.extend(case::state(one, &schema));
        Run { first, second, state }
    }
}

/// After 40003, a transaction may or may not have committed.
fn serial_orders(run: &Run) -> Vec<Order> {
    let may_count = |outcome: &Outcome| !outcome.was_aborted();
    let may_vanish =
        |outcome: &Outcome| outcome.was_aborted() || outcome.sqlstate() == Some("40003");
    let (first, second) = (&run.first, &run.second);
    [
        (Order::FirstSecond, may_count(first) && may_count(second)),
        (Order::SecondFirst, may_count(first) && may_count(second)),
        (Order::OnlyFirst, may_count(first) && may_vanish(second)),
        (Order::OnlySecond, may_vanish(first) && may_count(second)),
        (Order::Neither, may_vanish(first) && may_vanish(second)),
    ]
    .into_iter()
    .filter_map(|(order, is_possible)| is_possible.then_some(order))
    .collect()
}

fn agrees(seen: &Outcome, replayed: &Outcome) -> bool {
    match seen.sqlstate() {
        None | Some("40003") => {
            replayed.failure.is_none() && replayed.answers.starts_with(&seen.answers)
        }
        sqlstate => sqlstate == replayed.sqlstate(),
    }
}

fn difference(run: &Run, replay: &Run, order: Order) -> Option<String> {
    if !matches!(order, Order::OnlySecond | Order::Neither) && !agrees(&run.first, &replay.first) {
        return Some(format!("the first would get {:?}", replay.first));
    }
    if !matches!(order, Order::OnlyFirst | Order::Neither) && !agrees(&run.second, &replay.second) {
        return Some(format!("the second would get {:?}", replay.second));
    }
    let only_in = |one: &Run, other: &Run| -> Vec<String> {
        one.state.iter().filter(|line| !other.state.contains(line)).cloned().collect()
    };
    (run.state != replay.state).then(|| {
        format!("the state has {:?} and lacks {:?}", only_in(run, replay), only_in(replay, run))
    })
}

/// Compares what each index of `schema` finds with what a scan of its table finds.
///
/// # Errors
/// They differ, or the planner does not use the index.
pub fn check_indexes(session: &mut Session, schema: &str) -> Result<(), String> {
    let indexes = session.rows(&format!(
        "SELECT t.relname, i.relname, pg_get_indexdef(indexrelid, 1, true)
         FROM pg_index JOIN pg_class t ON t.oid = indrelid JOIN pg_class i ON i.oid = indexrelid
         WHERE t.relnamespace = '{schema}'::regnamespace AND t.relkind = 'r' AND NOT indisprimary"
    ));
    for line in &indexes {
        let [table, index, key] = line.split('|').collect::<Vec<_>>()[..] else { panic!("{line}") };
        // Every row passes. The optimizer takes unknown bounds for narrow ones.
        let filter = match key {
            "r" => "r && '[0,1000)'".to_owned(),
            "g" => "g @> '{0}'".to_owned(),
            "(a + 1)" => "a + 1 BETWEEN 0 AND 1000".to_owned(),
            _ => format!("{key} BETWEEN (SELECT 0) AND (SELECT 100000)"),
        };
        let indexed = format!("SELECT id FROM {table} WHERE {filter}");
        let plan = session.rows(&format!("EXPLAIN {indexed}")).join("\n");
        if !plan.contains(index) {
            return Err(format!("{index} is not used:\n{plan}"));
        }
        let scanned = format!("SELECT id FROM {table} WHERE CASE WHEN {filter} THEN true END");
        let [mut indexed, mut scanned] = [indexed, scanned].map(|sql| session.rows(&sql));
        indexed.sort();
        scanned.sort();
        if indexed != scanned {
            return Err(format!("{index} finds {indexed:?}, and {table} has {scanned:?}"));
        }
    }
    Ok(())
}
