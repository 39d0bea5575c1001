//! The functions that act on other sessions and on the cluster.

use super::{Facts, block_on, rule_functions};
use crate::monitor::statements::StatementKey;
use crate::server::peers::{Question, Signal};
use expr::SessionFacts;
use expr::session_facts::{Administration, HypopgCall, RuleCall, StatisticsReset};
use sql_error::{SqlError, sqlstate};
use std::time::Duration;
use tokio::time::Instant;

impl Administration for Facts {
    fn temporary_files(&self) -> expr::Result<Vec<(String, i64, i64)>> {
        let rights = &self.scope.authority.rights;
        if !rights.inherits(catalog::builtin::roles::MONITOR) {
            return Err(SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                "permission denied for function pg_ls_tmpdir",
            ));
        }
        Ok(sql_base::spill::files())
    }

    fn cancel_backend(&self, pid: i32, terminate: bool) -> expr::Result<bool> {
        block_on(self.server.authorize_signal(
            pid,
            terminate,
            &self.scope.authority.rights,
            &self.scope.catalog,
        ))?;
        self.permit_effect()?;
        let signal = if terminate { Signal::Terminate } else { Signal::Cancel };
        let text = match block_on(self.server.signal(pid, signal)) {
            Ok(true) => return Ok(true),
            Ok(false) => format!("PID {pid} is not a PostgreSQL backend process"),
            Err(reason) => format!("could not send signal to process {pid}: {reason}"),
        };
        self.core.notice(SqlError::warning(sqlstate::WARNING, text));
        Ok(false)
    }

    fn await_exit(&self, pid: i32, timeout: Duration) -> expr::Result<bool> {
        const POLL_INTERVAL: Duration = Duration::from_millis(50);
        let started = Instant::now();
        self.wait_for(async {
            while self.server.report_of_all().await.0.sessions.iter().any(|s| s.pid == pid) {
                if started.elapsed() >= timeout {
                    let ms = timeout.as_millis();
                    self.warn(&format!(
                        "backend with PID {pid} did not terminate within {ms} milliseconds"
                    ));
                    return Ok(false);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(true)
        })
    }

    fn blocking_pids(&self, pid: i32) -> expr::Result<Vec<i32>> {
        Ok(block_on(self.seen.locks.get(&self.server, &self.core))?.blocking(pid))
    }

    fn resolve_conflict(&self, id: &str, choice: &str) -> expr::Result<Option<String>> {
        self.refuse_if_read_only("resolve_conflict()")?;
        if self.in_block && !self.core.is_pipeline_start.load(std::sync::atomic::Ordering::Relaxed)
        {
            let message = "resolve_conflict() cannot run inside a transaction block";
            return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message));
        }
        let hand_off = self.server.services.hand_off.get()?;
        self.permit_effect()?;
        let asker = Some(self.scope.database);
        let (row, at) =
            self.wait_for(hand_off.resolve(&self.server, asker, self.actor(), id, choice))?;
        self.core.saw_beside(at);
        Ok(row)
    }

    fn reload_configuration(&self) -> expr::Result<()> {
        self.scope.authority.rights.require_superuser("reload the configuration")
    }

    fn replication(&self, call: expr::ReplicationCall<'_>) -> expr::Result<Vec<Vec<datum::Datum>>> {
        self.call_replication(call)
    }

    fn change_statement_rule(&self, query_id: i64, call: RuleCall<'_>) -> expr::Result<bool> {
        rule_functions::call(self, query_id, call)
    }

    fn hypothetical_indexes(&self, call: HypopgCall<'_>) -> expr::Result<Vec<Vec<datum::Datum>>> {
        super::hypopg::call(self, call)
    }

    fn reset_statistics(&self, reset: StatisticsReset) -> expr::Result<()> {
        if !self.actor().is_superuser(&self.scope.catalog) {
            return Err(SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                "must be superuser to reset statistics",
            ));
        }
        let question = match reset {
            StatisticsReset::Database => Question::ResetUsage(self.scope.database),
            StatisticsReset::Statements { role, database, id } => {
                Question::ResetStatements(StatementKey { role, database, id })
            }
        };
        self.permit_effect()?;
        block_on(self.server.reset_on_all(&question)).warn(&self.core, "statistics", "reset");
        Ok(())
    }
}
