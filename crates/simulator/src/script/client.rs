//! A script's connection to a simulated node.

use super::tasks::{sleep, wait};
use crate::session::DATABASE;
use crate::world::{Machine, Process};
use std::io::{self, ErrorKind};
use std::time::Duration;
use testkit::session::{ANSWER_TIMEOUT, Client, Session};
use testkit::simple_client::SimpleClient;
use tokio::io::DuplexStream;

struct SimulatedClient {
    client: SimpleClient<DuplexStream>,
    process: &'static Process,
    machine: usize,
}

/// # Errors
/// The machine's node does not serve.
pub(super) fn connect(machine: &Machine) -> io::Result<Session> {
    let process = machine.process().ok_or(ErrorKind::ConnectionRefused)?;
    let stream = process.connect().ok_or(ErrorKind::ConnectionRefused)?;
    let client = answer_of(process, SimpleClient::log_in(stream, "shanghai", DATABASE))?;
    let mut session = Session::over(SimulatedClient { client, process, machine: machine.index });
    // DataFusion starts threads.
    session.ask("SET executor = 'row'").map_err(|failure| io::Error::other(failure.message))?;
    Ok(session)
}

fn answer_of<T>(process: &Process, answer: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    wait(async {
        tokio::select! {
            biased;
            () = process.ended.cancelled() => Err(ErrorKind::ConnectionReset.into()),
            answer = tokio::time::timeout(ANSWER_TIMEOUT, answer) => answer?,
        }
    })
}

impl Client for SimulatedClient {
    fn query(&mut self, sql: &str) -> io::Result<Vec<String>> {
        let (pid, machine) = (self.client.pid, self.machine);
        tracing::debug!("c{pid} > m{machine}: {sql}");
        let answer = answer_of(self.process, self.client.query(sql));
        tracing::debug!("c{pid} < {:.300}", format!("{answer:?}"));
        answer
    }

    fn sleep(&self, time: Duration) {
        sleep(time);
    }
}
