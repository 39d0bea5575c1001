//! Starts the subscription, and shows its progress.

use super::compare::STOP_TIMEOUT;
use super::{Move, OUTAGE_MAX, printable, say, show_progress, start_over};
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
        if found.text(1) != "t" || self.unfollowed_table().await?.is_some() {
            let options = format!(
                "ALTER SUBSCRIPTION {} SET (mirror = true, stop_timeout = {}, stop_lsn = NONE)",
                self.name,
                STOP_TIMEOUT.as_secs()
            );
            match self.target.query(&options).await {
                Ok(_) => {}
                Err(error) if error.is_transient() => return Err(error.into()),
                // The cluster is older than these options.
                Err(error) => {
                    say(format!("Shanghai will evaluate the checks of all rows: {error}"));
                    self.alter_subscription("SET (stop_lsn = NONE)").await?;
                }
            }
            self.refresh_subscription().await?;
            self.alter_subscription("ENABLE").await?;
        }
        self.catch_up().await?;
        say(format!(
            "Copied {} tables, and caught up.",
            self.subscription("tables").await?.text(0)
        ));
        Ok(())
    }

    pub(super) async fn refresh_subscription(&mut self) -> Result<()> {
        self.alter_subscription(&format!("CONNECTION {}", self.connection_for_nodes()?)).await?;
        self.alter_subscription("REFRESH PUBLICATION").await
    }

    pub(super) async fn start_over_unless_followed(&mut self) -> Result<()> {
        match self.unfollowed_table().await? {
            Some(table) => Err(start_over(format!("{table} has changed on the source"))),
            None => Ok(()),
        }
    }

    /// Fails if waiting cannot cure the subscription's `error`.
    async fn diagnose(&mut self, error: &str) -> Result<()> {
        ensure!(
            !error.starts_with("a row is too large"),
            "the move has stopped: {}",
            printable(error)
        );
        self.start_over_unless_followed().await?;
        self.compare_definitions().await.map(drop)
    }

    pub(super) async fn catch_up(&mut self) -> Result<()> {
        loop {
            let (began, position) = (Instant::now(), self.source_position().await?);
            self.await_position(&position, None).await?;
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

    /// Until all tables are copied, and have the transactions below `position`. `pause_max` is given while writes pause.
    pub(super) async fn await_position(
        &mut self,
        position: &str,
        pause_max: Option<Duration>,
    ) -> Result<()> {
        let columns = format!(
            "tables_copied, tables, applied_lsn >= {0}, pg_size_pretty({0} - applied_lsn), error, job_id,
             (SELECT pg_size_pretty(bytes) FROM shanghai.jobs j WHERE j.job_id = subscriptions.job_id)",
            literal(position)
        );
        let (began, wait_max) = (Instant::now(), pause_max.unwrap_or(Duration::MAX));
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
                if pause_max.is_none() {
                    self.diagnose(error).await?;
                }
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
