//! Calls every function, operator, aggregate, cast and input function with long, deep and huge arguments.
//!
//! Each call must claim memory before it allocates it, so that a node can answer 53200 instead, and must keep checking for
//! cancellation. Combinations of arguments are tried on small input. Those that look suspicious are repeated on larger input, where fixed
//! costs no longer matter, and only that decides.
//!
//! To mend an offender, call `metering::reserve` before its large allocation, or `metering::step` in its loop.
//! `SHANGHAI_WALK=name` walks only the subjects whose name contains that.

mod probe;
mod samples;
mod subjects;

use probe::Observation;
use samples::Shape;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use subjects::Subject;

const SMALL_BYTES: usize = 4 << 10;
const MEDIUM_BYTES: usize = 64 << 10;
const LARGE_BYTES: usize = 2 << 20;

/// Of more combinations of arguments, a fixed selection is tried.
const CASES_MAX: usize = 300;

/// So many of the slowest, and of the greediest, are repeated on the largest input.
const SUSPECTS_MAX: usize = 4;

/// On medium input a linear pass takes some milliseconds, and a quadratic one takes several seconds.
const DEAF_MAX: Duration = Duration::from_secs(2);

/// For one call.
const TIMEOUT: Duration = Duration::from_secs(120);

/// That of a node's threads.
const STACK_BYTES: usize = 32 << 20;

#[test]
fn functions_claim_their_memory_and_hear_a_cancel() {
    functions::install();
    assert_no_offender(subjects::functions());
}

#[test]
fn operators_claim_their_memory_and_hear_a_cancel() {
    functions::install();
    assert_no_offender(subjects::operators());
}

#[test]
fn parsers_and_casts_claim_their_memory_and_hear_a_cancel() {
    functions::install();
    assert_no_offender(subjects::conversions());
}

#[test]
fn a_new_function_that_ignores_the_rules_is_an_offender() {
    functions::install();
    let careless: [(expr::Kernel, &str); 3] = [
        (
            |args, _| Ok(Vec::from_iter(args[0].as_str().unwrap().split(',')).is_empty().into()),
            "without claiming",
        ),
        (
            |args, _| {
                let length = args[0].as_str().unwrap().matches(',').count() / 2;
                // Quadratic, at the same speed on every machine.
                let began = probe::processor_time();
                while probe::processor_time() - began
                    < Duration::from_nanos(2 * (length * length) as u64)
                {}
                Ok(true.into())
            },
            "without checking",
        ),
        (
            |_, call| Ok((0..100).all(|_| call.ctx.facts.check_cancel().is_ok()).into()),
            "swallows a cancel",
        ),
    ];
    for (kernel, expected) in careless {
        let def = expr::FunctionDef {
            kind: expr::FunctionKind::Scalar(kernel),
            ..expr::registry::functions("initcap")[0].clone()
        };
        let subject = subjects::instances(expr::FuncRef(Box::leak(Box::new(def)))).remove(0);
        let report = offence(subject).expect(expected);
        assert!(report.contains(expected), "{report}");
    }
}

#[test]
fn binary_records_nest_only_so_deeply() {
    functions::install();
    let record = datum::SqlType::Record;
    let (oid, array_oid) = (record.oid(), datum::SqlType::array_of(record.clone()).oid());
    let decode = |levels: u32| {
        // A record of one field, which is an array of one record.
        let level = |below: u32| [1, array_oid, 36 * below + 28, 1, 0, oid, 1, 1, 36 * below + 4];
        let words = (0..levels).rev().flat_map(level).chain([0]);
        datum::binary::decode(
            &record.clone().into(),
            &Vec::from_iter(words.flat_map(u32::to_be_bytes)),
        )
    };
    decode(10).unwrap();
    assert_eq!(decode(100_000).unwrap_err().sqlstate, "54001");
}

/// No generated argument is a valid message.
#[test]
fn decompression_of_a_message_claims_its_memory() {
    functions::install();
    let (types, params) = (datum::TypeContext::default(), expr::ParamTypes::default());
    let ctx = expr::EvalContext::new(&types, &expr::NoSession);
    let encrypt = "pgp_sym_encrypt(repeat(repeat('x', 1000), 16000), 'key', 'compress-algo=1')";
    let message = crate::small_parser::parse(encrypt, &expr::Resolver::new(&ctx, &params)).unwrap();
    let args = [message.eval(&[], &ctx).unwrap(), datum::Datum::text("key")];
    let decrypt = expr::FuncRef(&expr::registry::functions("pgp_sym_decrypt")[0]);
    let seen = probe::observe(&subjects::instances(decrypt)[0], &args, LARGE_BYTES);
    assert!(seen.overdraft < LARGE_BYTES, "{}", seen.overdraft);
}

