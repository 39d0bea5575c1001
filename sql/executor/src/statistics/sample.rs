//! A uniform sample of a table's rows, and the analysis that is made from it.
//!
//! The caller scans the whole table and offers each row, so the row count is exact. A reservoir keeps
//! up to [`ROWS_MAX`] of them, still encoded and without their wide values. When the reservoir outgrows
//! its memory, it gives up random rows and stays smaller. The seed is fixed: the same rows in the same
//! order give the same statistics.

use super::combinations::GroupSample;
use super::summary::{Column, ColumnSample, summarize};
use catalog::rows::{RowEncoder, RowView, Slot, decode_missing, has_externals, read_pointer};
use catalog::statistics::{Analysis, ColumnStatistics, GroupStatistics, TableStatistics};
use catalog::{ColumnId, IndexDescriptor, IndexState, TableDescriptor};
use core_domain::{Span, SpansPage, Timestamp};
use datum::{Datum, codec, hash_as};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use sql_base::memory;
use sql_error::SqlResult;
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

/// The size of PostgreSQL's sample at its default statistics target.
const ROWS_MAX: usize = 30_000;
const BYTES_MAX: usize = 32 << 20;
/// Of a wider value, only the size is kept.
const VALUE_BYTES_MAX: usize = 1024;
/// All common values and histograms of a table together, so that its record fits in one stored value.
const LISTS_BYTES_MAX: usize = 1 << 20;
/// Besides those, the common combinations of all its groups of columns.
const COMBINATIONS_BYTES_MAX: usize = 256 << 10;

pub struct Sample {
    table: Arc<TableDescriptor>,
    /// Allocated before the first row was read.
    pub started_at: Timestamp,
    encoder: RowEncoder,
    random: StdRng,
    offered: u64,
    rows: Vec<SampledRow>,
    rows_max: usize,
    bytes: usize,
    bytes_max: usize,
}

/// Which analysis is wanted.
pub struct Request<'a> {
    /// Empty: all.
    pub columns: &'a [ColumnId],
    pub is_automatic: bool,
    /// Supplies the columns that are left out.
    pub previous: Option<Arc<Analysis>>,
}

struct SampledRow {
    /// Wide values are NULL in it.
    value: Box<[u8]>,
    /// Their ordinals, ascending, and sizes.
    wide: Box<[(usize, usize)]>,
}

impl SampledRow {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.value.len() + size_of_val(&*self.wide)
    }
}

impl Sample {
    pub fn new(table: Arc<TableDescriptor>, started_at: Timestamp) -> Self {
        Self {
            encoder: RowEncoder::new(&table),
            table,
            started_at,
            random: StdRng::seed_from_u64(0),
            offered: 0,
            rows: Vec::new(),
            rows_max: ROWS_MAX,
            bytes: 0,
            bytes_max: BYTES_MAX.min(memory::budget() / 4),
        }
    }

    pub(crate) fn offered_rows(&self) -> u64 {
        self.offered
    }

    pub(crate) fn kept_rows(&self) -> usize {
        self.rows.len()
    }

    pub fn kept_bytes(&self) -> usize {
        self.bytes
    }

    /// Offers the rows of a page of `span`, and returns what is left of that.
    ///
    /// # Errors
    /// XX001 for a damaged row.
    pub fn offer_page(&mut self, page: SpansPage, span: Span) -> SqlResult<Option<Span>> {
        page.rows.iter().try_for_each(|(_, value)| self.offer(value))?;
        Ok((page.finished == 0).then(|| page.rest.unwrap_or(span)))
    }

    /// Counts a stored row, and perhaps keeps it.
    ///
    /// # Errors
    /// XX001 for a damaged row.
    pub fn offer(&mut self, value: &[u8]) -> SqlResult<()> {
        self.offered += 1;
        if self.rows.len() == self.rows_max {
            let at = self.random.random_range(0..self.offered);
            if at >= self.rows_max as u64 {
                return Ok(());
            }
            self.evict(at as usize);
        }
        let row = self.without_wide_values(value)?;
        self.bytes += row.bytes();
        self.rows.push(row);
        while self.bytes > self.bytes_max && self.rows.len() > 1 {
            let at = self.random.random_range(0..self.rows.len());
            self.evict(at);
            self.rows_max = self.rows.len();
        }
        Ok(())
    }

