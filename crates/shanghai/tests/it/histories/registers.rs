//! Single rows that are overwritten and read, each by a statement on its own: the checker of linearizability judges.

use super::{Client, Cluster, Workload, ended, refusal};
use testkit::check::Outcome;
use testkit::check::register::{self, Action, RegisterRecorder};

const REGISTERS: u64 = 4;

pub struct Registers {
    table: String,
    recorder: RegisterRecorder,
}

impl Registers {
    pub fn new(cluster: &Cluster<'_>, round: u64) -> Self {
        let table = format!("registers_{round}");
        cluster.make(&table, "value bigint", REGISTERS);
        Self { table, recorder: RegisterRecorder::default() }
    }
}

impl Workload for Registers {
    fn turn(&self, number: usize, client: &mut Client<'_>) {
        let Self { table, recorder } = self;
        client.in_session("SET consistency = 'strong'", |session, random| {
            let (id, invoked) = (random.below(REGISTERS), recorder.time.tick());
            if random.below(2) == 0 {
                let value = recorder.time.element();
                let sql = format!("UPDATE {table} SET value = {value} WHERE id = {id}");
                let end = session.query(&sql).map_or(Err(Outcome::Unknown), |end| ended(&end));
                let outcome = end.unwrap_or_else(|outcome| outcome);
                recorder.record(number, id, Action::Write(value), invoked, outcome);
                return end.is_ok();
            }
            let sql = format!("SELECT value FROM {table} WHERE id = {id}");
            let Ok(answer) = session.query(&sql) else { return false };
            if refusal(&answer).is_none() {
                let value = (answer[0] != "NULL").then(|| answer[0].parse().expect("a number"));
                recorder.record(number, id, Action::Read(value), invoked, Outcome::Committed);
            }
            true
        });
    }

    fn has_enough(&self) -> bool {
        self.recorder.operations().len() > 50
    }

    fn judge(&self, _: &Cluster<'_>) {
        let operations = self.recorder.operations();
        println!("registers: {} operations", operations.len());
        assert!(self.has_enough(), "too little to judge");
        let found = register::check(&operations);
        assert!(found.is_empty(), "{}", found[0]);
    }
}
