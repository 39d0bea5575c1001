//! Compares all rows while the source takes writes.
//!
//! A temporary slot gives a snapshot of the source with its position. The subscription stops exactly there, until a snapshot of
//! the target is taken too. Both servers then sum the hashes of their rows.

use super::source::USER_RELATIONS;
use super::{Move, connect, connect_to_target, say, show_progress};
use anyhow::{Result, ensure};
use pgstream::{Mode, literal};
use std::time::Duration;

const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";

impl Move<'_> {
    pub(super) async fn compare(&mut self) -> Result<()> {
        let (mut source, mut target) = (
            connect(&self.options.from, Mode::Replication).await?,
            connect_to_target(self.options).await?,
        );
        let tables = format!(
            "SELECT c.oid::regclass, (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute
                                      WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)
             FROM {USER_RELATIONS} AND relkind = 'r' AND relpersistence = 'p' ORDER BY c.oid"
        );
        self.alter_subscription("DISABLE").await?;
        source.query(BEGIN).await?;
        let slot = format!(
            "CREATE_REPLICATION_SLOT {}_{} TEMPORARY LOGICAL pgoutput (SNAPSHOT 'use')",
            self.name,
            rand::random::<u32>()
        );
        let position: String = source.row(&slot).await?.parse(1)?;
        self.alter_subscription(&format!("SET (stop_lsn = {})", literal(&position))).await?;
        self.alter_subscription("ENABLE").await?;
        self.await_position(&position, Duration::MAX).await?;
        target.query(&format!("{BEGIN}; SELECT pg_export_snapshot()")).await?;
        self.alter_subscription("SET (stop_lsn = NONE)").await?;

        let (tables, mut rows, mut differing) = (source.query(&tables).await?, 0, 0);
        for (done, table) in tables.iter().enumerate() {
            let (name, columns) = (table.text(0), table.text(1));
            show_progress(&format!(
                "Comparing: {done} of {} tables done, now {name}",
                tables.len()
            ));
            let sum = format!(
                "SELECT count(*), sum(('x' || left(md5(convert_to(ROW({columns})::text, 'UTF8')), 16))::bit(64)::int8) FROM ONLY {name}"
            );
            let (there, here) = tokio::try_join!(source.row(&sum), target.row(&sum))?;
            rows += there.parse::<u64>(0)?;
            if there != here {
                say(format!(
                    "{name} differs. It has {} rows on the source, and {} on Shanghai.",
                    there.text(0),
                    here.text(0)
                ));
                differing += 1;
            }
        }
        ensure!(differing == 0, "the checksums of {differing} of {} tables differ", tables.len());
        say(format!("Compared {rows} rows in {} tables: both sides are equal.", tables.len()));
        Ok(())
    }
}
