//! The switch. All that can be done beforehand is, so that writes pause only for the last changes and the sequences.

use super::source::Stage;
use super::tables::{Table, USER_RELATIONS, tables_where};
use super::{Move, say};
use anyhow::{Result, bail, ensure};
use pgstream::literal;
use std::time::{Duration, Instant};

/// Of each wait within the pause. The source then takes writes again.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(20);

impl Move<'_> {
    pub(super) async fn cut_over(&mut self) -> Result<()> {
        self.refresh_views().await?;
        self.refuse_other_writers().await?;
        self.compare_changes().await?;
        if self.options.stream_back {
            self.prepare_way_back().await?;
        }
        self.copy_large_objects().await?;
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
        // First, or the rows of the way back would come round again.
        self.unsubscribe().await?;
        self.start_way_back().await?;
        self.unpublish().await
    }

    async fn pause(&mut self) -> Result<()> {
        self.set_stage(Stage::Paused).await?;
        self.fence_tables().await?;
        self.refuse_other_writers().await?;
        let prepared = "SELECT FROM pg_prepared_xacts WHERE database = current_database()";
        ensure!(
            self.source.query(prepared).await?.is_empty(),
            "the source has a prepared transaction: end it"
        );
        let position = self.source_position().await?;
        if let Some(table) = self.unfollowed_table().await? {
            bail!("{table} has changed on the source during the cut-over: run this command again");
        }
        ensure!(
            self.is_source_as_compared().await?,
            "the source's schema or roles have changed during the cut-over: run this command again"
        );
        self.await_position(&position, Some(PAUSE_MAX)).await?;
        self.compare_in_pause().await?;
        self.copy_large_objects().await?;
        // After the last change, which may be a TRUNCATE that restarts a sequence.
        self.set_sequences().await?;
        if self.options.stream_back {
            self.position_way_back().await?;
        }
        Ok(())
    }

    async fn refuse_other_writers(&mut self) -> Result<()> {
        let others = "SELECT FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE subenabled AND datname = current_database()";
        ensure!(
            self.source.query(others).await?.is_empty(),
            "the source has a subscription that would go on writing: disable it"
        );
        Ok(())
    }

    async fn set_sequences(&mut self) -> Result<()> {
        let sequences = tables_where(&mut self.source, "relkind = 'S'").await?;
        let reads = sequences.iter().map(|own| {
            format!("SELECT {}, last_value, is_called FROM {};", literal(&own.sql()), own.sql())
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
        let populated = tables_where(&mut self.source, "relkind = 'm' AND relispopulated").await?;
        let views = format!(
            "SELECT nspname, relname FROM {USER_RELATIONS} AND relkind = 'm' ORDER BY c.oid"
        );
        let views = self.target.query(&views).await?;
        for view in views.iter().map(Table::of).filter(|view| populated.contains(view)) {
            let settings = "SET LOCAL search_path = public; SET LOCAL row_security = on";
            self.target
                .query(&format!("{settings}; REFRESH MATERIALIZED VIEW {}", view.sql()))
                .await?;
        }
        Ok(())
    }
}
