//! Compares all rows while the source takes writes.
//!
//! A temporary slot gives a snapshot of the source with its position. The subscription stops exactly there, until a snapshot of
//! the target is taken too. Both servers then sum the hashes of their rows. The subscription ends a stop by itself after
//! [`STOP_TIMEOUT`], so a command that is killed leaves it running.
//!
//! A rewrite of a table, or a column that is dropped and added again, can change rows without a trace in the stream. Each gives
//! the table a new *version*, and the cut-over needs every table compared in its last one.

use super::connection::paused_source;
use super::tables::{COLUMNS, IS_MOVED, TYPE_PARTS, Table, USER_RELATIONS};
use super::{Move, connect, connect_to_target, say, show_progress, start_over};
use anyhow::{Result, ensure};
use pgstream::{Client, Mode, literal};
use std::collections::BTreeSet;
use std::time::Duration;

pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";
/// A table that is rewritten in each of so many rounds is compared only while writes pause.
const ROUNDS_MAX: usize = 5;

/// A table as a snapshot of the source has it.
struct Version {
    table: Table,
    id: String,
    /// A query of the count and the checksum of its rows.
    sum: String,
    /// A query of whether it was rewritten since. PostgreSQL then shows the snapshot no rows.
    is_rewritten: String,
}

#[derive(Default)]
struct Round {
    rows: u64,
    equal: usize,
    rewritten: usize,
}

impl Move<'_> {
    pub(super) async fn compare(&mut self) -> Result<()> {
        self.compare_definitions().await?;
        let (mut rows, mut tables, mut left) = (0, 0, 0);
        for _ in 0..ROUNDS_MAX {
            let round = self.compare_at_snapshots().await?;
            (rows, tables, left) = (rows + round.rows, tables + round.equal, round.rewritten);
            if left == 0 {
                break;
            }
        }
        let verdict = match left {
            0 if self.options.allow_differences => {
                "the rows are equal, apart from those of tables that only Shanghai has".to_owned()
            }
            0 if self.current_state().await?.has_skipped => {
                "both sides are equal, apart from what --skip-unsupported has left out".to_owned()
            }
            0 => "both sides are equal".to_owned(),
            _ => format!(
                "these are equal, and {left} more are rewritten too often to be compared before the cut-over"
            ),
        };
        say(format!("Compared {rows} rows in {tables} tables: {verdict}."));
        Ok(())
    }

    /// Compares what has changed since [`compare`](Self::compare), so that little is left for the pause.
    pub(super) async fn compare_changes(&mut self) -> Result<()> {
        self.compare_definitions().await?;
        self.start_over_unless_followed().await?;
        if !new_versions(&mut self.source, &self.compared_versions).await?.is_empty() {
            self.compare_at_snapshots().await?;
        }
        Ok(())
    }

    /// The same for the rows, while neither side changes.
    pub(super) async fn compare_in_pause(&mut self) -> Result<()> {
        if new_versions(&mut self.source, &self.compared_versions).await?.is_empty() {
            return Ok(());
        }
        let mut source =
            connect(&paused_source(self.options)?.to_secret_string(), Mode::Sql).await?;
        let mut target = connect_to_target(self.options).await?;
        tokio::try_join!(source.query(BEGIN), target.query(BEGIN))?;
        let summing = sum_tables(source, target, &mut self.compared_versions);
        let summed = tokio::time::timeout(super::cut_over::PAUSE_MAX, summing).await;
        ensure!(
            summed.ok().transpose()?.is_some_and(|round| round.rewritten == 0),
            "a table was rewritten during the cut-over: run this command again"
        );
        Ok(())
    }

    async fn compare_at_snapshots(&mut self) -> Result<Round> {
        let (source, target) = self.take_snapshots().await?;
        let summed = sum_tables(source, target, &mut self.compared_versions).await;
        self.start_over_unless_followed().await?;
        if summed.is_err() && self.compare_definitions().await? {
            return Err(start_over("the schema has changed during the comparison"));
        }
        summed
    }

    /// Sessions on the source and on the target, in transactions that see the same commits.
    async fn take_snapshots(&mut self) -> Result<(Client, Client)> {
        const STOP_NOW: &str = "SET (stop_lsn = '0/1')";
        let mut source = connect(&self.options.from, Mode::Replication).await?;
        let mut target = connect_to_target(self.options).await?;
        source.query(BEGIN).await?;
        let create_slot = format!(
            "CREATE_REPLICATION_SLOT {}_{} TEMPORARY LOGICAL pgoutput (SNAPSHOT 'use')",
            self.name,
            rand::random::<u32>()
        );
        let position: String = {
            let mut creation = std::pin::pin!(source.row(&create_slot));
            loop {
                self.alter_subscription(STOP_NOW).await?;
                match tokio::time::timeout(STOP_TIMEOUT / 2, &mut creation).await {
                    Ok(slot) => break slot?.parse(1)?,
                    Err(_) => show_progress("Waiting for the source's running transactions to end"),
                }
            }
        };
        self.alter_subscription(&format!("SET (stop_lsn = {})", literal(&position))).await?;
        self.await_position(&position, None).await?;
        target.query(&format!("{BEGIN}; SELECT pg_export_snapshot()")).await?;
        let has_waited =
            self.subscription(&format!("applied_lsn = {}", literal(&position))).await?;
        self.alter_subscription("SET (stop_lsn = NONE)").await?;
        if has_waited.text(0) != "t" {
            return Err(start_over(
                "the subscription went on before the comparison had its snapshot",
            ));
        }
        Ok((source, target))
    }
}

