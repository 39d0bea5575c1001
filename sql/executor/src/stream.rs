//! The rows that a statement answers, as a stream.

use crate::stored_row::StoredRow;
use crate::suspended::Suspended;
use async_trait::async_trait;
use catalog::{Catalog, TableDescriptor};
use datum::ColumnType;
use plan::{Plan, RelationUse, Tag};
use sql_base::Row;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// One column of a result, as RowDescription tells it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnDesc {
    pub name: Arc<str>,
    pub ty: ColumnType,
    /// The table and column it comes from, zero for expressions.
    pub table_oid: u32,
    pub attnum: i16,
    /// `None` for the default one.
    pub collation: Option<u32>,
}

/// Produces rows; implemented by the executors.
#[async_trait]
pub trait RowSource: Send {
    /// The next rows, at most `rows_max` (at least one); `None` at the end.
    async fn next(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>>;

    /// Gets ready for other statements of its transaction, without making its rows. False: it cannot.
    async fn find_rest(&mut self) -> SqlResult<bool> {
        Ok(false)
    }
}

/// Rows as they are asked for. Dropping it early is fine.
pub struct RowStream {
    source: Source,
    returned: u64,
    pub tag: TagKind,
    /// Set when the stream fails, so that the session's transaction is known to have failed.
    failed: Option<Arc<AtomicBool>>,
    /// Counts the rows that are in memory.
    _kept: Option<Kept>,
    _active: Option<Box<dyn Send + Sync>>,
    /// Of a portal that locks rows.
    pub tables: Tables,
    /// Makes the rows after those that are ready, by [`refill`](Self::refill).
    pub rest: Option<Suspended>,
}

enum Source {
    Ready(std::vec::IntoIter<Row>),
    /// In memory, too.
    Stored(std::vec::IntoIter<StoredRow>),
    Pull(Box<dyn RowSource>),
    Failed(SqlError),
    Done,
}

#[derive(Clone, Debug)]
pub enum TagKind {
    /// "SELECT n", n the rows returned.
    Counted(&'static str),
    /// Known before: "INSERT 0 3", "SHOW".
    Fixed(String),
}

impl RowStream {
    /// Rows that are there already ("SELECT n").
    #[inline]
    pub fn ready(rows: Vec<Row>) -> Self {
        Self::with_tag(Source::Ready(rows.into_iter()), TagKind::Counted("SELECT "))
    }

    /// Rows that are there already, not decoded ("SELECT n").
    #[inline]
    pub fn stored(rows: Vec<StoredRow>) -> Self {
        Self::with_tag(Source::Stored(rows.into_iter()), TagKind::Counted("SELECT "))
    }

    /// Rows that are there already, with a tag of their own.
    pub fn ready_tagged(rows: Vec<Row>, tag: impl Into<String>) -> Self {
        Self::with_tag(Source::Ready(rows.into_iter()), TagKind::Fixed(tag.into()))
    }

    /// Rows that `source` produces on demand ("SELECT n").
    pub(crate) fn pull(source: Box<dyn RowSource>) -> Self {
        Self::with_tag(Source::Pull(source), TagKind::Counted("SELECT "))
    }

    fn with_tag(source: Source, tag: TagKind) -> Self {
        let tables = Tables::default();
        Self {
            source,
            returned: 0,
            tag,
            failed: None,
            _kept: None,
            _active: None,
            tables,
            rest: None,
        }
    }

    #[inline]
    pub fn counted(mut self, word: &'static str) -> Self {
        self.tag = TagKind::Counted(word);
        self
    }

    /// What has counted the rows that are ready.
    #[inline]
    pub fn keeping(mut self, kept: Kept) -> Self {
        self._kept = Some(kept);
        self
    }

    /// The suspended query, if all rows that it has made so far have been read.
    #[inline]
    pub fn awaited(&self) -> Option<Suspended> {
        let has_rows = matches!(&self.source, Source::Ready(rows) if rows.len() > 0);
        self.rest.clone().filter(|_| !has_rows)
    }

