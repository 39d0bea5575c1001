//! The publication and the slot on the source.
//!
//! A published table without a replica identity refuses UPDATE and DELETE. So the publication lists its tables, which keeps new
//! ones out of it, and the event triggers of `guard.sql` withdraw a table that loses its identity. Whatever is not in the list has
//! missed changes: the next run empties it on Shanghai, publishes it and copies it.
//!
//! No trigger can do that for DROP INDEX CONCURRENTLY, which refuses to run after any write of its transaction. So an identity index
//! that it could drop is replaced beforehand, by REPLICA IDENTITY FULL.
//!
//! Each transaction here locks one table, so that none completes a deadlock with the application's.

use super::source::{State, detach, drop_slot, has_slot};
use super::tables::{
    IS_MOVED, Table, droppable_identity, has_generated_identity, is_published_by, is_subscribed_by,
    lacks_identity, tables_where,
};
use super::{Move, say, show_progress};
use anyhow::{Context, Result, bail, ensure};
use pgstream::{TextRow, identifier, literal};
use std::collections::BTreeSet;
use std::time::Duration;

/// The schema of `guard.sql`, and the start of its triggers' names.
pub(super) const GUARD: &str = "shanghai_migrate_guard";
const LOCK_TRIES: usize = 20;
const LOCK_PAUSE: Duration = Duration::from_millis(200);

