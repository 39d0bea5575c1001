//! Causal sessions that go from node to node with their token, and now and then take another's. They count rows up, two at a
//! time, and read them by key, by a scan, by an index in a range of its own, and by a join.

use super::{CLIENTS, Client, Cluster, Workload, refusal};
use std::sync::Mutex;
use testkit::check::causal::{self, Seen, Sessions};
use testkit::random::Random;
use testkit::simple_client::BlockingClient;
use testkit::workload::causal::{count, count_follower_reads};

const TABLE: &str = "counted";
const ROWS: u64 = 6;
/// Replicas that are cut off do not get further: those reads fail, and others go on.
const START: &str = "SET consistency = 'causal'; SET causal_timeout = '500ms'";

pub struct Causal {
    sessions: Sessions,
    /// By client.
    tokens: Mutex<Vec<Token>>,
    /// Else they are left behind, and the checker has to notice.
    carries_tokens: bool,
}

#[derive(Clone)]
struct Token {
    text: String,
    /// That it came from, if not from the beginning of the round.
    step: Option<usize>,
}

impl Causal {
    pub fn new(cluster: &Cluster<'_>, round: u64, carries_tokens: bool) -> Self {
        if round == 0 {
            // Who has no token may see the rows as they were made.
            cluster.make(TABLE, "version bigint DEFAULT 0, writer bigint DEFAULT 0", ROWS);
            cluster.arrange(&format!("CREATE INDEX IF NOT EXISTS versions ON {TABLE} (version)"));
            cluster.arrange("ALTER INDEX versions SPLIT AT VALUES (0)");
        }
        cluster.arrange(&format!("UPDATE {TABLE} SET version = 0, writer = 0"));
        let mut session = cluster.connect(0).expect("the node lives");
        let mut made = || {
            ask(&mut session, &format!("SELECT count(*) FROM {TABLE}"))?;
            ask(&mut session, "SHOW causal_token")?.pop()
        };
        let text = (0..20).find_map(|_| made()).expect("the cluster serves");
        let tokens = Mutex::new(vec![Token { text, step: None }; CLIENTS]);
        Self { sessions: Sessions::default(), tokens, carries_tokens }
    }

    /// One transaction after `tokens`, and the token after it. `None`: it was refused, or the session has ended.
    fn step(
        &self,
        number: usize,
        tokens: &[Token],
        session: &mut BlockingClient,
        random: &mut Random,
    ) -> Option<Token> {
        for token in tokens.iter().filter(|_| self.carries_tokens) {
            ask(session, &format!("SET causal_token = '{}'", token.text))?;
        }
        let step = self.sessions.begin(number, tokens.iter().filter_map(|t| t.step).collect());
        match random.below(3) {
            0 => self.write(step, session, random)?,
            _ => self.read(step, session, random)?,
        }
        Some(Token { text: ask(session, "SHOW causal_token")?.pop()?, step: Some(step) })
    }

    fn write(&self, step: usize, session: &mut BlockingClient, random: &mut Random) -> Option<()> {
        let first = random.below(ROWS);
        let second = (first + 1 + random.below(ROWS - 1)) % ROWS;
        let both = format!("id IN ({first}, {second})");
        ask(session, "BEGIN")?;
        let lock = format!("SELECT id, version, writer FROM {TABLE} WHERE {both} FOR UPDATE");
        for (id, seen) in ask(session, &lock)?.iter().map(|row| parse(row)) {
            self.sessions.saw(step, id, seen);
            self.sessions.writes(step, id, seen.version + 1);
        }
        let counted = format!("version = version + 1, writer = {step}");
        ask(session, &format!("UPDATE {TABLE} SET {counted} WHERE {both}"))?;
        ask(session, "COMMIT").map(drop)
    }

    fn read(&self, step: usize, session: &mut BlockingClient, random: &mut Random) -> Option<()> {
        let id = random.below(ROWS);
        let all = format!("SELECT id, version, writer FROM {TABLE}");
        let (sql, count) = match random.below(4) {
            0 => (format!("{all} WHERE id = {id}"), 1),
            1 => (format!("{all} WHERE version BETWEEN 0 AND 1000000"), ROWS),
            2 => (format!("{all} JOIN {TABLE} again USING (id, version, writer)"), ROWS),
            _ => (all, ROWS),
        };
        let rows = ask(session, &sql)?;
        let receipt = format!("{sql}: {}", ask(session, "SHOW last_guarantee")?.pop()?);
        assert!(rows.len() as u64 == count || !self.carries_tokens, "{receipt}: {rows:?}");
        for (id, seen) in rows.iter().map(|row| parse(row)) {
            self.sessions.saw(step, id, seen);
        }
        self.sessions.served(step, receipt);
        Some(())
    }
}

impl Workload for Causal {
    fn turn(&self, number: usize, client: &mut Client<'_>) {
        if client.random.below(4) == 0 {
            client.hop();
        }
        client.in_session(START, |session, random| {
            let other = (random.below(6) == 0).then(|| random.below(CLIENTS as u64) as usize);
            let taken = |of: usize| self.tokens.lock().unwrap()[of].clone();
            let tokens: Vec<Token> = [number].into_iter().chain(other).map(taken).collect();
            let Some(next) = self.step(number, &tokens, session, random) else { return false };
            self.tokens.lock().unwrap()[number] = next;
            true
        });
    }

    fn has_enough(&self) -> bool {
        let steps = self.sessions.steps();
        count(&steps).0 > 20 && count_follower_reads(&steps) > 20
    }

    fn judge(&self, _: &Cluster<'_>) {
        let steps = self.sessions.steps();
        let (writes, _) = count(&steps);
        let near = count_follower_reads(&steps);
        println!("{writes} writes, {near} reads of near replicas");
        assert!(self.has_enough(), "too little to judge");
        let found = causal::check(&steps);
        match self.carries_tokens {
            true => assert!(found.is_empty(), "{}", found[0]),
            false => assert!(found.iter().any(|found| !found.torn), "nothing was forgotten"),
        }
    }
}

/// The rows of the answer. `None`: it was refused, or the session has ended.
fn ask(session: &mut BlockingClient, sql: &str) -> Option<Vec<String>> {
    let mut answer = session.query(sql).ok().filter(|answer| refusal(answer).is_none())?;
    // The command's tag.
    answer.pop();
    Some(answer)
}

fn parse(row: &str) -> (u64, Seen) {
    let number = |part: &str| part.parse().unwrap_or_else(|_| panic!("no numbers: {row}"));
    let numbers: Vec<u64> = row.split('|').map(number).collect();
    (numbers[0], Seen { version: numbers[1], writer: numbers[2] as usize })
}
