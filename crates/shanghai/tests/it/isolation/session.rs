//! A client session that reports errors by SQLSTATE and can run in the background.

use std::fmt;
use std::io::ErrorKind;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use testkit::simple_client::BlockingClient;
use testkit::{Server, overtime};

/// A statement may wait for a whole fault before it begins its work.
const ANSWER_TIMEOUT: Duration = overtime::LIMIT.saturating_mul(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub struct Session(BlockingClient);

/// Rows and command tags, without notices.
pub type Answer = Result<Vec<String>, Failure>;

#[derive(Clone)]
pub struct Failure {
    pub sqlstate: String,
    message: String,
}

/// Work of another thread.
pub struct Pending<T>(JoinHandle<T>);

impl Session {
    pub fn connect(server: &Server) -> Self {
        Self(BlockingClient::connect(server, ANSWER_TIMEOUT).expect("a connection"))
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
                    thread::sleep(POLL_INTERVAL);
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

    /// Polls a query until it returns the single row `row`.
    #[track_caller]
    pub fn until(&mut self, sql: &str, row: &str) {
        overtime::blocking_until(|| self.rows(sql) == [row]);
        assert_eq!(self.rows(sql), [row], "{sql}");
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

    /// [`Self::retry`] in the background.
    pub fn start(mut self, sql: &str) -> Pending<Answer> {
        let sql = sql.to_owned();
        Pending::spawn(move || self.retry(&sql))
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

impl<T: Send + 'static> Pending<T> {
    pub fn spawn(work: impl FnOnce() -> T + Send + 'static) -> Self {
        Self(thread::spawn(work))
    }

    pub fn has_ended(&self) -> bool {
        self.0.is_finished()
    }

    pub fn join(self) -> T {
        self.0.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Returns when `progress` reaches `total`, or has stood still for `patience`.
pub fn await_progress(total: usize, patience: Duration, progress: impl Fn() -> usize) {
    let (mut reached, mut since) = (progress(), Instant::now());
    while reached < total && since.elapsed() < patience {
        thread::sleep(POLL_INTERVAL);
        if progress() > reached {
            (reached, since) = (progress(), Instant::now());
        }
    }
}