/// Compares the versions that are not among the `compared` ones, and adds the equal ones there.
async fn sum_tables(
    mut source: Client,
    mut target: Client,
    compared: &mut BTreeSet<String>,
) -> Result<Round> {
    let versions = new_versions(&mut source, compared).await?;
    let (count, mut round, mut differing) = (versions.len(), Round::default(), Vec::new());
    tokio::try_join!(source.query("SAVEPOINT unlocked"), target.query("SAVEPOINT unlocked"))?;
    for (done, Version { table, id, sum, is_rewritten }) in versions.into_iter().enumerate() {
        show_progress(&format!("Comparing: {done} of {count} tables done, now {table}"));
        let (there, here) =
            tokio::join!(sum_and_unlock(&mut source, &sum), sum_and_unlock(&mut target, &sum));
        if source.row(&is_rewritten).await?.text(0) == "t" {
            round.rewritten += 1;
            continue;
        }
        let (there, here) = (there?, here?);
        if there == here {
            (round.rows, round.equal) = (round.rows + there.parse::<u64>(0)?, round.equal + 1);
            compared.insert(id);
        } else {
            let [there, here] = [there.text(0), here.text(0)];
            differing.push(format!(
                "{table} differs. It has {there} rows on the source, and {here} on Shanghai."
            ));
        }
    }
    ensure!(
        differing.is_empty(),
        "the checksums of {} of {count} tables differ\n{}",
        differing.len(),
        super::printable(&differing.join("\n"))
    );
    Ok(round)
}

/// With locks on several tables, the comparison could deadlock with the application's TRUNCATE or DDL.
async fn sum_and_unlock(server: &mut Client, sum: &str) -> pgstream::Result<pgstream::TextRow> {
    let summed = server.row(sum).await;
    server.query("ROLLBACK TO unlocked").await?;
    summed
}

async fn new_versions(source: &mut Client, compared: &BTreeSet<String>) -> Result<Vec<Version>> {
    // The servers quote different names, which shows in the text of regclass and of all that consists of it.
    let sql = format!(
        r#"WITH RECURSIVE naming (type) AS (
               SELECT oid FROM pg_type WHERE oid < 10000 AND typname ~ '^reg' UNION SELECT whole FROM naming, {TYPE_PARTS} WHERE part = type)
           SELECT nspname, relname, c.oid, relfilenode, ARRAY(SELECT attnum FROM {COLUMNS} ORDER BY 1),
               ARRAY(SELECT oid FROM pg_publication_rel WHERE prrelid = c.oid ORDER BY 1),
               (SELECT string_agg(format(CASE WHEN atttypid IN (TABLE naming) THEN $$translate(concat("%s"), '"\', '')$$ ELSE '"%s"' END,
                                         replace(attname, '"', '""')), ', ' ORDER BY attnum) FROM {COLUMNS})
           FROM {USER_RELATIONS} AND {IS_MOVED} ORDER BY c.oid"#
    );
    let versions = source.query(&sql).await?.into_iter().map(|row| {
        let (table, [oid, file, numbers, listings, values]) = (Table::of(&row), [2, 3, 4, 5, 6].map(|at| row.text(at)));
        Version {
            id: format!("{} {oid} {file} {numbers} {listings} {values}", table.sql()),
            sum: format!(
                "SELECT count(*), sum(('x' || left(md5(convert_to(ROW({values})::text, 'UTF8')), 16))::bit(64)::int8) FROM ONLY {}",
                table.sql()
            ),
            // Taking a new lock makes the session read what others have changed in the catalog.
            is_rewritten: format!(
                "LOCK pg_am IN ACCESS SHARE MODE; SELECT pg_relation_filenode({oid}) IS DISTINCT FROM {file}; ROLLBACK TO unlocked"
            ),
            table,
        }
    });
    Ok(versions.filter(|own| !compared.contains(&own.id)).collect())
}
