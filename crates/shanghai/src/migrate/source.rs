//! What the move changes on the source. The comment on its publication records that, in the transactions that do it.

use super::tables::USER_RELATIONS;
use super::{Move, say};
use anyhow::{Context, Result, ensure};
use pgstream::{Client, literal};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The schema of the function that refuses writes.
pub(super) const FENCE: &str = "shanghai_migrate_fence";
const SESSION_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Every role of the source can read it.
#[derive(Serialize, Deserialize)]
pub(super) struct State {
    pub stage: Stage,
    /// The tables that were given REPLICA IDENTITY FULL, each with whether it had NOTHING.
    pub widened: Vec<(u32, bool)>,
    /// For those of them that had USING INDEX, the index's OID and name. A rename changes one, and a rebuild the other.
    #[serde(default)]
    pub identity_indexes: BTreeMap<u32, (u32, String)>,
    /// The differences between the two sides that the move began with.
    #[serde(default)]
    pub accepted: BTreeSet<String>,
    /// It began with --skip-unsupported, and needed that.
    #[serde(default)]
    pub has_skipped: bool,
    /// The salts of the passwords that were copied.
    #[serde(default)]
    pub salts: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    Following,
    /// Neither side takes writes.
    Paused,
    /// Shanghai may have taken writes.
    Switched,
}

impl Move<'_> {
    /// `None` if the source has no publication for the move.
    pub(super) async fn state(&mut self) -> Result<Option<State>> {
        let sql = format!(
            "SELECT obj_description(oid, 'pg_publication') FROM pg_publication WHERE pubname = '{}'",
            self.name
        );
        Ok(self.source.row(&sql).await?.get(0).map(serde_json::from_str).transpose()?)
    }

    pub(super) async fn current_state(&mut self) -> Result<State> {
        self.state().await?.context(
            "the source has no publication for this move: run --abandon, and start again with an empty database",
        )
    }

    pub(super) async fn is_fenced(&mut self) -> Result<bool> {
        Ok(self.source.row(&format!("SELECT to_regnamespace('{FENCE}')")).await?.get(0).is_some())
    }

    /// The source takes writes only in `Stage::Following`.
    pub(super) async fn set_stage(&mut self, stage: Stage) -> Result<()> {
        let state = self.current_state().await?;
        let database = self.source.row("BEGIN; SELECT quote_ident(current_database())").await?;
        let value = if stage == Stage::Following { "DEFAULT" } else { "on" };
        self.source
            .query(&format!(
                "ALTER DATABASE {} SET default_transaction_read_only = {value}",
                database.text(0)
            ))
            .await?;
        if stage == Stage::Following {
            self.source.query(&format!("DROP SCHEMA IF EXISTS {FENCE} CASCADE")).await?;
        }
        self.commit_state(&State { stage, ..state }).await?;
        if stage == Stage::Switched { Ok(()) } else { self.end_sessions().await }
    }

    /// A client can override the read-only default, so each table gets a trigger too. Subscriptions do not fire it. Creating it
    /// waits for the last writers, also for prepared ones.
    pub(super) async fn fence_tables(&mut self) -> Result<()> {
        let mut script = format!(
        "SET LOCAL lock_timeout = '3s'; CREATE SCHEMA {FENCE};
             CREATE FUNCTION {FENCE}.refuse() RETURNS trigger LANGUAGE plpgsql
             AS $$ BEGIN RAISE read_only_sql_transaction USING MESSAGE = 'this database has moved to Shanghai'; END $$;"
    );
        for table in self
            .source
            .query(&format!(
                "SELECT c.oid::regclass FROM {USER_RELATIONS} AND relkind IN ('r', 'p')"
            ))
            .await?
        {
            script += &format!(
                "CREATE TRIGGER {FENCE} BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON {} EXECUTE FUNCTION {FENCE}.refuse();",
                table.text(0)
            );
        }
        match self.source.query(&script).await {
            // The command must not try again by itself: each attempt pauses the application.
            Err(error) if error.sqlstate == "55P03" => {
                anyhow::bail!("a transaction on the source does not end; it may be a prepared one")
            }
            fenced => Ok(fenced.map(drop)?),
        }
    }

    pub(super) async fn abandon(&mut self) -> Result<()> {
        if self.state().await?.is_some_and(|state| state.stage == Stage::Paused) {
            self.set_stage(Stage::Following).await?;
        }
        ensure!(!self.is_fenced().await?, "the move has cut over, and cannot be abandoned");
        self.remove_way_back().await?;
        self.unsubscribe().await?;
        self.unpublish().await?;
        self.drop_scratch().await?;
        say(
            "The move is abandoned. The source is as it was, and the target keeps what it has got.",
        );
        Ok(())
    }

    pub(super) async fn commit_state(&mut self, state: &State) -> Result<()> {
        let text = literal(&serde_json::to_string(state)?);
        self.source
            .query(&format!(
                "COMMENT ON PUBLICATION {} IS {text}; SET LOCAL synchronous_commit = on; COMMIT",
                self.name
            ))
            .await?;
        Ok(())
    }

    /// A session keeps the settings that it began with. It shows in `pg_stat_activity` only just after it has read them.
    async fn end_sessions(&mut self) -> Result<()> {
        let changed = literal(self.source.row("SELECT clock_timestamp()").await?.text(0));
        let older = format!(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()
             AND usesysid IS NOT NULL AND (backend_type = 'client backend' AND backend_start < {changed} OR backend_type IS NULL)"
        );
        let mut empty_looks = 0;
        while empty_looks < 2 {
            empty_looks =
                if self.source.query(&older).await?.is_empty() { empty_looks + 1 } else { 0 };
            tokio::time::sleep(SESSION_POLL_INTERVAL).await;
        }
        Ok(())
    }
}

/// Drops a subscription without a connection to its publisher.
pub(super) async fn detach(subscriber: &mut Client, name: &str) -> Result<()> {
    subscriber.query(&format!("ALTER SUBSCRIPTION {name} DISABLE")).await?;
    subscriber
        .query(&format!(
            "ALTER SUBSCRIPTION {name} SET (slot_name = NONE); DROP SUBSCRIPTION {name}"
        ))
        .await?;
    Ok(())
}

pub(super) async fn has_slot(server: &mut Client, name: &str) -> Result<bool> {
    Ok(!server
        .query(&format!("SELECT FROM pg_replication_slots WHERE slot_name = '{name}'"))
        .await?
        .is_empty())
}

pub(super) async fn drop_slot(server: &mut Client, name: &str) -> Result<()> {
    let slot = format!(
        "FROM pg_replication_slots WHERE slot_name = '{name}' AND database = current_database()"
    );
    while !server
        .query(&format!("SELECT pg_terminate_backend(active_pid) {slot} AND active"))
        .await?
        .is_empty()
    {
        tokio::time::sleep(SESSION_POLL_INTERVAL).await;
    }
    server.query(&format!("SELECT pg_drop_replication_slot(slot_name) {slot}")).await?;
    Ok(())
}
