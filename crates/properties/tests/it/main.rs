//! Each target's properties on its seeds and on seeded mutations of them.
//!
//! `SHANGHAI_SEED=n` chooses other mutations. A failure prints its input; an input that once failed,
//! here or under `make fuzz`, belongs in `regressions.rs`.

mod regressions;

use properties::Target;
use testkit::random::Random;

#[test]
fn sql_text_never_panics_and_quoted_text_round_trips() {
    run(&properties::sql::TARGET, 2_000);
}

#[test]
fn copy_data_reads_the_same_in_any_chunks_and_round_trips() {
    run(&properties::copy::TARGET, 5_000);
}

#[test]
fn wire_messages_never_panic_and_round_trip() {
    run(&properties::wire::TARGET, 20_000);
}

#[test]
fn literals_never_panic_and_round_trip() {
    run(&properties::literals::TARGET, 50_000);
}

fn run(target: &Target, mutations: usize) {
    let seed = std::env::var("SHANGHAI_SEED").map_or(1, |seed| seed.parse().expect("a number"));
    let mut random = Random::new(seed);
    let (seeds, dictionary) = ((target.seeds)(), (target.dictionary)());
    assert!(seeds.len() > 100, "{} has only {} seeds", target.name, seeds.len());
    let mutated = (0..mutations).map(|_| mutate(&seeds, &dictionary, &mut random));
    for input in seeds.iter().cloned().chain(mutated) {
        let held = std::panic::catch_unwind(|| (target.check)(&input)).is_ok();
        assert!(held, "SHANGHAI_SEED={seed}, input b\"{}\"", input.escape_ascii());
    }
}

/// A seed with one to three changes.
fn mutate(seeds: &[Vec<u8>], dictionary: &[Vec<u8>], random: &mut Random) -> Vec<u8> {
    let mut input = random.choose(seeds).clone();
    for _ in 0..=random.below(3) {
        let part = some_part(&input, random);
        let (place, new) = match random.below(6) {
            0 => (part, Vec::new()),
            1 => (part, random.choose(dictionary).clone()),
            2 => (part.start..part.start, random.choose(dictionary).clone()),
            3 => (part.start..part.start, input[part].to_vec()),
            4 => (part.start..input.len().min(part.start + 1), vec![random.draw() as u8]),
            _ => {
                let other = random.choose(seeds);
                (part, other[some_part(other, random)].to_vec())
            }
        };
        input.splice(place, new);
    }
    input
}

fn some_part(input: &[u8], random: &mut Random) -> std::ops::Range<usize> {
    let start = random.below(input.len() as u64 + 1) as usize;
    start..input.len().min(start + 1 + random.below(8) as usize)
}
