//! Every schema change and strong table lock, against every kind of open transaction, under every fault.
//!
//! ```text
//! node A, first transaction    opening ────────────────────────────── closing, COMMIT
//! fault                                  ├────────────────────────┤
//! node B, second transaction               change, COMMIT  (or it waits for the first)
//! ```
//!
//! Afterwards each node inserts some rows. Then the new constraints must hold, each index must equal its
//! table, and [`judge`] must find a serial order. The cases of a batch share one cluster and one fault, and
//! each has a schema of its own.
//!
//! The soak runs all cases, and `make test` one batch for each fault. `SHANGHAI_SEED` chooses that batch and the
//! isolation levels. `SHANGHAI_CASE` runs all cases whose name matches, such as `check/*/Writer`.

mod case;
mod changes;
mod judge;

use super::cluster::{A, B, C, Cluster, Fault};
use super::session::{Pending, Session, await_progress};
use crate::soak;
use case::{Case, LEVELS, Outcome, ROLES, Role};
use changes::{Change, DIRECT, INDIRECT};
use judge::{Reference, Run};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Instant;
use testkit::overtime;
use testkit::random::Random;

const BATCH_CASES: usize = 40;
/// Of each test in `make test`.
const SAMPLE_CASES: usize = 20;

#[test]
fn changes_are_isolated_without_a_fault() {
    cross(Fault::None, Closing::AfterFault, 0);
}

#[test]
fn changes_are_isolated_after_a_cut() {
    cross(Fault::Cut, Closing::AfterFault, 1);
}

#[test]
fn changes_are_isolated_during_a_cut() {
    cross(Fault::Cut, Closing::DuringFault, 2);
}

#[test]
fn changes_are_isolated_after_a_pause() {
    cross(Fault::Pause, Closing::AfterFault, 3);
}

#[test]
fn changes_are_isolated_after_a_lost_leader() {
    cross(Fault::LostLeader, Closing::AfterFault, 4);
}

#[test]
fn changes_exclude_writers_of_the_tables_that_they_do_not_name() {
    let cases = choose(INDIRECT, &[Role::Writer], &mut Random::new(seed()));
    run_batches(Fault::Cut, Closing::AfterFault, &cases);
}

/// When the first transaction goes on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Closing {
    DuringFault,
    AfterFault,
}

/// Each test has its own `stream` of the seed's random numbers.
fn cross(fault: Fault, closing: Closing, stream: u64) {
    let mut random = Random::new(seed()).fork(stream);
    let mut cases = choose(DIRECT, &ROLES, &mut random);
    cases.extend(choose(INDIRECT, &ROLES, &mut random));
    cases.sort_by_cached_key(|_| random.draw());
    if !soak() && pattern().is_none() {
        cases.truncate(SAMPLE_CASES);
    }
    run_batches(fault, closing, &cases);
}

fn seed() -> u64 {
    std::env::var("SHANGHAI_SEED").map_or(1, |seed| seed.parse().expect("a number"))
}

fn pattern() -> Option<String> {
    std::env::var("SHANGHAI_CASE").ok()
}

/// A pattern has up to four parts. Each is `*` or a list of names with commas.
fn is_selected(case: &Case) -> bool {
    pattern().is_none_or(|pattern| {
        let name = case.name();
        let mut parts = pattern.split('/').zip(name.split('/'));
        parts.all(|(wanted, part)| wanted == "*" || wanted.split(',').any(|one| one == part))
    })
}

/// Each selected combination, at one of its selected levels.
fn choose(changes: &'static [Change], roles: &[Role], random: &mut Random) -> Vec<Case> {
    let mut cases = Vec::new();
    for change in changes {
        for (&shape, &role) in change.shapes.iter().flat_map(|s| roles.iter().map(move |r| (s, r)))
        {
            let mut levels = LEVELS.map(|level| Case { change, shape, role, level }).to_vec();
            levels.retain(|case| case.is_possible() && is_selected(case));
            if !levels.is_empty() {
                cases.push(*random.choose(&levels));
            }
        }
    }
    cases
}

fn run_batches(fault: Fault, closing: Closing, cases: &[Case]) {
    assert!(!cases.is_empty(), "SHANGHAI_CASE matches no case");
    let thread = std::thread::current();
    let test = thread.name().and_then(|name| name.rsplit("::").next()).unwrap_or_default();
    let mut failed = Vec::new();
    for batch in cases.chunks(BATCH_CASES) {
        for (case, verdict) in batch.iter().zip(run_batch(fault, closing, batch)) {
            if let Err(report) = verdict {
                println!("\nFAILED {}\n{report}", case.name());
                println!("setup: {}", case.setup());
                println!("first: {:?}, then {:?}", case.opening(), case.closing());
                println!("second: {:?}", case.second());
                println!("alone: SHANGHAI_CASE={} make check T={test}", case.name());
                failed.push(case.name());
            }
        }
    }
    assert!(failed.is_empty(), "{} of {} cases failed: {failed:#?}", failed.len(), cases.len());
}

/// How far the cases of a batch are. They wait at a lock while the test holds it for writing.
#[derive(Default)]
struct Phases {
    opened: AtomicUsize,
    fault_begins: RwLock<()>,
    seconds_ended: AtomicUsize,
    firsts_go_on: RwLock<()>,
    firsts_ended: AtomicUsize,
}

struct Played {
    first: Outcome,
    second: Outcome,
    /// The second transaction ended before the first sent its COMMIT.
    overtook: bool,
}

