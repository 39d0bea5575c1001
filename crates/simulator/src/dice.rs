//! The simulator's own random choices.

use std::ops::RangeInclusive;
use testkit::random::Random;

#[derive(Clone, Debug)]
pub struct Dice(Random);

impl Dice {
    pub fn new(seed: u64) -> Self {
        Self(Random::new(Random::new(seed).draw()))
    }

    /// An independent sequence, so that one part's choices do not shift another's.
    pub fn fork(&self, user: &str) -> Self {
        Self(
            user.bytes()
                .fold(self.0.clone(), |random, byte| Self::new(random.fork(byte.into()).draw()).0),
        )
    }

    pub fn draw(&mut self) -> u64 {
        self.0.draw()
    }

    pub fn chance(&mut self, percent: u64) -> bool {
        self.0.below(100) < percent
    }

    pub fn within(&mut self, range: RangeInclusive<u64>) -> u64 {
        range.start() + self.0.below(range.end() - range.start() + 1)
    }

    /// Each order of magnitude in `range` is equally likely. It must not start at zero.
    pub fn scaled(&mut self, range: RangeInclusive<u64>) -> u64 {
        let bits = self.within(range.start().ilog2().into()..=range.end().ilog2().into());
        self.within((1 << bits).max(*range.start())..=((2 << bits) - 1).min(*range.end()))
    }

    pub fn index(&mut self, count: usize) -> usize {
        self.0.below(count as u64) as usize
    }

    /// A value for SQL, from zero to below `bound`.
    pub fn key(&mut self, bound: i64) -> i64 {
        self.0.below(bound.cast_unsigned()).cast_signed()
    }

    pub fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        self.0.choose(from).clone()
    }
}
