//! Starts the subscription, and shows its progress.

use super::{Move, OUTAGE_MAX, printable, say, show_progress};
use anyhow::{Result, ensure};
use pgstream::literal;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Of progress lines, if they do not go to a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// The subscription has caught up once a new change takes no longer.
const LAG_MAX: Duration = Duration::from_secs(2);

impl Move<'_> {
    pub(super) async fn follow(&mut self) -> Result<()> {
        let found =
            self.subscription("tables, tables_copied < tables AND status = 'starting'").await?;
        // Any change of the subscription would begin the running copies again.
        if found.text(1) != "t" {
            self.alter_subscription(&format!("CONNECTION {}", self.connection_for_nodes()?))
                .await?;
            self.alter_subscription("REFRESH PUBLICATION").await?;
            self.alter_subscription("SET (stop_lsn = NONE)").await?;
            self.alter_subscription("ENABLE").await?;
        }
        self.catch_up().await?;
        say(format!(
            "Copied {} tables, and caught up.",
            self.subscription("tables").await?.text(0)
        ));
        Ok(())
    }

    pub(super) async fn catch_up(&mut self) -> Result<()> {
        loop {
            let (began, position) = (Instant::now(), self.source_position().await?);
            self.await_position(&position, Duration::MAX).await?;
            if began.elapsed() <= LAG_MAX {
                return Ok(());
            }
        }
    }

    /// Above every commit so far. The message flushes the log, also for commits that did not wait for that.
    pub(super) async fn source_position(&mut self) -> Result<String> {
        let marker = "SET synchronous_commit = on; SELECT pg_logical_emit_message(true, 'shanghai migrate', '')";
        Ok(self.source.row(marker).await?.parse(0)?)
    }

    /// Until all tables are copied, and have the transactions below `position`.
    pub(super) async fn await_position(
        &mut self,
        position: &str,
        wait_max: Duration,
    ) -> Result<()> {
        let columns = format!(
            "tables_copied, tables, applied_lsn >= {0}, pg_size_pretty({0} - applied_lsn), error, job_id,
             (SELECT pg_size_pretty(bytes) FROM shanghai.jobs j WHERE j.job_id = subscriptions.job_id)",
            literal(position)
        );
        let began = Instant::now();
        let (mut worked, mut printed, mut last_error) = (began, began, String::new());
        loop {
            let row = self.subscription(&columns).await?;
            let [copied, tables, is_there, left, error, job, bytes] =
                std::array::from_fn(|at| row.text(at));
            if copied == tables && is_there == "t" {
                return Ok(());
            }
            ensure!(
                !job.is_empty() && worked.elapsed() < OUTAGE_MAX,
                "the subscription {} has stopped: {}",
                self.name,
                printable(error)
            );
            ensure!(began.elapsed() < wait_max, "Shanghai has not caught up within {wait_max:?}");
            if error.is_empty() {
                worked = Instant::now();
            } else if error != last_error {
                say(format!("The subscription keeps trying: {error}"));
            }
            error.clone_into(&mut last_error);
            let progress = if copied == tables {
                format!("Catching up: {left} of log to go")
            } else {
                format!("Copying: {copied} of {tables} tables done, {bytes}")
            };
            show_progress(&progress);
            if printed.elapsed() >= LINE_INTERVAL && !std::io::stderr().is_terminal() {
                say(progress);
                printed = Instant::now();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