    /// With the next rows of the [`awaited`](Self::awaited) query.
    #[inline]
    pub fn refill(&mut self, rows: Vec<Row>, kept: Kept) {
        (self.source, self._kept) = (Source::Ready(rows.into_iter()), Some(kept));
    }

    /// Its session is shown as active until the rows are read, or given up.
    pub fn keep_active(&mut self, active: impl Send + Sync + 'static) {
        self._active = Some(Box::new(active));
    }

    #[inline]
    pub fn note_failure_in(&mut self, failed: Arc<AtomicBool>) {
        self.failed = Some(failed);
    }

    /// Lets the rows come through another source.
    pub fn wrap(&mut self, source: impl FnOnce(RowStream) -> Box<dyn RowSource>) {
        let tag = self.tag.clone();
        let inner = std::mem::replace(self, Self::ready(Vec::new()));
        *self = Self { tag, ..Self::pull(source(inner)) };
    }

    /// Whether every row is in memory already (no more I/O, no more errors).
    #[inline]
    pub fn is_ready(&self) -> bool {
        !matches!(self.source, Source::Pull(_))
    }

    /// The next row, if it is in memory as it was stored.
    #[inline]
    pub fn next_stored(&mut self) -> Option<StoredRow> {
        let Source::Stored(rows) = &mut self.source else { return None };
        let row = rows.next()?;
        self.returned += 1;
        Some(row)
    }

    /// As [`next`](Self::next), of rows that are in memory; `None` if that would have to wait, or fails.
    pub fn next_ready(&mut self, rows_max: usize) -> Option<Option<Vec<Row>>> {
        let rows = match &mut self.source {
            Source::Done => return Some(None),
            Source::Pull(_) | Source::Failed(_) => return None,
            Source::Stored(rows) => {
                let rows = rows.by_ref().take(rows_max.max(1)).map(|row| row.decode());
                match rows.collect::<SqlResult<Vec<Row>>>() {
                    Ok(rows) => rows,
                    Err(error) => {
                        self.source = Source::Failed(error);
                        return None;
                    }
                }
            }
            Source::Ready(rows) if rows.len() <= rows_max => std::mem::take(rows).collect(),
            Source::Ready(rows) => rows.by_ref().take(rows_max.max(1)).collect::<Vec<Row>>(),
        };
        if rows.is_empty() {
            self.source = Source::Done;
            return Some(None);
        }
        self.returned += rows.len() as u64;
        Some(Some(rows))
    }

    /// At most `rows_max` rows; fewer does not mean the end. `None` means the end, also when asked
    /// again.
    ///
    /// # Errors
    /// Whatever the execution meets; the stream has then ended and the transaction has failed.
    pub async fn next(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        if let Some(rows) = self.next_ready(rows_max) {
            return Ok(rows);
        }
        let next = match &mut self.source {
            Source::Done | Source::Ready(_) | Source::Stored(_) => Ok(None),
            Source::Failed(error) => Err(error.clone()),
            Source::Pull(source) => source.next(rows_max.max(1)).await,
        };
        let rows = match next {
            Ok(rows) => rows,
            Err(error) => {
                self.source = Source::Done;
                if let Some(failed) = &self.failed {
                    failed.store(true, Ordering::Release);
                }
                return Err(error);
            }
        };
        match &rows {
            Some(rows) => self.returned += rows.len() as u64,
            None => self.source = Source::Done,
        }
        Ok(rows)
    }

    /// Every row that is left.
    ///
    /// # Errors
    /// As [`RowStream::next`]; 53200 if they are too many to keep.
    pub async fn collect(&mut self) -> SqlResult<Vec<Row>> {
        Ok(self.collect_kept().await?.0)
    }

