//! A list of rows that moves to a temporary file when it outgrows memory, and can still be read at any index.
//!
//! ```text
//! index   0 ............................ written ....... len
//!         │ page │ page │ page │ page │  tail, in memory │
//!              └─ the pages that were read last are cached
//!
//! page    for each row: the number of values u32 LE
//!         for each value: its type's index in the list of the file u32 LE, length u32 LE, the value in `datum::codec`
//! ```
//!
//! Until the list spills, the tail holds every row. Afterwards a reader that moves steadily, forward or backward, reads each
//! page once. Only the process that wrote a file reads it, so the format has no version.

use datum::{Datum, SqlType, codec};
use expr::EvalContext;
use sql_base::Row;
use sql_base::memory::{self, Kept, row_bytes};
use sql_base::spill::{SeekableSpill, may_spill_by_choice};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::io::{self, Write};

/// A list grows in memory while the statements of the node hold less than this share of `query_memory`. The rest is left
/// to the operators around it, some of which cannot spill.
const BUSY_SHARE: usize = 2;
/// A list below this share of `query_memory` spills only if its reservation is refused.
const SMALL_SHARE: usize = 32;

/// The rows of a page take this share of `query_memory` when decoded, within these bounds.
const PAGE_SHARE: usize = 1024;
const PAGE_BYTES_MIN: usize = 4 << 10;
const PAGE_BYTES_MAX: usize = 64 << 10;
/// A reader may look at both sides of a page boundary.
const PAGES_PER_READER: usize = 2;

/// An emptied list keeps its allocation for this many rows.
const REUSED_ROWS_MAX: usize = 1024;

pub(super) struct PagedRows {
    /// The rows after the first `written`.
    tail: Vec<Row>,
    tail_bytes: usize,
    written: usize,
    file: Option<Box<PageFile>>,
    readers: usize,
    page_bytes: usize,
    /// Counts the tail once it exceeds a page.
    kept: Kept,
}

impl PagedRows {
    /// `readers`: at how many distant places the list is read in turn.
    pub fn new(readers: usize) -> Self {
        Self {
            tail: Vec::new(),
            tail_bytes: 0,
            written: 0,
            file: None,
            readers,
            page_bytes: (memory::budget() / PAGE_SHARE).clamp(PAGE_BYTES_MIN, PAGE_BYTES_MAX),
            kept: Kept::new(),
        }
    }

    pub fn len(&self) -> usize {
        self.written + self.tail.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// # Errors
    /// 53100 if there is no room for the file, 58030 if it cannot be written, 57014.
    pub fn push(&mut self, row: Row, eval: &EvalContext<'_>) -> SqlResult<()> {
        self.tail_bytes += row_bytes(&row);
        self.tail.push(row);
        if self.tail_bytes <= self.page_bytes.max(self.kept.counted()) || self.reserve() {
            return Ok(());
        }
        self.spill(eval)
    }

    /// # Errors
    /// 58030 or XX001 if the file cannot be read, 57014.
    pub fn get(&mut self, index: usize, eval: &EvalContext<'_>) -> SqlResult<&[Datum]> {
        Ok(self.slot(index, eval)?.as_slice())
    }

    /// As [`get`](Self::get), for a row that is not read again.
    pub fn take(&mut self, index: usize, eval: &EvalContext<'_>) -> SqlResult<Row> {
        self.slot(index, eval).map(std::mem::take)
    }

    /// Also removes the file.
    pub fn clear(&mut self) {
        self.tail.clear();
        self.tail.shrink_to(REUSED_ROWS_MAX);
        (self.tail_bytes, self.written, self.file) = (0, 0, None);
        self.kept.give_back();
    }

    fn slot(&mut self, index: usize, eval: &EvalContext<'_>) -> SqlResult<&mut Row> {
        match &mut self.file {
            Some(file) if index < self.written => file.row(index, eval),
            _ => Ok(&mut self.tail[index - self.written]),
        }
    }

    /// Whether the tail may grow by another page.
    fn reserve(&mut self) -> bool {
        let budget = memory::budget();
        self.file.is_none()
            && (self.tail_bytes <= budget / SMALL_SHARE
                || memory::kept_bytes() < budget / BUSY_SHARE
                || !may_spill_by_choice(self.tail_bytes as u64))
            && self.kept.resize(self.tail_bytes + self.page_bytes).is_ok()
    }

    fn spill(&mut self, eval: &EvalContext<'_>) -> SqlResult<()> {
        let file = match &mut self.file {
            Some(file) => file,
            empty => empty.insert(Box::new(PageFile::create(self.readers).map_err(file_error)?)),
        };
        let (mut page, mut decoded_bytes) = (Vec::new(), 0);
        let mut rows = std::mem::take(&mut self.tail).into_iter().peekable();
        while let Some(row) = rows.next() {
            decoded_bytes += row_bytes(&row);
            file.types.encode(&row, &mut page);
            self.written += 1;
            if decoded_bytes > self.page_bytes || rows.peek().is_none() {
                eval.charge(std::mem::take(&mut decoded_bytes))?;
                file.append(&page, self.written).map_err(file_error)?;
                page.clear();
            }
        }
        self.tail_bytes = 0;
        self.kept.give_back();
        Ok(())
    }
}

struct PageFile {
    spill: SeekableSpill,
    types: Types,
    /// Where each page starts, and where the last one ends.
    bounds: Vec<PageBound>,
    /// The page that was used last comes first.
    cache: Vec<Page>,
    cached_pages_max: usize,
    kept: Kept,
}

#[derive(Clone, Copy, Default)]
struct PageBound {
    row: usize,
    offset: u64,
}

struct Page {
    first_row: usize,
    rows: Vec<Row>,
    bytes: usize,
}

impl PageFile {
    fn create(readers: usize) -> io::Result<Self> {
        Ok(Self {
            spill: SeekableSpill::create("a window")?,
            types: Types::default(),
            bounds: vec![PageBound::default()],
            cache: Vec::new(),
            cached_pages_max: readers * PAGES_PER_READER,
            kept: Kept::new(),
        })
    }

