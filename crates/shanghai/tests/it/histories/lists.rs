//! Lists that are appended to and read, at one isolation level.
//!
//! ```text
//! SELECT id, items FROM t WHERE id = 3
//! UPDATE t SET items = items || 17 WHERE id = 3 RETURNING id, items
//! UPDATE t SET items = items || 18 WHERE id % 4 = 3                       two rows, found by a scan
//! SAVEPOINT s; UPDATE t SET items = items || 19 WHERE id = 3; ROLLBACK TO s
//! ```

use super::{Client, Cluster, Workload, ended, refusal};
use core_domain::IsolationLevel;
use std::io;
use std::time::{Duration, Instant};
use testkit::check::{History, Model, Outcome, Recorder, Running, list_append};
use testkit::random::Random;
use testkit::simple_client::BlockingClient;

const LISTS: u64 = 8;

/// A table of lists, and what its clients saw.
pub struct Lists {
    isolation: IsolationLevel,
    table: String,
    recorder: Recorder,
}

impl Workload for Lists {
    fn turn(&self, number: usize, client: &mut Client<'_>) {
        let level = format!("SET default_transaction_isolation = '{}'", self.isolation.as_str());
        client.in_session(&level, |session, random| {
            let mut running = self.recorder.invoke(number);
            let end = self.transaction(session, &mut running, random);
            running.finish(end.unwrap_or_else(|outcome| outcome));
            end.is_ok()
        });
    }

    fn has_enough(&self) -> bool {
        self.recorder.history().count(Outcome::Committed) > 50
    }

    fn judge(&self, cluster: &Cluster<'_>) {
        let began = Instant::now();
        while !self.read_all(cluster) {
            assert!(began.elapsed() < Duration::from_secs(30), "the cluster does not come back");
            std::thread::sleep(Duration::from_millis(100));
        }
        let history = self.recorder.history();
        let count = |outcome| history.count(outcome);
        let [committed, aborted, unknown] =
            [Outcome::Committed, Outcome::Aborted, Outcome::Unknown].map(count);
        let level = self.isolation.as_str();
        println!("{level}: {committed} committed, {aborted} aborted, {unknown} unknown");
        assert!(self.has_enough(), "too little to judge");
        let found = self.violations(&history);
        assert!(found.is_empty(), "{level}: {}", found.join("\n"));
    }
}

impl Lists {
    /// In two ranges, so that commits are of one phase and of two.
    pub fn new(cluster: &Cluster<'_>, isolation: IsolationLevel, round: u64) -> Self {
        let table = format!("{}_{round}", isolation.as_str().replace(' ', "_"));
        cluster.make(&table, "items int[] NOT NULL DEFAULT '{}'", LISTS);
        Self { isolation, table, recorder: Recorder::default() }
    }

    /// What its client knows of the end; an error: the session has ended, too.
    fn transaction(
        &self,
        client: &mut BlockingClient,
        running: &mut Running,
        random: &mut Random,
    ) -> Result<Outcome, Outcome> {
        let steps = random.below(5);
        if steps == 0 {
            // On its own, so its answer is that of its COMMIT.
            let (sql, appended) = self.step(random, running);
            return ended(
                &self.ask(client, &sql, appended, running).map_err(|_| Outcome::Unknown)?,
            );
        }
        // Without COMMIT, a session that ends leaves nothing behind.
        let said = |answer: io::Result<_>| answer.map_err(|_| Outcome::Aborted);
        if refusal(&said(client.query("BEGIN"))?).is_some() {
            return Ok(Outcome::Aborted);
        }
        for _ in 0..steps {
            if random.below(10) == 0 {
                said(self.undone(client, random))?;
            }
            let (sql, appended) = self.step(random, running);
            let answer = said(self.ask(client, &sql, appended, running))?;
            if refusal(&answer).is_some() {
                said(client.query("ROLLBACK"))?;
                return Ok(Outcome::Aborted);
            }
        }
        ended(&client.query("COMMIT").map_err(|_| Outcome::Unknown)?)
    }

    /// A statement, and how many lists it appends to.
    fn step(&self, random: &mut Random, running: &mut Running) -> (String, usize) {
        let (table, list, element) = (&self.table, random.below(LISTS), self.recorder.element());
        let mut append = |lists: &[u64]| {
            lists.iter().for_each(|list| running.append(*list, element));
            lists.len()
        };
        let update = format!("UPDATE {table} SET items = items || {element}");
        let shown = "RETURNING id, items";
        match random.below(10) {
            0 => (format!("SELECT id, items FROM {table} WHERE id >= {list} ORDER BY id"), 0),
            1..4 => (format!("SELECT id, items FROM {table} WHERE id = {list}"), 0),
            4 => (format!("SELECT id, items FROM {table} WHERE id = {list} FOR UPDATE"), 0),
            5 => {
                let insert = format!("INSERT INTO {table} VALUES ({list}, '{{{element}}}')");
                let both = format!("items = {table}.items || excluded.items");
                let sql = format!("{insert} ON CONFLICT (id) DO UPDATE SET {both} {shown}");
                (sql, append(&[list]))
            }
            6 => {
                let (half, rest) = (LISTS / 2, list % (LISTS / 2));
                (format!("{update} WHERE id % {half} = {rest}"), append(&[rest, rest + half]))
            }
            7 => (format!("{update} WHERE id = {list} {shown}"), append(&[list])),
            _ => (format!("{update} WHERE id = {list}"), append(&[list])),
        }
    }

    /// Rows are recorded as what was read.
    fn ask(
        &self,
        client: &mut BlockingClient,
        sql: &str,
        appended: usize,
        running: &mut Running,
    ) -> io::Result<Vec<String>> {
        let answer = client.query(sql)?;
        if refusal(&answer).is_some() {
            return Ok(answer);
        }
        let tag = answer.last().map(String::as_str).unwrap_or_default();
        assert!(appended == 0 || tag.ends_with(&format!(" {appended}")), "{sql}: {answer:?}");
        for line in &answer {
            let Some((list, items)) = line.split_once("|{") else { continue };
            let items = items.trim_end_matches('}').split(',').filter(|item| !item.is_empty());
            let items: Vec<u64> = items.map(|item| item.parse().expect("a number")).collect();
            running.read(list.parse().expect("a number"), &items);
        }
        Ok(answer)
    }

    /// An append that its own transaction takes back: nobody may see it.
    fn undone(&self, client: &mut BlockingClient, random: &mut Random) -> io::Result<Vec<String>> {
        let (table, list, element) = (&self.table, random.below(LISTS), self.recorder.element());
        let mut undone = self.recorder.invoke(usize::MAX);
        undone.append(list, element);
        undone.finish(Outcome::Aborted);
        client.query("SAVEPOINT s")?;
        client
            .query(&format!("UPDATE {table} SET items = items || {element} WHERE id = {list}"))?;
        client.query("ROLLBACK TO s")
    }

    fn violations(&self, history: &History) -> Vec<String> {
        let found = list_append::violations(history, Model::strong(self.isolation));
        found.iter().map(ToString::to_string).collect()
    }

    /// What is there in the end, so that every append is seen or missed.
    fn read_all(&self, cluster: &Cluster<'_>) -> bool {
        let mut running = self.recorder.invoke(usize::MAX);
        let sql = format!("SELECT id, items FROM {}", self.table);
        let read =
            cluster.connect(0).and_then(|mut client| self.ask(&mut client, &sql, 0, &mut running));
        let is_read = read.is_ok_and(|answer| refusal(&answer).is_none());
        running.finish(if is_read { Outcome::Committed } else { Outcome::Aborted });
        is_read
    }
}
