//! The oracle's counters during one term (rule 26). `core_domain::kv::Counters` describes the calls.
//!
//! Values leave in order because a counter accepts runs only in the order of their commits, and none that was committed
//! before its term began: an earlier leader may have served that run, or a later one.

use core_domain::Timestamp;
use core_domain::kv::{Counter, CounterCall, CounterOp, Run};
use core_domain::planted::{PlantedBug, is_planted};
use std::collections::{HashMap, VecDeque};

/// No message says that a counter is gone for good. With so many, all are dropped, as in a new term.
const COUNTERS_MAX: usize = 100_000;

pub(crate) struct CounterTable {
    stocks: HashMap<u32, Stock>,
    /// A run that was committed at or below it is ignored.
    floor: Timestamp,
}

#[derive(Default)]
struct Stock {
    generation: [i64; 4],
    /// The run from which values are taken, and how many have been.
    current: Run,
    taken: u64,
    /// The runs after it, none of them empty.
    queued: VecDeque<Run>,
    /// As [`CounterTable::floor`].
    floor: Timestamp,
    /// The last call that took values, if it may still give some back.
    last_take: Option<Timestamp>,
}

impl CounterTable {
    pub fn new(floor: Timestamp) -> Self {
        Self { stocks: HashMap::new(), floor }
    }

    /// A value that cannot be given back.
    pub fn take_one(&mut self, counter: &Counter) -> Option<i64> {
        self.stock(counter)?.take(1, None).last()
    }

    /// `at` was allocated for this call, after it was sent.
    pub fn apply(&mut self, call: &CounterCall, at: Timestamp) -> Run {
        let counter = &call.counter;
        let values = match call.op {
            CounterOp::Take { count } => self.stock(counter).map(|own| own.take(count, Some(at))),
            CounterOp::Refill { run, committed, count } => {
                self.entry(counter, at).refill(counter, run, committed);
                self.stock(counter).map(|own| own.take(count, Some(at)))
            }
            CounterOp::GiveBack { taken_at, count } => {
                if let Some(stock) = self.stock(counter) {
                    stock.give_back(taken_at, count);
                }
                None
            }
            CounterOp::Peek => self.stock(counter).and_then(|own| own.rest()),
            CounterOp::Close => {
                let rest = self.stock(counter).and_then(|own| own.rest());
                let stock = self.entry(counter, at);
                *stock = Stock { floor: stock.floor.max(at), ..Stock::default() };
                rest
            }
        };
        values.unwrap_or_default()
    }

    fn stock(&mut self, counter: &Counter) -> Option<&mut Stock> {
        self.stocks.get_mut(&counter.id).filter(|own| own.generation == counter.generation)
    }

    fn entry(&mut self, counter: &Counter, at: Timestamp) -> &mut Stock {
        if self.stocks.len() >= COUNTERS_MAX {
            let floors = self.stocks.values().map(|own| own.floor);
            *self = Self::new(floors.fold(at, Timestamp::max));
        }
        let floor = self.floor;
        self.stocks.entry(counter.id).or_insert_with(|| Stock { floor, ..Stock::default() })
    }
}

impl Stock {
    fn refill(&mut self, counter: &Counter, run: Run, committed: Timestamp) {
        if committed <= self.floor || run.is_empty() {
            return;
        }
        if self.generation != counter.generation {
            *self = Self { generation: counter.generation, ..Self::default() };
        }
        self.floor = committed;
        let last = self.queued.back_mut().unwrap_or(&mut self.current);
        if last.step == run.step && last.value_at(last.count.cast_signed()) == run.first {
            last.count += run.count;
        } else {
            self.queued.push_back(run);
        }
    }

    fn take(&mut self, count: u64, at: Option<Timestamp>) -> Run {
        if self.current.is_empty()
            && let Some(next) = self.queued.pop_front()
        {
            (self.current, self.taken) = (next, 0);
        }
        let values = self.current.take_front(count);
        self.taken += values.count;
        self.last_take = at;
        values
    }

    fn give_back(&mut self, taken_at: Timestamp, count: u64) {
        let is_last = self.last_take == Some(taken_at);
        if (is_last || is_planted(PlantedBug::CountersTakeAnyValuesBack)) && count <= self.taken {
            self.current.first = self.current.value_at(-count.cast_signed());
            self.current.count += count;
            self.taken -= count;
            self.last_take = None;
        }
    }

    fn rest(&self) -> Option<Run> {
        (self.queued.is_empty() && self.taken > 0).then_some(self.current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNTER: Counter = Counter { id: 7, generation: [0, 1, 1, 1000] };

    fn run(first: i64, count: u64) -> Run {
        Run { first, step: 1, count }
    }

    fn call(table: &mut CounterTable, op: CounterOp, at: u64) -> Run {
        table.apply(&CounterCall { counter: COUNTER, op }, Timestamp(at))
    }

    fn refill(table: &mut CounterTable, run: Run, committed: u64) -> Option<i64> {
        let op = CounterOp::Refill { run, committed: Timestamp(committed), count: 1 };
        call(table, op, 100).last()
    }

    #[test]
    fn a_run_that_comes_late_or_twice_or_from_an_earlier_term_is_ignored() {
        let mut table = CounterTable::new(Timestamp(10));
        assert_eq!(refill(&mut table, run(1, 2), 10), None);
        assert_eq!(refill(&mut table, run(5, 2), 12), Some(5));
        assert_eq!(refill(&mut table, run(3, 2), 11), Some(6));
        assert_eq!(refill(&mut table, run(5, 2), 12), None);
        assert_eq!(refill(&mut table, run(9, 2), 13), Some(9));
    }

    #[test]
    fn only_the_last_call_gives_values_back_and_only_once() {
        let mut table = CounterTable::new(Timestamp(10));
        assert_eq!(refill(&mut table, run(1, 100), 11), Some(1));
        assert_eq!(call(&mut table, CounterOp::Take { count: 4 }, 101), run(2, 4));
        let give_back = CounterOp::GiveBack { taken_at: Timestamp(101), count: 3 };
        call(&mut table, give_back, 102);
        assert_eq!(call(&mut table, CounterOp::Take { count: 3 }, 103), run(3, 3));
        call(&mut table, give_back, 104);
        assert_eq!(table.take_one(&COUNTER), Some(6));
        call(&mut table, CounterOp::GiveBack { taken_at: Timestamp(103), count: 1 }, 105);
        assert_eq!(table.take_one(&COUNTER), Some(7));
    }

    #[test]
    fn another_generation_gets_no_values_and_replaces_them() {
        let mut table = CounterTable::new(Timestamp(10));
        assert_eq!(refill(&mut table, run(50, 10), 11), Some(50));
        let counter = Counter { generation: [1, 1, 1, 1000], ..COUNTER };
        assert_eq!(table.take_one(&counter), None);
        let op = CounterOp::Refill { run: run(1, 10), committed: Timestamp(12), count: 1 };
        assert_eq!(table.apply(&CounterCall { counter, op }, Timestamp(101)), run(1, 1));
        assert_eq!(table.take_one(&COUNTER), None);
    }

    #[test]
    fn a_closed_counter_tells_its_rest_and_ignores_runs_in_flight() {
        let mut table = CounterTable::new(Timestamp(10));
        assert_eq!(refill(&mut table, run(1, 4), 11), Some(1));
        assert_eq!(refill(&mut table, run(5, 4), 12), Some(2));
        assert_eq!(call(&mut table, CounterOp::Close, 20), run(3, 6));
        assert_eq!(refill(&mut table, run(9, 4), 13), None);
        assert_eq!(refill(&mut table, run(3, 4), 21), Some(3));
    }
}