    /// Computes the statistics. `interrupt` is called before each column and each group of columns.
    ///
    /// # Errors
    /// That of `interrupt`; XX001 for a damaged row.
    pub fn analyze(
        &self,
        request: &Request<'_>,
        interrupt: impl Fn() -> SqlResult<()>,
    ) -> SqlResult<Analysis> {
        let previous = request.previous.as_deref();
        let kept = previous.map(|previous| previous.valid_for(&self.table)).unwrap_or_default();
        let (mut columns, mut types) = (Vec::<ColumnStatistics>::new(), Vec::new());
        for (ordinal, column) in self.table.columns.iter().enumerate() {
            interrupt()?;
            let is_wanted = request.columns.is_empty() || request.columns.contains(&column.id);
            let found = match is_wanted {
                true => self.statistics_of(ordinal)?,
                false => kept.column(column.id).cloned(),
            };
            if let Some(found) = found {
                columns.push(found);
                types.push(column.ty.clone());
            }
        }
        let wanted = self.table.column_groups();
        let mut groups = Vec::new();
        for group in &wanted {
            interrupt()?;
            if !group.iter().all(|id| columns.iter().any(|own| own.column == *id)) {
                continue;
            }
            let is_wanted =
                request.columns.is_empty() || group.iter().all(|id| request.columns.contains(id));
            groups.extend(match is_wanted {
                true => self.statistics_of_group(group, COMBINATIONS_BYTES_MAX / wanted.len())?,
                false => kept.groups.iter().find(|own| own.columns == *group).cloned(),
            });
        }
        let (now, is_automatic) = (self.started_at, request.is_automatic);
        Ok(Analysis {
            table: self.table.id,
            sampled_at: now,
            is_automatic,
            is_complete: request.columns.is_empty(),
            last_manual: (!is_automatic).then_some(now).or(previous.and_then(|p| p.last_manual)),
            last_automatic: is_automatic.then_some(now).or(previous.and_then(|p| p.last_automatic)),
            types,
            statistics: Arc::new(TableStatistics { rows: self.offered as f64, columns, groups }),
        })
    }

    fn evict(&mut self, at: usize) {
        self.bytes -= self.rows.swap_remove(at).bytes();
    }

    fn without_wide_values(&self, value: &[u8]) -> SqlResult<SampledRow> {
        if value.len() <= VALUE_BYTES_MAX && !has_externals(value) {
            return Ok(SampledRow { value: value.into(), wide: Box::default() });
        }
        let view = RowView::new(value)?;
        let (mut row, mut wide) = (Vec::new(), Vec::new());
        for ordinal in 0..self.table.columns.len() {
            row.push(match self.cell(&view, ordinal)? {
                Cell::Value(value, _) => value,
                Cell::Null => Datum::Null,
                Cell::Wide(bytes) => {
                    wide.push((ordinal, bytes));
                    Datum::Null
                }
            });
        }
        Ok(SampledRow { value: self.encoder.encode(&row)[..].into(), wide: wide.into() })
    }

    fn cell(&self, view: &RowView<'_>, ordinal: usize) -> SqlResult<Cell> {
        let column = &self.table.columns[ordinal];
        Ok(match (view.slot(usize::from(column.id.0) - 1)?, &column.missing) {
            (Slot::Null, _) | (Slot::Absent, None) => Cell::Null,
            (Slot::External(pointer), _) => Cell::Wide(read_pointer(pointer)?.bytes as usize),
            (Slot::Payload(bytes), _) if bytes.len() > VALUE_BYTES_MAX => Cell::Wide(bytes.len()),
            (Slot::Payload(bytes), _) => {
                Cell::Value(codec::read_datum(&column.ty.ty, bytes)?, bytes.len())
            }
            (Slot::Absent, Some(bytes)) if bytes.len() > VALUE_BYTES_MAX => Cell::Wide(bytes.len()),
            (Slot::Absent, Some(bytes)) => match decode_missing(bytes, &column.ty)? {
                Datum::Null => Cell::Null,
                value => Cell::Value(value, bytes.len() - 1),
            },
        })
    }

    fn sampled_cell(&self, row: &SampledRow, ordinal: usize) -> SqlResult<Cell> {
        match row.wide.binary_search_by_key(&ordinal, |(at, _)| *at) {
            Ok(at) => Ok(Cell::Wide(row.wide[at].1)),
            Err(_) => self.cell(&RowView::new(&row.value)?, ordinal),
        }
    }

    /// `None` for an empty table.
    fn statistics_of(&self, ordinal: usize) -> SqlResult<Option<ColumnStatistics>> {
        if self.rows.is_empty() {
            return Ok(None);
        }
        let mut sample = ColumnSample::default();
        for row in &self.rows {
            match self.sampled_cell(row, ordinal)? {
                Cell::Null => sample.nulls += 1,
                Cell::Wide(bytes) => {
                    sample.wide += 1;
                    sample.bytes += bytes;
                }
                Cell::Value(value, bytes) => {
                    sample.values.push(value);
                    sample.bytes += bytes;
                }
            }
        }
        let descriptor = &self.table.columns[ordinal];
        let makes_unique = |index: &IndexDescriptor| {
            index.predicate.is_none()
                && index.state == IndexState::Public
                && matches!(index.columns[..], [only] if only.column == descriptor.id)
        };
        let column = Column {
            id: descriptor.id,
            ty: &descriptor.ty.ty,
            is_unique: self.table.unique_indexes().any(makes_unique),
            table_rows: self.offered as f64,
            list_bytes_max: LISTS_BYTES_MAX / 2 / self.table.columns.len(),
        };
        Ok(Some(summarize(&column, sample)))
    }