    /// `end_row`: the index after that of the page's last row.
    fn append(&mut self, page: &[u8], end_row: usize) -> io::Result<()> {
        (&self.spill).write_all(page)?;
        let start = self.bounds.last().map_or(0, |bound| bound.offset);
        self.bounds.push(PageBound { row: end_row, offset: start + page.len() as u64 });
        self.count_memory();
        Ok(())
    }

    fn row(&mut self, index: usize, eval: &EvalContext<'_>) -> SqlResult<&mut Row> {
        let has_row =
            |page: &Page| (page.first_row..page.first_row + page.rows.len()).contains(&index);
        match self.cache.iter().position(has_row) {
            Some(at) => self.cache[..=at].rotate_right(1),
            None => {
                self.cache.truncate(self.cached_pages_max - 1);
                let page = self.read_page(index)?;
                eval.charge(page.bytes)?;
                self.cache.insert(0, page);
                self.count_memory();
            }
        }
        let page = &mut self.cache[0];
        Ok(&mut page.rows[index - page.first_row])
    }

    fn read_page(&self, index: usize) -> SqlResult<Page> {
        let next = self.bounds.partition_point(|bound| bound.row <= index);
        let (start, end) = (self.bounds[next - 1], self.bounds[next]);
        let mut encoded = vec![0; (end.offset - start.offset) as usize];
        self.spill.read_exact_at(&mut encoded, start.offset).map_err(file_error)?;
        let mut rest = encoded.as_slice();
        let rows: Option<Vec<Row>> =
            (start.row..end.row).map(|_| self.types.decode(&mut rest)).collect();
        let rows =
            rows.ok_or_else(|| SqlError::new(sqlstate::DATA_CORRUPTED, "a spill file is damaged"))?;
        let bytes = rows.iter().map(|row| row_bytes(row)).sum();
        Ok(Page { first_row: start.row, rows, bytes })
    }

    /// A refusal is not an error: lists spill when memory is short, and cannot be read without these few pages.
    fn count_memory(&mut self) {
        let cached: usize = self.cache.iter().map(|page| page.bytes).sum();
        let _ = self.kept.resize(cached + size_of_val(self.bounds.as_slice()));
    }
}

/// The types of the values in a file. They stay in memory, because that of an enum has all of its labels.
#[derive(Default)]
struct Types(Vec<SqlType>);

impl Types {
    fn encode(&mut self, row: &[Datum], page: &mut Vec<u8>) {
        page.extend((row.len() as u32).to_le_bytes());
        for value in row {
            page.extend(self.index_of(value.natural_type()).to_le_bytes());
            let header = page.len();
            page.extend(0_u32.to_le_bytes());
            let start = page.len();
            codec::write_datum(value, page);
            let length = (page.len() - start) as u32;
            page[header..start].copy_from_slice(&length.to_le_bytes());
        }
    }

    fn index_of(&mut self, ty: SqlType) -> u32 {
        let known = self.0.iter().position(|known| *known == ty);
        known.unwrap_or_else(|| {
            self.0.push(ty);
            self.0.len() - 1
        }) as u32
    }

    fn decode(&self, page: &mut &[u8]) -> Option<Row> {
        let value = |page: &mut &[u8]| {
            let (ty, length) = (self.0.get(read_number(page)?)?, read_number(page)?);
            let payload = page.split_off(..length)?;
            match ty {
                SqlType::Unknown => Some(Datum::Null),
                _ => codec::read_datum(ty, payload).ok(),
            }
        };
        (0..read_number(page)?).map(|_| value(page)).collect()
    }
}

fn read_number(page: &mut &[u8]) -> Option<usize> {
    Some(u32::from_le_bytes(page.split_off(..4)?.try_into().ok()?) as usize)
}

fn file_error(error: io::Error) -> SqlError {
    sql_base::spill::spill_failed(&error)
}
