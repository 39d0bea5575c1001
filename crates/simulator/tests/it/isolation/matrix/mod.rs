//! Every schema change and strong table lock, against every kind of open transaction, under every fault.
//!
//! ```text
//! node A, first transaction    opening ────────────────────────────── closing, COMMIT
//! fault                                  ├────────────────────────┤
//! node B, second transaction               change, COMMIT  (or it waits for the first)
//! ```
//!
//! Afterwards each node inserts some rows. Then the new constraints must hold, each index must equal its
//! table, and [`judge`] must find a serial order. It does so after the simulation, since PostgreSQL runs in real time.
//! The cases of a batch share one fault, and each has a schema of its own.
//!
//! The soak runs all cases, and `make test` one batch for each fault. `SHANGHAI_SEED` chooses that batch and the
//! isolation levels. `SHANGHAI_CASE` runs all cases whose name matches, such as `check/*/Writer`.

mod case;
mod changes;
mod judge;

use super::cluster::{A, B, C, Cluster, Fault};
use crate::soak;
use case::{Case, LEVELS, Outcome, ROLES, Role};
use changes::{Change, DIRECT, INDIRECT};
use judge::{Reference, Run};
use simulator::script::{self, Pending, await_progress, seed, sleep};
use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};
use testkit::overtime;
use testkit::random::Random;
use testkit::session::Session;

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
    run_batches(Fault::Cut, Closing::AfterFault, cases);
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
    run_batches(fault, closing, cases);
}

fn pattern() -> Option<String> {
    std::env::var("SHANGHAI_CASE").ok()
}

/// A pattern has up to five parts. Each is `*` or a list of names with commas.
fn is_selected(case: &Case) -> bool {
    pattern().is_none_or(|pattern| {
        let name = case.name();
        let mut parts = pattern.split('/').zip(name.split('/'));
        parts.all(|(wanted, part)| wanted == "*" || wanted.split(',').any(|one| one == part))
    })
}

/// Each selected combination, at one of its selected levels, online or direct.
fn choose(changes: &'static [Change], roles: &[Role], random: &mut Random) -> Vec<Case> {
    let mut cases = Vec::new();
    for change in changes {
        for (&shape, &role) in change.shapes.iter().flat_map(|s| roles.iter().map(move |r| (s, r)))
        {
            let of = |level| {
                [false, true].map(|is_online| Case { change, shape, role, level, is_online })
            };
            let mut levels = LEVELS.map(of).concat();
            levels.retain(|case| case.is_possible() && is_selected(case));
            if !levels.is_empty() {
                cases.push(*random.choose(&levels));
            }
        }
    }
    cases
}

fn run_batches(fault: Fault, closing: Closing, cases: Vec<Case>) {
    assert!(!cases.is_empty(), "SHANGHAI_CASE matches no case");
    let thread = std::thread::current();
    let test = thread.name().and_then(|name| name.rsplit("::").next()).unwrap_or_default();
    let played = cases.clone();
    let observations = script::run(move |site| {
        let mut cluster = Cluster::start(site, &format!("CREATE ROLE {}", case::OWNER));
        cluster.session(C).commit("ALTER SYSTEM SET privileges = 'enforced'");
        for node in [A, B, C] {
            cluster.session(node).until("SHOW privileges", "enforced");
        }
        let mut observations = Vec::new();
        for (number, batch) in played.chunks(BATCH_CASES).enumerate() {
            observations.extend(run_batch(&mut cluster, fault, closing, number, batch));
        }
        observations
    });
    let (mut reference, mut failed) = (Reference::start(), Vec::new());
    for (case, observed) in cases.iter().zip(observations) {
        let Observed { run, overtook, problem } = observed;
        if let Some(problem) = problem.or_else(|| reference.explain(case, &run, overtook).err()) {
            println!("\nFAILED {}\n{problem}", case.name());
            println!("the first got {:?}\nthe second got {:?}", run.first, run.second);
            println!("setup: {}", case.setup());
            println!("first: {:?}, then {:?}", case.opening(), case.closing());
            println!("second: {:?}", case.second());
            println!("alone: SHANGHAI_CASE={} make check T={test}", case.name());
            failed.push(case.name());
        }
    }
    assert!(failed.is_empty(), "{} of {} cases failed: {failed:#?}", failed.len(), cases.len());
}

/// How far the cases of a batch are.
#[derive(Default)]
struct Phases {
    opened: Cell<usize>,
    has_fault_begun: Cell<bool>,
    seconds_ended: Cell<usize>,
    may_firsts_close: Cell<bool>,
    firsts_ended: Cell<usize>,
}

struct Played {
    first: Outcome,
    second: Outcome,
    /// The second transaction ended before the first sent its COMMIT.
    overtook: bool,
}

