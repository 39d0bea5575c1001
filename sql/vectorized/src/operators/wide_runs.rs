//! An external merge sort whose batches are limited by size.
//!
//! Rows are collected in memory. When they outgrow their share of the budget, they are sorted and written to a spill file as
//! one *run*. At the end the runs are merged, in several passes if one batch of each would not fit.

use super::stage::Batches;
use super::widths::{SPILLED_BATCH_SHARE, batch_bytes, row_widths};
use crate::fault::into_datafusion;
use crate::runtime::{self, SORT_CONSUMER, SPILL_FILES_OPEN_MAX};
use arrow::compute::{SortOptions, interleave_record_batch};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, Rows, SortField};
use datafusion_common::Result;
use datafusion_execution::SpillFile;
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion_physical_plan::SpillManager;
use datafusion_physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use expr::SessionFacts;
use futures::{StreamExt, TryStreamExt, stream};
use sql_base::memory;
use std::sync::Arc;

/// The rows in memory take at most this share of the budget, which leaves room for the statement's other operators.
const HELD_SHARE_MAX: usize = 4;

/// The rows in memory, and later a merge, get this share even if the budget is exhausted. They cannot do with less.
const HELD_SHARE_MIN: usize = 16;
/// The same where hundreds of sorts would otherwise take the memory of other roles.
const CROWDED_SHARE_MIN: usize = 256;

/// Each run has an open file.
const RUNS_MAX: usize = 4 * SPILL_FILES_OPEN_MAX;

/// What a merge holds of each run, in batches: the current one, its keys, and the next one.
const BATCHES_PER_RUN: usize = 3;

pub(super) struct WideRuns {
    order: Arc<Order>,
    /// No row after so many is read.
    rows_max: usize,
    held: Vec<Page>,
    held_bytes: usize,
    runs: Vec<Run>,
    /// Of the largest batch in any run.
    batch_bytes_max: usize,
    reservation: MemoryReservation,
    files: SpillManager,
    facts: Arc<dyn SessionFacts>,
}

struct Run {
    file: Arc<dyn SpillFile>,
    bytes: usize,
}

struct Order {
    columns: Vec<usize>,
    converter: RowConverter,
}

/// A batch, with keys that compare as bytes.
struct Page {
    batch: RecordBatch,
    keys: Rows,
    widths: Vec<usize>,
}

impl WideRuns {
    pub fn new(
        schema: &SchemaRef,
        keys: &[(usize, SortOptions)],
        rows_max: Option<usize>,
        facts: Arc<dyn SessionFacts>,
    ) -> Result<Self> {
        let field = |(at, options): &(usize, SortOptions)| {
            SortField::new_with_options(schema.field(*at).data_type().clone(), *options)
        };
        let converter = RowConverter::new(keys.iter().map(field).collect())?;
        let columns = keys.iter().map(|(at, _)| *at).collect();
        let runtime = runtime::runtime();
        let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
        Ok(Self {
            order: Arc::new(Order { columns, converter }),
            rows_max: rows_max.unwrap_or(usize::MAX),
            held: Vec::new(),
            held_bytes: 0,
            runs: Vec::new(),
            batch_bytes_max: 1,
            reservation: MemoryConsumer::new(format!("{SORT_CONSUMER}wide rows]"))
                .register(&runtime.memory_pool),
            files: SpillManager::new(runtime, metrics, schema.clone()),
            facts,
        })
    }

    pub async fn add(&mut self, batch: RecordBatch) -> Result<()> {
        let page = self.order.page(batch)?;
        self.held_bytes += batch_bytes(&page.batch) + page.keys.size();
        self.held.push(page);
        if self.held_bytes <= held_bytes_min() {
            self.reservation.resize(self.held_bytes);
        } else if self.held_bytes > memory::budget() / HELD_SHARE_MAX
            || self.reservation.try_resize(self.held_bytes).is_err()
        {
            self.spill().await?;
            self.merge_down_to(RUNS_MAX).await?;
        }
        Ok(())
    }

    /// All its rows and those of `other`, which are sorted, in order.
    pub async fn merge_with(mut self, other: Batches) -> Result<Batches> {
        let mut inputs = match (self.runs.is_empty(), self.held.is_empty()) {
            (true, true) => return Ok(other),
            (true, false) => vec![self.take_sorted()],
            (false, _) => {
                self.spill().await?;
                while self.runs.len() > self.fan_in() {
                    self.merge_down_to(self.fan_in()).await?;
                }
                self.open_smallest(self.runs.len())?
            }
        };
        inputs.push(other);
        Ok(merged(inputs, self.order, self.reservation))
    }

    fn take_sorted(&mut self) -> Batches {
        let pages = std::mem::take(&mut self.held);
        let mut rows = Vec::new();
        for (at, page) in pages.iter().enumerate() {
            rows.extend((0..page.batch.num_rows()).map(|row| (at, row)));
        }
        rows.sort_by_key(|(page, row)| pages[*page].keys.row(*row));
        rows.truncate(self.rows_max);
        let mut rows = rows.into_iter().peekable();
        let batches = std::iter::from_fn(move || {
            rows.peek()?;
            let (mut chosen, mut bytes) = (Vec::new(), 0);
            while !is_full(bytes)
                && let Some((page, row)) = rows.next()
            {
                bytes += pages[page].widths[row];
                chosen.push((page, row));
            }
            Some(gathered(pages.iter(), &chosen))
        });
        stream::iter(batches).boxed()
    }

