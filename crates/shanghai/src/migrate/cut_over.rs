//! The switch. All that can be done beforehand is, so that writes pause only for the last changes and the sequences.

use super::source::{Stage, USER_RELATIONS, detach, drop_slot, publish_all};
use super::{Move, parse_url, say};
use anyhow::{Result, ensure};
use pgstream::literal;
use std::collections::HashSet;
use std::time::{Duration, Instant};

/// The source then takes writes again.
const PAUSE_MAX: Duration = Duration::from_secs(20);

impl Move<'_> {
    pub(super) async fn cut_over(&mut self) -> Result<()> {
        if self.state().await?.map(|state| state.schema_digest) != Some(self.schema_digest().await?)
        {
            say(
                "The source's schema has changed since the move began. Shanghai has only the changes that you made there too.",
            );
        }
        self.refresh_views().await?;
        self.remove_way_back().await?;
        if self.options.stream_back {
            self.prepare_way_back().await?;
        }
        self.check_coverage().await?;
        self.catch_up().await?;
        let began = Instant::now();
        if let Err(error) = self.pause().await {
            match self.set_stage(Stage::Following).await {
                Ok(()) => say("The cut-over has failed. The source takes writes again."),
                Err(_) => say(
                    "The cut-over has failed. The source may be read-only until this command runs again.",
                ),
            }
            return Err(error);
        }
        self.set_stage(Stage::Switched).await?;
        say(format!("Writes paused for {:.1} s.", began.elapsed().as_secs_f64()));
        self.finish_cut_over().await
    }

    pub(super) async fn finish_cut_over(&mut self) -> Result<()> {
        say("Point the application at Shanghai now. The source is read-only.");
        if self.has_way_back().await? {
            self.source.query(&format!("ALTER SUBSCRIPTION {}_back ENABLE", self.name)).await?;
            say(format!(
                "The source follows Shanghai through its subscription {}_back.",
                self.name
            ));
        }
        self.unpublish().await
    }

    pub(super) async fn has_way_back(&mut self) -> Result<bool> {
        Ok(!self
            .source
            .query(&format!("SELECT FROM pg_subscription WHERE subname = '{}_back'", self.name))
            .await?
            .is_empty())
    }

    /// That of a cut-over which did not get to its end.
    pub(super) async fn remove_way_back(&mut self) -> Result<()> {
        let back = format!("{}_back", self.name);
        if self.has_way_back().await? {
            detach(&mut self.source, &back).await?;
        }
        drop_slot(&mut self.target, &back).await?;
        self.target.query(&format!("DROP PUBLICATION IF EXISTS {back}")).await?;
        Ok(())
    }

    async fn prepare_way_back(&mut self) -> Result<()> {
        let back = format!("{}_back", self.name);
        publish_all(&mut self.target, &back).await?;
        let url = self.options.to_for_source.as_ref().unwrap_or(&self.options.to);
        let connection = literal(&parse_url(url)?.to_secret_string());
        self.source.query(&format!("CREATE SUBSCRIPTION {back} CONNECTION {connection} PUBLICATION {back} WITH (copy_data = false, enabled = false)")).await?;
        Ok(())
    }

    async fn pause(&mut self) -> Result<()> {
        self.set_stage(Stage::Paused).await?;
        self.fence_tables().await?;
        self.check_coverage().await?;
        let position = self.source_position().await?;
        self.set_sequences().await?;
        self.await_position(&position, PAUSE_MAX).await?;
        self.alter_subscription("DISABLE").await?;
        if self.options.stream_back {
            // The source has what was written so far.
            self.target
                .query(&format!(
                    "SELECT pg_replication_slot_advance('{}_back', pg_current_wal_lsn())",
                    self.name
                ))
                .await?;
        }
        Ok(())
    }

    /// Whether the subscription gets all that is written on the source.
    async fn check_coverage(&mut self) -> Result<()> {
        let others = "SELECT FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE subenabled AND datname = current_database()";
        ensure!(
            self.source.query(others).await?.is_empty(),
            "the source has a subscription that would go on writing: disable it"
        );
        let subscribed = format!(
            "SELECT srrelid::regclass FROM pg_subscription_rel JOIN pg_subscription s ON s.oid = srsubid WHERE subname = '{}'",
            self.name
        );
        let subscribed: HashSet<_> =
            self.target.query(&subscribed).await?.into_iter().map(|row| row.0).collect();
        for table in self
            .source
            .query(&format!(
                "SELECT relid::regclass FROM pg_get_publication_tables('{}')",
                self.name
            ))
            .await?
        {
            ensure!(
                subscribed.contains(&table.0),
                "{} is new: create it on Shanghai too, and run this command again",
                table.text(0)
            );
        }
        Ok(())
    }
    async fn set_sequences(&mut self) -> Result<()> {
        let names = self
            .source
            .query(&format!("SELECT c.oid::regclass FROM {USER_RELATIONS} AND relkind = 'S'"))
            .await?;
        let reads = names.iter().map(|name| {
            format!(
                "SELECT {}, last_value, is_called FROM {};",
                literal(name.text(0)),
                name.text(0)
            )
        });
        let states = self.source.query(&reads.collect::<String>()).await?;
        let writes = states.iter().map(|state| {
            let [name, value, is_called] = [0, 1, 2].map(|at| literal(state.text(at)));
            format!("SELECT setval({name}, {value}, {is_called});")
        });
        self.target.query(&writes.collect::<String>()).await?;
        Ok(())
    }

    /// The rows of materialized views are not published. The dump has created each after those that it reads.
    async fn refresh_views(&mut self) -> Result<()> {
        let views = format!("SELECT c.oid::regclass FROM {USER_RELATIONS} AND relkind = 'm'");
        let populated = self.source.query(&format!("{views} AND relispopulated")).await?;
        for view in self
            .target
            .query(&format!("{views} ORDER BY c.oid"))
            .await?
            .iter()
            .filter(|view| populated.contains(view))
        {
            let settings = "SET LOCAL search_path = public; SET LOCAL row_security = on";
            self.target
                .query(&format!("{settings}; REFRESH MATERIALIZED VIEW {}", view.text(0)))
                .await?;
        }
        Ok(())
    }
}