impl Move<'_> {
    /// It has no tables yet.
    pub(super) async fn create_publication(&mut self, state: &State) -> Result<()> {
        let name = &self.name;
        let refuses_updates = format!(
            "{} OR {} OR {} IS NOT NULL",
            lacks_identity(),
            has_generated_identity(),
            droppable_identity()
        );
        let guard = include_str!("guard.sql")
            .replace("{publication}", name)
            .replace("{is_moved}", IS_MOVED)
            .replace("{is_published}", &is_published_by(name))
            .replace("{refuses_updates}", &refuses_updates);
        let script = format!(
            "BEGIN; DROP SCHEMA IF EXISTS {GUARD} CASCADE; DROP PUBLICATION IF EXISTS {name}; CREATE PUBLICATION {name}; {guard}"
        );
        self.source.query(&script).await?;
        self.commit_state(state).await
    }

    pub(super) async fn published_tables(&mut self) -> Result<BTreeSet<Table>> {
        tables_where(&mut self.source, &is_published_by(&self.name)).await
    }

    /// A table of the source whose changes the subscription does not get, or the reverse.
    pub(super) async fn unfollowed_table(&mut self) -> Result<Option<Table>> {
        let all = tables_where(&mut self.source, IS_MOVED).await?;
        let published = self.published_tables().await?;
        let subscribed = tables_where(&mut self.target, &is_subscribed_by(&self.name)).await?;
        Ok(all.difference(&published).chain(all.symmetric_difference(&subscribed)).next().cloned())
    }

    pub(super) async fn publish(&mut self) -> Result<()> {
        let name = self.name.clone();
        let has_begun = self.subscription("tables").await?.text(0) != "0";
        let has_slot = has_slot(&mut self.source, &name).await?;
        ensure!(
            has_slot || !has_begun,
            "the source has lost the slot {name}: run --abandon, and start again with an empty database"
        );
        let widened = self.current_state().await?.widened.len();
        let all = tables_where(&mut self.source, IS_MOVED).await?;
        if let Some(new) = all.difference(&tables_where(&mut self.target, IS_MOVED).await?).next() {
            let advice =
                format!("{new} is new: create it on Shanghai too, and run this command again");
            self.compare_definitions().await.context(advice.clone())?;
            bail!(advice);
        }
        let is_unpublished = format!("{IS_MOVED} AND NOT ({})", is_published_by(&name));
        let unpublished = &tables_where(&mut self.source, &is_unpublished).await? & &all;
        if has_begun && !unpublished.is_empty() {
            // The subscription forgets that it has copied them.
            self.refresh_subscription().await?;
        }
        for table in &unpublished {
            show_progress(&format!("Publishing {table}"));
            self.empty_on_target(table).await?;
            self.publish_table(table).await?;
        }
        let count = self.current_state().await?.widened.len();
        if count > widened {
            say(format!(
                "Tables without a key constraint have REPLICA IDENTITY FULL during the move: {count}."
            ));
        }
        if !has_slot {
            self.source
                .query(&format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')"))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn unsubscribe(&mut self) -> Result<()> {
        if self.is_loaded().await? {
            detach(&mut self.target, &self.name).await?;
        }
        drop_slot(&mut self.source, &self.name).await
    }

    pub(super) async fn unpublish(&mut self) -> Result<()> {
        let name = self.name.clone();
        if let Some(state) = self.state().await? {
            // The publication goes last, because its comment lists these tables.
            self.source
                .query(&format!("ALTER PUBLICATION {name} SET (publish = 'insert')"))
                .await?;
            for &(oid, had_nothing) in &state.widened {
                let is_widened = format!("c.oid = {oid} AND relreplident = 'f'");
                for table in tables_where(&mut self.source, &is_widened).await? {
                    self.begin_on(&table).await?;
                    let by_index = self.former_index_identity(&state, oid).await?;
                    let plain = if had_nothing { "NOTHING" } else { "DEFAULT" };
                    self.set_identity(&table, by_index.as_deref().unwrap_or(plain)).await?;
                    self.source.query("COMMIT").await?;
                }
            }
        }
        let script =
            format!("DROP SCHEMA IF EXISTS {GUARD} CASCADE; DROP PUBLICATION IF EXISTS {name}");
        self.source.query(&script).await?;
        Ok(())
    }

    async fn empty_on_target(&mut self, table: &Table) -> Result<()> {
        let name = table.sql();
        if self.target.query(&format!("SELECT 1 FROM ONLY {name} LIMIT 1")).await?.is_empty() {
            return Ok(());
        }
        say(format!("{table} is not published on the source, so it is copied anew."));
        // Such a trigger would fire below, as a superuser.
        let triggers = format!(
            "SELECT 1 FROM pg_trigger WHERE tgrelid = {}::regclass AND tgenabled IN ('A', 'R')",
            literal(&name)
        );
        ensure!(
            self.target.query(&triggers).await?.is_empty(),
            "empty {table} on Shanghai, and run this command again"
        );
        let quietly = "SET LOCAL session_replication_role = replica";
        match self.target.query(&format!("{quietly}; TRUNCATE ONLY {name}")).await {
            // A foreign key references it.
            Err(error) if error.sqlstate == "0A000" => {
                self.target.query(&format!("{quietly}; DELETE FROM ONLY {name}")).await?
            }
            truncated => truncated?,
        };
        Ok(())
    }

    async fn publish_table(&mut self, table: &Table) -> Result<()> {
        self.begin_on(table).await?;
        let mut facts = self.identity_facts(table).await?;
        let oid = facts.parse::<u32>(0)?;
        // It has gained a generated column since it was widened.
        if facts.text(1) == "f" && facts.text(3) == "t" {
            let state = self.current_state().await?;
            if let Some(identity) = self.former_index_identity(&state, oid).await? {
                self.set_identity(table, &identity).await?;
                facts = self.identity_facts(table).await?;
            }
        }
        ensure!(facts.text(3) == "f", "{table} needs a replica identity without generated columns");
        let add = format!("ALTER PUBLICATION {} ADD TABLE ONLY {}", self.name, table.sql());
        if facts.text(2) == "f" && facts.get(4).is_none() {
            self.source.query(&format!("{add}; COMMIT")).await?;
            return Ok(());
        }
        self.set_identity(table, "FULL").await?;
        self.source.query(&add).await?;
        let mut state = self.current_state().await?;
        state.widened.retain(|(own, _)| *own != oid);
        state.widened.push((oid, facts.text(1) == "n"));
        state.identity_indexes.remove(&oid);
        if facts.get(4).is_some() {
            state.identity_indexes.insert(oid, (facts.parse(4)?, facts.text(5).to_owned()));
        }
        self.commit_state(&state).await
    }

    async fn identity_facts(&mut self, table: &Table) -> Result<TextRow> {
        let facts = format!(
            "SELECT c.oid, relreplident, {0}, {1}, {2}, (SELECT i.relname FROM pg_class i WHERE i.oid = {2})
             FROM pg_class c WHERE c.oid = {3}::regclass",
            lacks_identity(),
            has_generated_identity(),
            droppable_identity(),
            literal(&table.sql())
        );
        Ok(self.source.row(&facts).await?)
    }

    /// The USING INDEX that a widened table had, if that index can still be its identity.
    async fn former_index_identity(&mut self, state: &State, table: u32) -> Result<Option<String>> {
        let Some((index, name)) = state.identity_indexes.get(&table) else { return Ok(None) };
        let suitable = format!(
            "SELECT relname FROM pg_index JOIN pg_class i ON i.oid = indexrelid WHERE indrelid = {table} AND (i.oid = {index} OR relname = {})
             AND indisunique AND indimmediate AND indisvalid AND indpred IS NULL AND indexprs IS NULL
             AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = indrelid AND attnum = ANY (indkey[0:indnkeyatts - 1]) AND NOT attnotnull)
             ORDER BY i.oid <> {index}",
            literal(name)
        );
        let found = self.source.row(&suitable).await?;
        Ok(found.get(0).map(|name| format!("USING INDEX {}", identifier(name))))
    }

    /// Begins a transaction that keeps the table's definition as it is. Reads and writes do not wait for this lock, and autovacuum
    /// gives it up after a second. They do queue behind any later lock, so its wait is short.
    async fn begin_on(&mut self, table: &Table) -> Result<()> {
        let script = format!(
            "BEGIN; SET LOCAL lock_timeout = '3s'; LOCK ONLY {} IN SHARE UPDATE EXCLUSIVE MODE; SET LOCAL lock_timeout = '50ms'",
            table.sql()
        );
        self.source.query(&script).await.with_context(|| format!("cannot lock {table}"))?;
        Ok(())
    }

    async fn set_identity(&mut self, table: &Table, identity: &str) -> Result<()> {
        let alter = format!("ALTER TABLE {} REPLICA IDENTITY {identity}", table.sql());
        for _ in 1..LOCK_TRIES {
            match self.source.query(&alter).await {
                Err(error) if error.sqlstate == "55P03" => self.source.query("ROLLBACK").await?,
                altered => return Ok(altered.map(drop)?),
            };
            tokio::time::sleep(LOCK_PAUSE).await;
            self.begin_on(table).await?;
        }
        self.source
            .query(&alter)
            .await
            .with_context(|| format!("the table is too busy for {alter}"))?;
        Ok(())
    }
}