    async fn spill(&mut self) -> Result<()> {
        let sorted = self.take_sorted();
        self.write_run(sorted).await?;
        self.held_bytes = 0;
        self.reservation.free();
        Ok(())
    }

    async fn write_run(&mut self, mut sorted: Batches) -> Result<()> {
        let (mut file, mut bytes) = (self.files.create_in_progress_file("sorting")?, 0);
        while let Some(batch) = sorted.try_next().await? {
            self.facts.check_cancel().map_err(into_datafusion)?;
            bytes += batch_bytes(&batch);
            self.batch_bytes_max = self.batch_bytes_max.max(batch_bytes(&batch));
            file.append_batch(&batch)?;
        }
        self.runs.extend(file.finish()?.map(|file| Run { file, bytes }));
        Ok(())
    }

    /// How many runs are merged at once.
    fn fan_in(&self) -> usize {
        let fitting = memory::budget() / HELD_SHARE_MIN / (BATCHES_PER_RUN * self.batch_bytes_max);
        fitting.clamp(2, SPILL_FILES_OPEN_MAX)
    }

    async fn merge_down_to(&mut self, runs_max: usize) -> Result<()> {
        while self.runs.len() > runs_max {
            let inputs = self.open_smallest(self.fan_in().min(self.runs.len()))?;
            let merged = merged(inputs, self.order.clone(), self.reservation.take());
            self.write_run(merged).await?;
        }
        Ok(())
    }

    /// Takes `count` runs, and reserves the memory to merge them.
    fn open_smallest(&mut self, count: usize) -> Result<Vec<Batches>> {
        let bytes = count * BATCHES_PER_RUN * self.batch_bytes_max;
        match bytes <= memory::budget() / HELD_SHARE_MIN {
            true => self.reservation.resize(bytes),
            false => self.reservation.try_resize(bytes)?,
        }
        self.runs.sort_by_key(|run| run.bytes);
        let open =
            |run: Run| Ok(self.files.read_spill_as_stream_unbuffered(run.file, None)?.boxed());
        self.runs.drain(..count).map(open).collect()
    }
}

impl Order {
    fn page(&self, batch: RecordBatch) -> Result<Page> {
        let columns: Vec<_> = self.columns.iter().map(|at| batch.column(*at).clone()).collect();
        let keys = self.converter.convert_columns(&columns)?;
        Ok(Page { widths: row_widths(&batch), batch, keys })
    }
}

fn is_full(batch_bytes: usize) -> bool {
    batch_bytes > memory::budget() / SPILLED_BATCH_SHARE
}

/// A batch of the `chosen` rows, each given by its page and its position there.
fn gathered<'p>(
    pages: impl Iterator<Item = &'p Page>,
    chosen: &[(usize, usize)],
) -> Result<RecordBatch> {
    let batches: Vec<&RecordBatch> = pages.map(|page| &page.batch).collect();
    Ok(interleave_record_batch(&batches, chosen)?)
}

/// One input of a merge. `at` is a row of `page`.
struct Cursor {
    input: Batches,
    page: Page,
    at: usize,
}

fn merged(inputs: Vec<Batches>, order: Arc<Order>, reservation: MemoryReservation) -> Batches {
    let merge = Merge { order, cursors: Vec::new(), exhausted: inputs, _reservation: reservation };
    let batches = stream::try_unfold(merge, |mut merge| async {
        Ok(merge.next().await?.map(|batch| (batch, merge)))
    });
    batches.boxed()
}

struct Merge {
    order: Arc<Order>,
    cursors: Vec<Cursor>,
    /// The inputs whose next batch has to be read.
    exhausted: Vec<Batches>,
    _reservation: MemoryReservation,
}

impl Merge {
    /// A batch ends when it is full, or with the page of one of the inputs.
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while let Some(mut input) = self.exhausted.pop() {
            match input.try_next().await? {
                Some(batch) if batch.num_rows() == 0 => self.exhausted.push(input),
                Some(batch) => {
                    self.cursors.push(Cursor { input, page: self.order.page(batch)?, at: 0 })
                }
                None => {}
            }
        }
        let (mut chosen, mut bytes) = (Vec::new(), 0);
        while let Some(least) = self.least() {
            let cursor = &mut self.cursors[least];
            chosen.push((least, cursor.at));
            bytes += cursor.page.widths[cursor.at];
            cursor.at += 1;
            let has_ended = cursor.at == cursor.page.batch.num_rows();
            if has_ended || is_full(bytes) {
                let batch = gathered(self.cursors.iter().map(|own| &own.page), &chosen)?;
                self.exhausted.extend(has_ended.then(|| self.cursors.swap_remove(least).input));
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    fn least(&self) -> Option<usize> {
        let cursors = self.cursors.iter().enumerate();
        cursors.min_by_key(|(_, cursor)| cursor.page.keys.row(cursor.at)).map(|(at, _)| at)
    }
}

/// What a sort may hold even if the budget is used up.
fn held_bytes_min() -> usize {
    memory::budget() / if memory::is_crowded() { CROWDED_SHARE_MIN } else { HELD_SHARE_MIN }
}