fn run_batch(fault: Fault, closing: Closing, cases: &[Case]) -> Vec<Result<(), String>> {
    let mut cluster = Cluster::start(&format!("CREATE ROLE {}", case::OWNER));
    let mut admin = cluster.session(C);
    admin.commit("ALTER SYSTEM SET privileges = 'enforced'");
    let schemas: Vec<String> = (0..cases.len()).map(|number| format!("case{number}")).collect();
    for (case, schema) in cases.iter().zip(&schemas) {
        case.create(&mut admin, schema);
    }
    for node in [A, B, C] {
        cluster.session(node).until("SHOW privileges", "enforced");
    }
    let games = play_all(&mut cluster, fault, closing, cases, &schemas);
    if fault == Fault::LostLeader {
        cluster.restart_leader();
    }
    let mut reference = Reference::start();
    let mut sessions = [A, B, C].map(|node| cluster.session(node));
    let mut verdicts = Vec::new();
    for ((case, schema), played) in cases.iter().zip(&schemas).zip(games) {
        let judged = || verdict(case, schema, played?, &mut sessions, &mut reference);
        verdicts.push(without_panic(judged));
    }
    verdicts
}

/// One case that panics must not hide the others, nor its own name.
fn without_panic<T>(work: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|panic| Err(format!("panicked: {:?}", panic.downcast_ref::<String>())))
}

fn play_all(
    cluster: &mut Cluster,
    fault: Fault,
    closing: Closing,
    cases: &[Case],
    schemas: &[String],
) -> Vec<Result<Played, String>> {
    let phases = Arc::new(Phases::default());
    let before_fault = phases.fault_begins.write().expect("a new lock");
    let before_closing = phases.firsts_go_on.write().expect("a new lock");
    let mut games = Vec::new();
    for (&case, schema) in cases.iter().zip(schemas) {
        let mut sessions = [A, B].map(|node| cluster.session(node));
        sessions.iter_mut().for_each(|session| case::enter(session, schema));
        let phases = phases.clone();
        games.push(Pending::spawn(move || without_panic(|| Ok(play(&case, sessions, &phases)))));
    }
    let await_all = |count: &AtomicUsize| {
        await_progress(cases.len(), fault.patience(), || count.load(Ordering::SeqCst));
    };
    await_all(&phases.opened);
    cluster.inject(fault);
    drop(before_fault);
    await_all(&phases.seconds_ended);
    if closing == Closing::AfterFault {
        cluster.heal();
    }
    drop(before_closing);
    if closing == Closing::DuringFault {
        await_all(&phases.firsts_ended);
        cluster.heal();
    }
    games.into_iter().map(Pending::join).collect()
}

fn play(case: &Case, [mut on_a, mut on_b]: [Session; 2], phases: &Phases) -> Played {
    let mut first = with_retries(&mut on_a, &case.opening());
    phases.opened.fetch_add(1, Ordering::SeqCst);
    drop(phases.fault_begins.read());
    std::thread::scope(|scope| {
        let second = scope.spawn(|| {
            let outcome = with_retries(&mut on_b, &case.second());
            phases.seconds_ended.fetch_add(1, Ordering::SeqCst);
            outcome
        });
        drop(phases.firsts_go_on.read());
        let closing = case.closing();
        let (work, commit) = closing.split_at(closing.len() - 1);
        first.send(&mut on_a, work);
        let overtook = second.is_finished();
        first.send(&mut on_a, commit);
        phases.firsts_ended.fetch_add(1, Ordering::SeqCst);
        let second = second.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Played { first, second, overtook }
    })
}

fn with_retries(session: &mut Session, statements: &[String]) -> Outcome {
    let deadline = Instant::now() + overtime::LIMIT;
    loop {
        let outcome = Outcome::of(session, statements);
        if !outcome.was_aborted() || Instant::now() > deadline {
            return outcome;
        }
        std::thread::sleep(std::time::Duration::from_millis(200));
    }
}

fn verdict(
    case: &Case,
    schema: &str,
    Played { first, second, overtook }: Played,
    sessions: &mut [Session; 3],
    reference: &mut Reference,
) -> Result<(), String> {
    let ending = |outcome: &Outcome| outcome.sqlstate().unwrap_or("committed").to_owned();
    println!("{}: {}, {}; overtaken: {overtook}", case.name(), ending(&first), ending(&second));
    let observed = format!("the first got {first:?}\nthe second got {second:?}");
    let wrong = |problem: String| format!("{observed}\n{problem}");
    if second.was_aborted() {
        return Err(wrong("retries of the second transaction never succeed".into()));
    }
    let mut state = Vec::new();
    for (node, session) in sessions.iter_mut().enumerate() {
        case::enter(session, schema);
        state.push(case::probe_line(node, session.retry(&case.probe(node))));
    }
    // A is the node that may have missed the change.
    let session = &mut sessions[A];
    state.extend(case::state(session, schema));
    let changer = if case.role == Role::Changer { &first } else { &second };
    if let Some(sql) = case.violations().filter(|_| changer.failure.is_none()) {
        let rows = session.rows(&sql);
        if !rows.is_empty() {
            return Err(wrong(format!("a constraint is violated: {sql}: {rows:?}")));
        }
    }
    judge::check_indexes(session, schema).map_err(wrong)?;
    reference.explain(case, &Run { first, second, state }, overtook).map_err(wrong)
}
