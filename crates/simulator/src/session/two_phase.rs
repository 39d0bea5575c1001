//! Commits a workload's transaction through PREPARE TRANSACTION, as a transaction manager would. The workload does not notice.

use super::{Answer, Error, Result, Session, require};
use crate::inspect::eventually;
use testkit::check::Outcome;

const PREFIX: &str = "managed_";
const HOLD_MS_MAX: u64 = 60;

impl Session {
    pub(super) async fn commit_in_two_phases(&mut self) -> (Outcome, Result<Answer>) {
        let name = format!("{PREFIX}{}", self.world.draw());
        match self.run(&format!("PREPARE TRANSACTION '{name}'")).await {
            Ok(_) => self.hold(self.world.draw() % HOLD_MS_MAX).await,
            // It has done something that cannot be prepared, and is rolled back.
            Err(error) if error.is_one_of(&["0A000"]) => {
                return (Outcome::Aborted, Err(Error::Lost));
            }
            Err(error) => {
                let ended = self.finish_anywhere(&format!("ROLLBACK PREPARED '{name}'")).await;
                return (Outcome::Aborted, ended.and(Err(error)));
            }
        }
        let commit = format!("COMMIT PREPARED '{name}'");
        match self.finish(&commit).await {
            Err(error) if error.is_transient() => {
                (Outcome::Committed, self.finish_anywhere(&commit).await.and(Err(error)))
            }
            answer => (Outcome::Committed, answer),
        }
    }

    /// Runs `sql`, and keeps its locks until [`roll_back_prepared`](Self::roll_back_prepared).
    pub async fn leave_prepared(&mut self, sql: &str) -> Result<()> {
        let number = self.world.draw();
        self.run(&format!("BEGIN; {sql}")).await?;
        self.run(&format!("PREPARE TRANSACTION '{PREFIX}{number}'")).await.map(drop)
    }

    /// Ends those of this database. A PREPARE TRANSACTION without an answer may have taken effect after its rollback.
    pub async fn roll_back_prepared(&mut self) -> Result<()> {
        let left = format!(
            "SELECT gid FROM pg_prepared_xacts WHERE gid LIKE '{PREFIX}%' AND database = current_database()"
        );
        for name in self.run(&left).await?.rows.concat() {
            self.finish_anywhere(&format!("ROLLBACK PREPARED '{name}'")).await?;
        }
        Ok(())
    }

    async fn finish(&mut self, sql: &str) -> Result<Answer> {
        let answer = self.run(sql).await;
        if let Err(error) = &answer {
            require!(!error.is_one_of(&["40001", "40P01"]), "{sql}: {error}");
        }
        answer
    }

    /// On one machine after the other, until the transaction is gone.
    async fn finish_anywhere(&self, sql: &str) -> Result<()> {
        let (mut manager, mut nth) = (self.in_database(&self.database), self.machine);
        let attempt = async || {
            nth += 1;
            manager.use_patiently(nth).await.map_err(|error| error.to_string())?;
            match manager.finish(sql).await {
                Err(error) if error.is_transient() => Err(format!("{sql}: {error}")),
                Err(error) if error.is_one_of(&["42704"]) => Ok(Ok(())),
                answer => Ok(answer.map(drop)),
            }
        };
        eventually("a prepared transaction", attempt).await
    }
}