fn assert_no_offender(subjects: Vec<Subject>) {
    let wanted = std::env::var("SHANGHAI_WALK").unwrap_or_default();
    let chosen = subjects.into_iter().filter(|subject| subject.name.contains(&wanted));
    let offenders = chosen.filter_map(offence).inspect(|report| eprintln!("{report}")).count();
    assert_eq!(offenders, 0, "offenders are listed above");
}

/// Examines `subject` on a thread of its own, which a stack overflow names and which can be left behind.
fn offence(subject: Subject) -> Option<String> {
    let (name, (progress, calls)) = (subject.name.clone(), mpsc::channel());
    let thread = std::thread::Builder::new().name(name.clone()).stack_size(STACK_BYTES);
    let examination = thread.spawn(move || Examination { subject, progress }.run()).unwrap();
    let mut last = (Vec::new(), 0);
    let fault = loop {
        match calls.recv_timeout(TIMEOUT) {
            Ok(call) => last = call,
            Err(RecvTimeoutError::Disconnected) => break examination.join().unwrap().err()?,
            Err(RecvTimeoutError::Timeout) => {
                break "never ends, or allocates without bound".to_owned();
            }
        }
    };
    Some(format!("{name} {fault}: {:?} at {} bytes", last.0, last.1))
}

struct Examination {
    subject: Subject,
    /// Hears the arguments and the size of each call before it begins.
    progress: mpsc::Sender<(Vec<Shape>, usize)>,
}

impl Examination {
    /// The error is about the last call.
    fn run(&self) -> Result<(), String> {
        let (mut slow, mut greedy) = (Vec::new(), Vec::new());
        for case in self.cases()? {
            let Some(seen) = self.call(&case, SMALL_BYTES)? else { continue };
            // Quadratic work would reach half of the limit on medium input.
            if seen.deaf * (MEDIUM_BYTES / SMALL_BYTES).pow(2) as u32 > DEAF_MAX / 2 {
                slow.push((seen.deaf, case.clone()));
            }
            if seen.overdraft > 2 * SMALL_BYTES {
                let overdraft = self.call(&case, MEDIUM_BYTES)?.map_or(0, |seen| seen.overdraft);
                greedy.extend((overdraft > 2 * MEDIUM_BYTES).then_some((overdraft, case)));
            }
        }
        for case in worst(greedy) {
            let overdraft = self.call(&case, LARGE_BYTES)?.map_or(0, |seen| seen.overdraft);
            if overdraft > 2 * LARGE_BYTES {
                return Err(format!("allocates {} MB without claiming them", overdraft >> 20));
            }
        }
        for case in worst(slow) {
            let deaf = self.call(&case, MEDIUM_BYTES)?.map_or(Duration::ZERO, |seen| seen.deaf);
            if deaf > DEAF_MAX {
                return Err(format!("computes for {deaf:.1?} without checking for a cancel"));
            }
        }
        Ok(())
    }

    fn cases(&self) -> Result<Vec<Vec<Shape>>, String> {
        let choices =
            Vec::from_iter(self.subject.sources.iter().map(|own| own.shapes(SMALL_BYTES)));
        let count: usize = choices.iter().map(Vec::len).product();
        if count == 0 {
            return Err("takes a type that has no literal in shapes.txt".to_owned());
        }
        // Steps of a large prime visit each combination once, in a scattered order.
        let case = |number: usize| {
            let mut rest = number * 2_654_435_761 % count;
            let pick = |shapes: &Vec<Shape>| {
                let shape = shapes[rest % shapes.len()];
                rest /= shapes.len();
                shape
            };
            Vec::from_iter(choices.iter().map(pick))
        };
        Ok((0..count.min(CASES_MAX)).map(case).collect())
    }

    /// `None` if a type has no value of this size.
    fn call(&self, case: &[Shape], bytes: usize) -> Result<Option<Observation>, String> {
        _ = self.progress.send((case.to_vec(), bytes));
        let values =
            self.subject.sources.iter().zip(case).map(|(source, shape)| source.value(shape, bytes));
        let Some(args) = values.collect::<Option<Vec<_>>>() else { return Ok(None) };
        let seen = probe::observe(&self.subject, &args, bytes);
        seen.fault.map_or(Ok(Some(seen)), |fault| Err(fault.to_owned()))
    }
}

fn worst<T: Ord>(mut cases: Vec<(T, Vec<Shape>)>) -> impl Iterator<Item = Vec<Shape>> {
    cases.sort_unstable();
    cases.into_iter().rev().take(SUSPECTS_MAX).map(|(_, case)| case)
}