    /// The table has rows, and all columns of `group`. `None` if the type of one has no equality.
    fn statistics_of_group(
        &self,
        group: &[ColumnId],
        list_bytes_max: usize,
    ) -> SqlResult<Option<GroupStatistics>> {
        let ordinals = self.table.ordinals(group.iter().copied());
        if !ordinals.iter().all(|at| self.table.columns[*at].ty.ty.has_equality()) {
            return Ok(None);
        }
        let mut sample = GroupSample::default();
        for (number, row) in self.rows.iter().enumerate() {
            let (mut hasher, mut has_null, mut is_wide) = (DefaultHasher::new(), false, false);
            for at in &ordinals {
                match self.sampled_cell(row, *at)? {
                    Cell::Null => has_null = true,
                    Cell::Wide(_) => is_wide = true,
                    Cell::Value(value, _) => {
                        hash_as(&self.table.columns[*at].ty.ty, &value, &mut hasher);
                    }
                }
            }
            match (has_null, is_wide) {
                (true, _) => sample.nulls += 1,
                (false, true) => sample.wide += 1,
                (false, false) => sample.hashes.push((hasher.finish(), number)),
            }
        }
        let values_of = |number: usize| -> SqlResult<Vec<Datum>> {
            let mut values = Vec::new();
            for at in &ordinals {
                values.push(match self.sampled_cell(&self.rows[number], *at)? {
                    Cell::Value(value, _) => value,
                    Cell::Null | Cell::Wide(_) => Datum::Null,
                });
            }
            Ok(values)
        };
        sample.summarize(group.to_vec(), self.offered as f64, list_bytes_max, values_of).map(Some)
    }
}

/// One column of one row, with its stored size.
enum Cell {
    Null,
    Wide(usize),
    Value(Datum, usize),
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::ColumnDescriptor;
    use core_domain::TableId;
    use datum::SqlType;

    /// Offers `rows` rows `(n, text)` in ascending order, and analyzes them.
    fn analyzed(rows: i32, text: &str, limit: impl FnOnce(&mut Sample)) -> (Sample, Analysis) {
        let column = |id, ty: SqlType| ColumnDescriptor {
            id: ColumnId(id),
            name: format!("c{id}"),
            ty: ty.into(),
            not_null: false,
            default: None,
            missing: None,
            generated: None,
            identity: None,
            default_sequences: Vec::new(),
            not_null_name: None,
            not_null_scope: catalog::NotNullScope::Plain,
            collation: None,
        };
        let table = TableDescriptor {
            materialized: None,
            oid: 1,
            database: 1,
            schema: 1,
            name: "t".to_owned(),
            owner: 1,
            id: TableId::new(1, 1),
            columns: vec![column(1, SqlType::Int4), column(2, SqlType::Text)],
            next_column: ColumnId(3),
            next_index: 2,
            indexes: Vec::new(),
            constraints: Vec::new(),
            options: catalog::TableOptions::default(),
            version: 1,
            row_id_min: 0,
            of_type: None,
            triggers: Vec::new(),
            foreign_keys_disabled: false,
            row_security: Default::default(),
            publishing: Default::default(),
            statistics: Vec::new(),
            partition_key: None,
            partition_of: None,
            inheritance: Default::default(),
        };
        let mut sample = Sample::new(Arc::new(table), Timestamp::ZERO);
        limit(&mut sample);
        for n in 0..rows {
            let row = sample.encoder.encode(&[Datum::Int4(n), Datum::text(text)]);
            sample.offer(&row).unwrap();
            assert!(sample.kept_bytes() <= sample.bytes_max);
        }
        let request = Request { columns: &[], is_automatic: false, previous: None };
        let analysis = sample.analyze(&request, || Ok(())).unwrap();
        (sample, analysis)
    }

    fn assert_uniform_over_10_000(analysis: &Analysis) {
        assert_eq!(analysis.statistics.rows, 10_000.0);
        for (percent, bound) in analysis.statistics.columns[0].histogram.iter().enumerate() {
            let bound = bound.as_i64().unwrap();
            assert!((bound - 100 * percent as i64).abs() < 700, "{bound} at {percent} %");
        }
    }

    #[test]
    fn a_full_reservoir_draws_evenly_from_the_whole_table() {
        let (sample, analysis) = analyzed(10_000, "", |sample| sample.rows_max = 1_000);
        assert_eq!(sample.kept_rows(), 1_000);
        assert_uniform_over_10_000(&analysis);
    }

    #[test]
    fn a_sample_that_outgrows_its_memory_keeps_fewer_rows() {
        let (sample, analysis) = analyzed(10_000, &"x".repeat(900), |s| s.bytes_max = 1 << 20);
        assert!((1_000..1_200).contains(&sample.kept_rows()), "{}", sample.kept_rows());
        assert_uniform_over_10_000(&analysis);
    }

    #[test]
    fn wide_values_are_measured_and_not_kept() {
        let (sample, analysis) = analyzed(100, &"x".repeat(100_000), |_| {});
        assert!(sample.kept_bytes() < 10_000, "{}", sample.kept_bytes());
        let [numbers, texts] = &analysis.statistics.columns[..] else { panic!("two columns") };
        assert_eq!(numbers.histogram.len(), 100);
        assert_eq!((texts.bytes, texts.null_fraction, texts.distinct), (100_000.0, 0.0, 100.0));
        assert!(texts.common.is_empty() && texts.histogram.is_empty());
    }
}
