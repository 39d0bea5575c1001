//! A client session that reports errors by SQLSTATE, on a real server or on a simulated one.

use crate::simple_client::BlockingClient;
use crate::{Server, overtime};
use std::fmt;
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

/// A statement may wait for a whole fault before it begins its work.
pub const ANSWER_TIMEOUT: Duration = overtime::LIMIT.saturating_mul(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A connection, and the clock that goes with it.
pub trait Client {
    /// As [`BlockingClient::query`].
    ///
    /// # Errors
    /// The connection has broken, or [`ANSWER_TIMEOUT`] has passed.
    fn query(&mut self, sql: &str) -> io::Result<Vec<String>>;

    fn sleep(&self, time: Duration);
}

impl Client for BlockingClient {
    fn query(&mut self, sql: &str) -> io::Result<Vec<String>> {
        Self::query(self, sql)
    }

    fn sleep(&self, time: Duration) {
        std::thread::sleep(time);
    }
}

pub struct Session(Box<dyn Client>);

/// Rows and command tags, without notices.
pub type Answer = Result<Vec<String>, Failure>;

#[derive(Clone)]
pub struct Failure {
    pub sqlstate: String,
    pub message: String,
}

impl Session {
    pub fn connect(server: &Server) -> Self {
        Self::over(BlockingClient::connect(server, ANSWER_TIMEOUT).expect("a connection"))
    }

    pub fn over(client: impl Client + 'static) -> Self {
        Self(Box::new(client))
    }

    /// A closed connection is reported as 08006.
    ///
    /// # Panics
    /// The statement hangs.
    pub fn ask(&mut self, sql: &str) -> Answer {
        let mut lines = match self.0.query(sql) {
            Ok(lines) => lines,
            Err(error) if error.kind() == ErrorKind::TimedOut => panic!("no answer to {sql}"),
            Err(error) => vec![format!("FATAL 08006: {error}")],
        };
        for line in &lines {
            if let Some(error) = line.strip_prefix("ERROR ").or(line.strip_prefix("FATAL ")) {
                let (sqlstate, message) = error.split_once(": ").expect("a SQLSTATE");
                return Err(Failure { sqlstate: sqlstate.into(), message: message.into() });
            }
        }
        lines.retain(|line| !line.starts_with("NOTICE ") && !line.starts_with("WARNING "));
        Ok(lines)
    }

    /// Repeats a whole transaction while it fails with an error that asks for a retry.
    pub fn retry(&mut self, sql: &str) -> Answer {
        let deadline = Instant::now() + overtime::LIMIT;
        loop {
            match self.ask(sql) {
                Err(failure) if failure.is_retryable() && Instant::now() < deadline => {
                    self.run("ROLLBACK");
                    self.0.sleep(POLL_INTERVAL);
                }
                answer => return answer,
            }
        }
    }

    /// Runs statements that must succeed at once.
    #[track_caller]
    pub fn run(&mut self, sql: &str) -> Vec<String> {
        self.ask(sql).unwrap_or_else(|failure| panic!("{sql}: {failure:?}"))
    }

    /// Runs a whole transaction that must succeed, if necessary after retries.
    #[track_caller]
    pub fn commit(&mut self, sql: &str) -> Vec<String> {
        self.retry(sql).unwrap_or_else(|failure| panic!("{sql}: {failure:?}"))
    }

    /// The rows of one standalone query.
    #[track_caller]
    pub fn rows(&mut self, sql: &str) -> Vec<String> {
        let mut lines = self.commit(sql);
        lines.pop();
        lines
    }

    /// Asserts that `sql` fails with `sqlstate`, and returns the message.
    #[track_caller]
    pub fn fails(&mut self, sql: &str, sqlstate: &str) -> String {
        let failure = self.ask(sql).expect_err(sql);
        assert_eq!(failure.sqlstate, sqlstate, "{sql}: {failure:?}");
        failure.message
    }

    /// Whether a query returns the single row `row` within `timeout`. Errors count as other answers.
    pub fn returns_within(&mut self, sql: &str, row: &str, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            if self.ask(sql).is_ok_and(|lines| lines.len() == 2 && lines[0] == row) {
                return true;
            }
            self.0.sleep(POLL_INTERVAL);
        }
        false
    }

    /// Polls a query until it returns the single row `row`.
    #[track_caller]
    pub fn until(&mut self, sql: &str, row: &str) {
        let has_returned = self.returns_within(sql, row, overtime::LIMIT);
        assert!(has_returned, "{sql} returns {:?}, and not {row}", self.ask(sql));
    }

    /// Sends the rest of the open transaction, and returns whether it committed.
    ///
    /// # Panics
    /// It fails with an error that does not ask for a retry.
    #[track_caller]
    pub fn finish(&mut self, sql: &str) -> bool {
        let answer = self.ask(sql);
        println!("{sql}: {answer:?}");
        assert!(answer.as_ref().err().is_none_or(Failure::is_retryable), "{sql}: {answer:?}");
        answer.is_ok()
    }
}

impl Failure {
    /// The transaction was rolled back because of a conflict or an outage.
    pub fn is_retryable(&self) -> bool {
        matches!(self.sqlstate.as_str(), "40001" | "40P01" | "58030")
    }
}

impl fmt::Debug for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.sqlstate, self.message)
    }
}
