//! Conversations that nobody has written: a seed says who speaks next, and which statement of a repertoire. Each step is
//! said to PostgreSQL, and what that answers is expected of Shanghai.
//!
//! ```text
//! > setup: CREATE TABLE t (id int PRIMARY KEY, n int)     said once, first
//! 3 UPDATE t SET n = {0 1 2} WHERE id = {1 2}             its weight, and in braces words to choose from
//! 1 SELECT * FROM t FOR {UPDATE KEY_SHARE}                there, `_` is a blank
//! ! ROLLBACK                                              one of these follows most errors
//! ```
//!
//! What it does not do: say anything to a session that waits, or go on after a difference.

use super::{Step, Talk, Until};
use crate::client::Server;
use crate::random::Random;
use std::collections::{BTreeMap, BTreeSet};

/// Who takes part.
#[derive(Clone, Copy)]
pub struct Cast {
    pub sessions: &'static [&'static str],
    /// How often one of them says a line of the repertoire.
    pub turns: usize,
}

/// What sessions may say.
pub struct Repertoire {
    /// Who says what at the beginning.
    opening: Vec<(String, String)>,
    /// Each as often as its weight says.
    statements: Vec<String>,
    after_errors: Vec<String>,
}

impl Repertoire {
    /// # Errors
    /// A line without a weight.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (mut opening, mut statements, mut after_errors) = (Vec::new(), Vec::new(), Vec::new());
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            if let Some((session, sql)) = line.strip_prefix("> ").and_then(|l| l.split_once(": ")) {
                opening.push((session.to_owned(), sql.to_owned()));
                continue;
            }
            if let Some(sql) = line.strip_prefix("! ") {
                after_errors.push(sql.to_owned());
                continue;
            }
            let weighed = line.split_once(' ').and_then(|(n, sql)| Some((n.parse().ok()?, sql)));
            let (weight, sql) = weighed.ok_or_else(|| format!("no weight: {line}"))?;
            statements.extend(std::iter::repeat_n(sql.to_owned(), weight));
        }
        Ok(Self { opening, statements, after_errors })
    }

    /// A conversation with both servers, whose databases are empty. Answers how many statements had to wait.
    ///
    /// # Errors
    /// PostgreSQL's transcript, as a script, up to the step that Shanghai has answered otherwise.
    pub async fn improvise(
        &self,
        seed: u64,
        Cast { sessions, turns }: Cast,
        postgresql: &Server,
        shanghai: &Server,
    ) -> Result<usize, String> {
        let mut random = Random::new(seed);
        let mut both = Lockstep::new(seed, postgresql, shanghai);
        for (session, sql) in &self.opening {
            both.say(session, sql).await?;
        }
        for _ in 0..turns {
            let free: Vec<_> = sessions.iter().copied().filter(|name| !both.waits(name)).collect();
            let session = *random.choose(&free);
            let recovers = both.failed.contains(session) && random.below(5) > 0;
            let from = if recovers { &self.after_errors } else { &self.statements };
            let statements: &String = random.choose(from);
            // One by one: else the next would race with whom the last has woken.
            for sql in fill_in(statements, &mut random).split("; ") {
                if !both.waits(session) {
                    both.say(session, sql).await?;
                }
            }
        }
        Ok(both.script.iter().filter(|line| line.ends_with(" waits")).count())
    }
}

/// One conversation with two servers.
struct Lockstep {
    postgresql: Talk,
    shanghai: Talk,
    script: Vec<String>,
    /// Whose last statement has.
    failed: BTreeSet<String>,
}

impl Lockstep {
    fn new(seed: u64, postgresql: &Server, shanghai: &Server) -> Self {
        let (postgresql, shanghai) = (Talk::new(postgresql), Talk::new(shanghai));
        let script = vec![format!("# Seed {seed}.")];
        Self { postgresql, shanghai, script, failed: BTreeSet::new() }
    }

    fn waits(&self, session: &str) -> bool {
        self.postgresql.waiting.contains(session)
    }

    async fn say(&mut self, session: &str, sql: &str) -> Result<(), String> {
        let step = Step::new(session, sql);
        let expected = self.postgresql.say(&step, Until::Settled).await;
        let lines: Vec<&str> = expected.iter().map(String::as_str).collect();
        let heard = self.shanghai.say(&step, Until::as_promised(&step, &lines)).await;
        self.script.push(step.source);
        self.script.extend_from_slice(&expected);
        let answers = gist(session, &expected);
        if gist(session, &heard) != answers {
            self.script.extend(heard.iter().map(|line| format!("# Shanghai: {line}")));
            return Err(self.script.join("\n"));
        }
        self.failed.remove(session);
        let failed = answers.into_iter().filter(|(_, lines)| lines[0].starts_with("ERROR"));
        self.failed.extend(failed.map(|(name, _)| name.to_owned()));
        Ok(())
    }
}

/// What each session has answered. Of one that has failed only the error counts, and of two kinds only the code: where a
/// row was updated and then deleted, or a parent and its child have both changed, either may be named.
fn gist<'l>(speaker: &'l str, lines: &'l [String]) -> BTreeMap<&'l str, Vec<&'l str>> {
    let mut answers: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for line in lines {
        let (session, line) = line.split_once(" wakes: ").unwrap_or((speaker, line));
        let answer = answers.entry(session).or_default();
        match line.split_once(": ") {
            Some((code @ ("ERROR 40001" | "ERROR 23503"), _)) => *answer = vec![code],
            _ if line.starts_with("ERROR") => *answer = vec![line],
            _ => answer.push(line),
        }
    }
    answers
}

fn fill_in(statement: &str, random: &mut Random) -> String {
    let mut sql = String::new();
    for part in statement.split('{') {
        match part.split_once('}') {
            None => sql.push_str(part),
            Some((words, rest)) => {
                let word = *random.choose(&words.split(' ').collect::<Vec<_>>());
                sql.extend([&word.replace('_', " "), rest]);
            }
        }
    }
    sql
}
