//! After the cut-over the source can follow Shanghai. The publication lists the tables that were moved, so that a later table
//! without a key takes updates, and does not stop the source either.

use super::source::{FENCE, detach, drop_slot};
use super::tables::{
    IS_MOVED, TYPE_PARTS, is_published_by, is_subscribed_by, lacks_identity, tables_where,
};
use super::{Move, OUTAGE_MAX, connection, list, obstacles, say, show_progress};
use anyhow::{Result, ensure};
use pgstream::literal;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Move<'_> {
    /// Its subscription is disabled.
    pub(super) async fn prepare_way_back(&mut self) -> Result<()> {
        let obstacles = obstacles::to_way_back(&mut self.source).await?;
        list("The source could not follow Shanghai:", &obstacles);
        ensure!(
            obstacles.is_empty(),
            "change that on both sides, or cut over without --stream-back"
        );
        let (back, moved) = (self.way_back(), self.published_tables().await?);
        let keyless = format!("{IS_MOVED} AND {}", lacks_identity());
        for table in tables_where(&mut self.target, &keyless).await?.intersection(&moved) {
            self.target
                .query(&format!("ALTER TABLE {} REPLICA IDENTITY FULL", table.sql()))
                .await?;
        }
        let names = Vec::from_iter(moved.iter().map(|table| format!("ONLY {}", table.sql())));
        let clause = if names.is_empty() { "" } else { "FOR TABLE" };
        self.target
            .query(&format!("CREATE PUBLICATION {back} {clause} {}", names.join(", ")))
            .await?;
        let connection =
            connection::for_server(self.options.to_for_source.as_deref(), &self.options.to)?;
        // It locks one table after the other, so it gives up before a deadlock would end the application's transaction.
        self.source.query("SET lock_timeout = '200ms'").await?;
        self.source.query(&format!("CREATE SUBSCRIPTION {back} CONNECTION {connection} PUBLICATION {back} WITH (copy_data = false, enabled = false)")).await?;
        self.source.query("RESET lock_timeout").await?;
        Ok(())
    }

    /// While writes pause, and the source has all that was written so far.
    pub(super) async fn position_way_back(&mut self) -> Result<()> {
        let equality = include_str!("equality.sql")
            .replace("{fence}", FENCE)
            .replace("{type_parts}", TYPE_PARTS);
        self.source.query(&equality).await?;
        let back = self.way_back();
        self.target
            .query(&format!("SELECT pg_replication_slot_advance('{back}', pg_current_wal_lsn())"))
            .await?;
        Ok(())
    }

    pub(super) async fn start_way_back(&mut self) -> Result<()> {
        if self.has_way_back().await? {
            let back = self.way_back();
            self.source.query(&format!("ALTER SUBSCRIPTION {back} ENABLE")).await?;
            say(format!(
                "The source follows Shanghai through its subscription {back}. To check on that, run this command again."
            ));
        }
        Ok(())
    }

    /// Succeeds once the source has all that Shanghai has now.
    pub(super) async fn check_way_back(&mut self) -> Result<()> {
        say("The move has cut over.");
        if !self.has_way_back().await? {
            say("The source does not follow Shanghai.");
            return if self.options.check { Ok(()) } else { self.remove_way_back().await };
        }
        self.await_way_back().await?;
        let back = self.way_back();
        let published = tables_where(&mut self.target, &is_published_by(&back)).await?;
        let followed =
            &published & &tables_where(&mut self.source, &is_subscribed_by(&back)).await?;
        let all = tables_where(&mut self.target, IS_MOVED).await?;
        let left_out = Vec::from_iter(all.difference(&followed).map(ToString::to_string));
        list("The source does not follow these tables:", &left_out);
        ensure!(
            left_out.is_empty(),
            "create them on the source, add them to the publication {back}, and refresh the subscription"
        );
        say("The source has caught up with Shanghai.");
        Ok(())
    }

    pub(super) async fn remove_way_back(&mut self) -> Result<()> {
        let back = self.way_back();
        if self.has_way_back().await? {
            detach(&mut self.source, &back).await?;
        }
        drop_slot(&mut self.target, &back).await?;
        self.target.query(&format!("DROP PUBLICATION IF EXISTS {back}")).await?;
        Ok(())
    }

    async fn await_way_back(&mut self) -> Result<()> {
        let (back, began) = (self.way_back(), Instant::now());
        let position = literal(self.target.row("SELECT pg_current_wal_lsn()").await?.text(0));
        let is_there = format!(
            "SELECT confirmed_flush_lsn >= {position} FROM pg_replication_slots WHERE slot_name = '{back}' AND database = current_database()"
        );
        let health = format!(
            "SELECT subenabled, apply_error_count + sync_error_count, NOT EXISTS (SELECT FROM pg_subscription_rel WHERE srsubid = subid AND srsubstate NOT IN ('r', 's'))
             FROM pg_subscription s JOIN pg_stat_subscription_stats ON subid = s.oid WHERE s.subname = '{back}'"
        );
        let before = self.source.row(&health).await?;
        loop {
            let (slot, now) = (self.target.row(&is_there).await?, self.source.row(&health).await?);
            ensure!(slot.get(0).is_some(), "the way back has stopped: Shanghai has no slot {back}");
            ensure!(
                now.text(0) == "t",
                "the way back has stopped: the subscription {back} is disabled"
            );
            ensure!(
                now.get(1) == before.get(1),
                "the way back has stopped: the source's log has the error of {back}"
            );
            if slot.text(0) == "t" && now.text(2) == "t" {
                return Ok(());
            }
            ensure!(
                began.elapsed() < OUTAGE_MAX,
                "the source has not caught up within {OUTAGE_MAX:?}"
            );
            show_progress("Waiting for the source to catch up");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn has_way_back(&mut self) -> Result<bool> {
        let sql = format!("SELECT FROM pg_subscription WHERE subname = '{}'", self.way_back());
        Ok(!self.source.query(&sql).await?.is_empty())
    }

    /// The name of its publication, slot and subscription.
    fn way_back(&self) -> String {
        format!("{}_back", self.name)
    }
}