struct Observed {
    run: Run,
    overtook: bool,
    /// What is wrong whatever PostgreSQL does.
    problem: Option<String>,
}

fn run_batch(
    cluster: &mut Cluster,
    fault: Fault,
    closing: Closing,
    number: usize,
    cases: &[Case],
) -> Vec<Observed> {
    let mut admin = cluster.session(C);
    let schemas: Vec<String> = (0..cases.len()).map(|at| format!("case{number}_{at}")).collect();
    for (case, schema) in cases.iter().zip(&schemas) {
        case.create(&mut admin, schema);
    }
    let games = play_all(cluster, fault, closing, cases, &schemas);
    cluster.restart_leader();
    let mut sessions = [A, B, C].map(|node| cluster.session(node));
    let cases = cases.iter().zip(&schemas).zip(games);
    cases.map(|((case, schema), played)| observe(case, schema, played, &mut sessions)).collect()
}

fn play_all(
    cluster: &mut Cluster,
    fault: Fault,
    closing: Closing,
    cases: &[Case],
    schemas: &[String],
) -> Vec<Played> {
    let phases = Rc::new(Phases::default());
    let mut games = Vec::new();
    for (&case, schema) in cases.iter().zip(schemas) {
        let mut sessions = [A, B].map(|node| cluster.session(node));
        for session in &mut sessions {
            case::enter(session, schema);
            if case.is_online {
                session.run("SET online_schema_change_min_size = 0");
            }
        }
        let phases = phases.clone();
        games.push(Pending::spawn(move || play(case, sessions, &phases)));
    }
    let await_all =
        |count: &Cell<usize>| await_progress(cases.len(), fault.patience(), || count.get());
    await_all(&phases.opened);
    cluster.inject(fault);
    phases.has_fault_begun.set(true);
    await_all(&phases.seconds_ended);
    if closing == Closing::AfterFault {
        cluster.heal();
    }
    phases.may_firsts_close.set(true);
    if closing == Closing::DuringFault {
        await_all(&phases.firsts_ended);
        cluster.heal();
    }
    games.into_iter().map(Pending::join).collect()
}

fn play(case: Case, [mut on_a, mut on_b]: [Session; 2], phases: &Rc<Phases>) -> Played {
    let await_phase = |has_begun: &Cell<bool>| {
        while !has_begun.get() {
            sleep(Duration::from_millis(10));
        }
    };
    let mut first = with_retries(&mut on_a, &case.opening());
    phases.opened.update(|count| count + 1);
    await_phase(&phases.has_fault_begun);
    let shared = phases.clone();
    let second = Pending::spawn(move || {
        let outcome = with_retries(&mut on_b, &case.second());
        shared.seconds_ended.update(|count| count + 1);
        outcome
    });
    await_phase(&phases.may_firsts_close);
    let closing = case.closing();
    let (work, commit) = closing.split_at(closing.len() - 1);
    first.send(&mut on_a, work);
    let overtook = second.has_ended();
    first.send(&mut on_a, commit);
    phases.firsts_ended.update(|count| count + 1);
    Played { first, second: second.join(), overtook }
}

fn with_retries(session: &mut Session, statements: &[String]) -> Outcome {
    let deadline = Instant::now() + overtime::LIMIT;
    loop {
        let outcome = Outcome::of(session, statements);
        if !outcome.was_aborted() || Instant::now() > deadline {
            return outcome;
        }
        sleep(Duration::from_millis(200));
    }
}

fn observe(
    case: &Case,
    schema: &str,
    Played { first, second, overtook }: Played,
    sessions: &mut [Session; 3],
) -> Observed {
    let ending = |outcome: &Outcome| outcome.sqlstate().unwrap_or("committed").to_owned();
    println!("{}: {}, {}; overtaken: {overtook}", case.name(), ending(&first), ending(&second));
    let mut state = Vec::new();
    for (node, session) in sessions.iter_mut().enumerate() {
        case::enter(session, schema);
        state.push(case::probe_line(node, session.retry(&case.probe(node))));
    }
    // A is the node that may have missed the change.
    let session = &mut sessions[A];
    state.extend(case::state(session, schema));
    let run = Run { first, second, state };
    Observed { problem: check(case, schema, &run, session).err(), run, overtook }
}

fn check(case: &Case, schema: &str, run: &Run, session: &mut Session) -> Result<(), String> {
    if run.second.was_aborted() {
        return Err("retries of the second transaction never succeed".into());
    }
    let changer = if case.role == Role::Changer { &run.first } else { &run.second };
    if let Some(sql) = case.violations().filter(|_| changer.failure.is_none()) {
        let rows = session.rows(&sql);
        if !rows.is_empty() {
            return Err(format!("a constraint is violated: {sql}: {rows:?}"));
        }
    }
    judge::check_indexes(session, schema)
}