    pub(crate) async fn collect_kept(&mut self) -> SqlResult<(Vec<Row>, Kept)> {
        let kept = Kept::new();
        let mut all = Vec::new();
        while let Some(mut rows) = self.next(usize::MAX).await? {
            kept.rows_once(&rows)?;
            all.append(&mut rows);
        }
        Ok((all, kept))
    }

    /// As [`RowSource::find_rest`].
    ///
    /// # Errors
    /// As [`RowStream::collect`].
    pub async fn find_rest(&mut self) -> SqlResult<bool> {
        match &mut self.source {
            Source::Pull(source) => source.find_rest().await,
            Source::Ready(_) | Source::Stored(_) | Source::Failed(_) | Source::Done => Ok(true),
        }
    }

    /// Makes every row that is left ready.
    ///
    /// # Errors
    /// As [`RowStream::collect`].
    pub async fn read_ahead(&mut self) -> SqlResult<()> {
        if self.is_ready() {
            return Ok(());
        }
        let returned = self.returned;
        let (rows, kept) = self.collect_kept().await?;
        self.source = Source::Ready(rows.into_iter());
        self.returned = returned;
        self._kept = Some(kept);
        Ok(())
    }

    /// The same, unless there are more than `rows_max`. Then it returns false, and the stream is of no more use.
    ///
    /// # Errors
    /// As [`RowStream::collect`].
    pub async fn read_ahead_at_most(&mut self, rows_max: usize) -> SqlResult<bool> {
        if self.is_ready() {
            return Ok(true);
        }
        let (returned, kept, mut all) = (self.returned, Kept::new(), Vec::new());
        while let Some(mut rows) = self.next(rows_max + 1 - all.len()).await? {
            if all.len() + rows.len() > rows_max || kept.rows_once(&rows).is_err() {
                return Ok(false);
            }
            all.append(&mut rows);
        }
        self.refill(all, kept);
        self.returned = returned;
        Ok(true)
    }

    /// The rows and the tag of a stream that has not been read, if they are in memory.
    pub fn preview(&self) -> Option<(&[Row], String)> {
        let Source::Ready(rows) = &self.source else { return None };
        let tag = match &self.tag {
            TagKind::Counted(word) => Tag::with_count(&[*word], rows.len() as u64),
            TagKind::Fixed(tag) => tag.clone(),
        };
        Some((rows.as_slice(), tag))
    }

    /// The CommandComplete tag, once `next` has answered `None`.
    pub fn tag(&self) -> String {
        match &self.tag {
            TagKind::Counted(word) => Tag::with_count(&[*word], self.returned),
            TagKind::Fixed(tag) => tag.clone(),
        }
    }
}

/// The tables of a cursor or a portal that locks rows, as they were when it began.
#[derive(Default)]
pub struct Tables(Vec<Arc<TableDescriptor>>);

impl Tables {
    /// None if `query` locks nothing: its snapshot stays what it is.
    #[inline]
    pub fn of(query: &Plan, uses: &[RelationUse], catalog: &Catalog) -> Self {
        let uses = uses.iter().filter(|_| locks_rows(query));
        Self(uses.filter_map(|used| catalog.table(used.relation).cloned()).collect())
    }

    /// `changed`: the catalog, if the transaction has changed it. PostgreSQL would have refused the change.
    ///
    /// # Errors
    /// 55006.
    pub fn refuse_changed(&self, cursor: &str, changed: Option<&Catalog>) -> SqlResult<()> {
        match changed {
            Some(catalog) if self.0.iter().any(|table| catalog.table(table.oid) != Some(table)) => {
                let message = format!("a table of cursor \"{cursor}\" has been changed since");
                Err(SqlError::new("55006", message))
            }
            _ => Ok(()),
        }
    }
}

/// Whether `plan` is a query that locks the rows that are fetched.
#[inline]
pub fn locks_rows(plan: &Plan) -> bool {
    match plan {
        Plan::WithValues { body, .. } => locks_rows(body),
        Plan::Oltp(_) | Plan::Query(_) => plan.writes(),
        _ => false,
    }
}
