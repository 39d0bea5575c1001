//! Where rows come from: key lookups and spans of an index, page by page.
//!
//! A cursor is opened by evaluating the plan's key expressions once. It then answers pages of
//! [`Found`] rows in the access's order: row keys with the wanted columns decoded. What it does not
//! do: filters, locks, order by anything else.

use crate::error::{SqlError, SqlResult};
use crate::exec::context::ExecContext;
use crate::exec::displaced::{self, Displaced, Shown};
use crate::exec::oltp::passes;
use crate::exec::outcome::Row;
use crate::exec::table_code::{IndexCode, TableCode};
use catalog::keys::IndexKeys;
use core_domain::{Key, KvResult, ReadAt, ScanOptions, Span, Value};
use datum::Datum;
use expr::{EvalContext, Expr};
use planner::{Access, KeyList, KeyPart, KeyRange};
use std::ops::Bound;
use std::sync::Arc;

/// Rows asked of a span at a time, at most.
const PAGE_ROWS: usize = 1000;
/// Keys asked for at a time, at most.
const PAGE_KEYS: usize = 1000;

/// A row and its key.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub key: Key,
    pub row: Row,
    /// The key is another row's by now, or one of its unique values is.
    is_displaced: bool,
}

impl Found {
    pub fn new(key: Key, row: Row) -> Self {
        Self { key, row, is_displaced: false }
    }

    /// # Errors
    /// 40001 for a displaced row: the lock would be another row's.
    pub fn key_to_lock(&self) -> KvResult<Key> {
        match self.is_displaced {
            true => Err(displaced::changed(&self.key)),
            false => Ok(self.key.clone()),
        }
    }
}

pub(crate) struct Cursor {
    code: Arc<TableCode>,
    read_at: ReadAt,
    source: Source,
    /// The entries asked for of a secondary index, by its position in `code.indexes`.
    through: Option<(usize, Span)>,
}

enum Source {
    /// Row keys, each once.
    Keys(std::vec::IntoIter<Key>),
    Rows {
        rest: Option<Span>,
        reverse: bool,
    },
    /// Entries of the secondary index at this position of `code.indexes`.
    Entries {
        index: usize,
        rest: Option<Span>,
        reverse: bool,
        covering: bool,
    },
}

impl Cursor {
    /// `access` must not be `Values`.
    pub async fn open(
        access: &Access,
        code: &Arc<TableCode>,
        ctx: &ExecContext,
        read_at: ReadAt,
    ) -> SqlResult<Self> {
        let eval = ctx.eval();
        let mut through = None;
        let source = match access {
            Access::Values(_) => {
                return Err(SqlError::internal("rows of VALUES are not read from a table"));
            }
            Access::PkGet { key } => Source::Keys(match values(key, &eval)? {
                Some(key) => vec![code.row_keys.of_values(&key)?].into_iter(),
                None => Vec::new().into_iter(),
            }),
            Access::PkMultiGet { keys } => Source::Keys(key_list(keys, code, &eval)?.into_iter()),
            Access::PkRange(range) => Source::Rows {
                rest: if range.is_everything() {
                    Some(code.row_keys.span())
                } else {
                    key_span(range, code.row_keys.keys(), &eval)?
                },
                reverse: range.reverse,
            },
            Access::IndexGet { index, key } => {
                let at = position(code, *index)?;
                let index = &code.indexes[at];
                let keys = match values(key, &eval)? {
                    Some(key) => {
                        let entry = index.keys.prefix_of(&key)?;
                        through = Some((at, Span::point(entry.clone())));
                        match ctx.txn.get(&entry, read_at).await? {
                            value
                                if value.is_some() && ctx.txn.sees_hints()
                                    || ctx.is_displaced(&entry) =>
                            {
                                // Its row is looked at more closely.
                                let rest = Some(Span::point(entry));
                                let (reverse, covering) = (false, false);
                                let source = Source::Entries { index: at, rest, reverse, covering };
                                return Ok(Self { code: code.clone(), read_at, source, through });
                            }
                            Some(value) => vec![index.keys.row_key(&entry, &value)?],
                            None => Vec::new(),
                        }
                    }
                    None => Vec::new(),
                };
                Source::Keys(keys.into_iter())
            }
            Access::IndexRange { index, range, covering } => {
                let at = position(code, *index)?;
                let rest = key_span(range, &code.indexes[at].keys, &eval)?;
                through = rest.clone().map(|span| (at, span));
                Source::Entries { rest, index: at, reverse: range.reverse, covering: *covering }
            }
        };
        Ok(Self { code: code.clone(), read_at, source, through })
    }

    /// What is left is read so.
    pub fn go_on_at(&mut self, read_at: ReadAt) {
        self.read_at = read_at;
        if let Source::Entries { covering, .. } = &mut self.source {
            // An entry does not tell whether its row has been written since.
            *covering = false;
        }
    }

    /// Whether the access would find this row (all columns) under this key: asked of the newest
    /// version of a row that an index has found.
    pub fn admits(&self, key: &Key, row: &[Datum]) -> SqlResult<bool> {
        match &self.through {
            None => Ok(true),
            Some((index, span)) => {
                let entry = self.code.indexes[*index].keys.entry(row, key)?;
                Ok(span.contains(&entry.key))
            }
        }
    }

    /// Entries of `index` whose leading columns equal `values`, none of them NULL.
    pub fn by_index_prefix(
        code: &Arc<TableCode>,
        index: usize,
        values: &[Datum],
        read_at: ReadAt,
    ) -> SqlResult<Self> {
        let rest = Some(code.indexes[index].keys.span(values, None)?);
        let source = Source::Entries { index, rest, reverse: false, covering: false };
        Ok(Self { code: code.clone(), read_at, source, through: None })
    }

    /// Rows whose leading key columns equal `values`; all rows if there are none.
    pub fn by_key_prefix(
        code: &Arc<TableCode>,
        values: &[Datum],
        read_at: ReadAt,
    ) -> SqlResult<Self> {
        let span = match values {
            [] => code.row_keys.span(),
            _ => code.row_keys.keys().span(values, None)?,
        };
        let source = Source::Rows { rest: Some(span), reverse: false };
        Ok(Self { code: code.clone(), read_at, source, through: None })
    }

    /// The next page; `None` at the end. `rows_hint` is how many are needed at least, if that is
    /// known; pages may be empty.
    pub async fn next(
        &mut self,
        ctx: &ExecContext,
        wanted: &[usize],
        rows_hint: usize,
    ) -> SqlResult<Option<Vec<Found>>> {
        if let Some(displaced) = self.meets_displaced(ctx) {
            return Box::pin(self.next_beside(displaced, ctx, wanted, rows_hint)).await;
        }
        let page_rows = rows_hint.clamp(1, PAGE_ROWS);
        match &mut self.source {
            Source::Keys(keys) => {
                let keys: Vec<Key> = keys.take(PAGE_KEYS).collect();
                match keys.as_slice() {
                    [] => Ok(None),
                    [key] => {
                        let value = ctx.txn.get(key, self.read_at).await?;
                        let found = value.map(|value| self.found(key.clone(), &value, wanted));
                        Ok(Some(found.into_iter().collect::<SqlResult<_>>()?))
                    }
                    _ => self.fetch(ctx, keys, wanted).await.map(Some),
                }
            }
            Source::Rows { .. } => {
                let Some(rows) = self.stored(ctx, page_rows).await? else { return Ok(None) };
                let rows = rows.into_iter();
                rows.map(|(key, value)| self.found(key, &value, wanted))
                    .collect::<SqlResult<_>>()
                    .map(Some)
            }
            Source::Entries { index, rest, reverse, covering } => {
                let Some(span) = rest.take() else { return Ok(None) };
                let options = ScanOptions {
                    read_at: self.read_at,
                    reverse: *reverse,
                    rows_max: page_rows,
                    ..ScanOptions::default()
                };
                let page = ctx.txn.scan(&span, options).await?;
                *rest = page.rest;
                let (index, covering) = (*index, *covering);
                if ctx.txn.sees_hints() {
                    return self.fetch_current(ctx, index, page.rows).await.map(Some);
                }
                if covering {
                    let entries = page.rows.into_iter();
                    return entries
                        .map(|(key, value)| self.covered(index, &key, &value))
                        .collect::<SqlResult<_>>()
                        .map(Some);
                }
                let index = &self.code.indexes[index].keys;
                let entries = page.rows.iter();
                let keys =
                    entries
                        .map(|(key, value)| index.row_key(key, value))
                        .collect::<Result<Vec<Key>, _>>()?;
                self.fetch(ctx, keys, wanted).await.map(Some)
            }
        }
    }

    /// Before the first page.
    pub fn may_meet_displaced(&self, ctx: &ExecContext) -> bool {
        self.meets_displaced(ctx).is_some()
    }

    fn meets_displaced<'c>(&self, ctx: &'c ExecContext) -> Option<&'c Displaced> {
        match &self.source {
            // An entry that is not displaced has led here, and means the row that is stored.
            Source::Keys(_) if self.through.is_some() => None,
            Source::Keys(keys) => {
                let key =
                    keys.as_slice().iter().take(PAGE_KEYS).find(|key| ctx.is_displaced(key))?;
                ctx.displaced_in(&Span::point(key.clone()), self.read_at)
            }
            Source::Rows { rest, .. } | Source::Entries { rest, .. } => {
                ctx.displaced_in(rest.as_ref()?, self.read_at)
            }
        }
    }

    /// As [`next`](Self::next), where a key may stand for two rows.
    async fn next_beside(
        &mut self,
        displaced: &Displaced,
        ctx: &ExecContext,
        wanted: &[usize],
        rows_hint: usize,
    ) -> SqlResult<Option<Vec<Found>>> {
        let mut point;
        let (rest, reverse, index) = match &mut self.source {
            Source::Keys(keys) => {
                point = keys.next().map(Span::point);
                (&mut point, false, None)
            }
            Source::Rows { rest, reverse } => (rest, *reverse, None),
            Source::Entries { rest, reverse, index, .. } => (rest, *reverse, Some(*index)),
        };
        let Some(span) = rest.take() else { return Ok(None) };
        let rows_max = rows_hint.clamp(1, PAGE_ROWS);
        let options = ScanOptions { reverse, rows_max, ..ScanOptions::default() };
        let (page, left) = displaced.scan(&*ctx.txn, &span, options).await?;
        *rest = left;
        let (mut found, mut to_fetch) = (Vec::with_capacity(page.len()), Vec::new());
        for (key, shown) in page {
            match (shown, index) {
                (Shown::Stored(value), None) => found.push(self.found(key, &value, wanted)?),
                (Shown::Stored(value), Some(index)) => {
                    to_fetch.push(self.code.indexes[index].keys.row_key(&key, &value)?);
                }
                (Shown::Displaced(old), _) => {
                    found.extend(self.fetch(ctx, std::mem::take(&mut to_fetch), wanted).await?);
                    let old = self.found(old.key, &old.value, wanted)?;
                    found.push(Found { is_displaced: true, ..old });
                }
            }
        }
        found.extend(self.fetch(ctx, to_fetch, wanted).await?);
        Ok(Some(found))
    }

    /// The next page as it is stored, if a span of rows is read; `None` at the end.
    pub async fn stored(
        &mut self,
        ctx: &ExecContext,
        rows_max: usize,
    ) -> SqlResult<Option<Vec<(Key, Value)>>> {
        let Source::Rows { rest, reverse } = &mut self.source else { return Ok(None) };
        let Some(span) = rest.take() else { return Ok(None) };
        let options = ScanOptions {
            read_at: self.read_at,
            reverse: *reverse,
            rows_max: rows_max.clamp(1, PAGE_ROWS),
            ..ScanOptions::default()
        };
        let page = ctx.scan_rows(&span, options).await?;
        *rest = page.rest;
        Ok(Some(page.rows))
    }

    /// Whether a span of rows has been read to its end.
    pub fn is_at_end(&self) -> bool {
        matches!(self.source, Source::Rows { rest: None, .. })
    }

    async fn fetch(
        &self,
        ctx: &ExecContext,
        keys: Vec<Key>,
        wanted: &[usize],
    ) -> SqlResult<Vec<Found>> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let values = ctx.txn.multi_get(&keys, self.read_at).await?;
        let mut found = Vec::with_capacity(keys.len());
        for (key, value) in keys.into_iter().zip(values) {
            if let Some(value) = value {
                found.push(self.found(key, &value, wanted)?);
            }
        }
        Ok(found)
    }

    /// Only rows whose own entry led to them: under provisional writes there are entries of older rows.
    async fn fetch_current(
        &self,
        ctx: &ExecContext,
        index: usize,
        entries: Vec<(Key, Value)>,
    ) -> SqlResult<Vec<Found>> {
        let IndexCode { keys: index, predicate, .. } = &self.code.indexes[index];
        let mut found = Vec::new();
        for (entry, value) in entries {
            let key = index.row_key(&entry, &value)?;
            let Some(stored) = ctx.txn.get(&key, self.read_at).await? else { continue };
            let row = self.code.decode_all(&stored)?;
            let is_in = passes(predicate.as_ref(), &row, &ctx.eval())?;
            if is_in && index.entry(&row, &key)?.key == entry {
                found.push(Found::new(key, row));
            }
        }
        Ok(found)
    }

    fn found(&self, key: Key, value: &Value, wanted: &[usize]) -> SqlResult<Found> {
        Ok(Found::new(key, self.code.decode(value, wanted)?))
    }

    /// A row made of an index entry alone.
    fn covered(&self, index: usize, entry: &Key, value: &Value) -> SqlResult<Found> {
        let index = &self.code.indexes[index];
        let key = index.keys.row_key(entry, value)?;
        let mut row = vec![Datum::Null; self.code.width()];
        if !self.code.row_keys.is_hidden() {
            let keys = self.code.row_keys.keys();
            for (ordinal, datum) in keys.ordinals().zip(keys.decode(&key)?) {
                row[ordinal] = datum;
            }
        }
        for (ordinal, datum) in index.ordinals.iter().zip(index.keys.decode(entry)?) {
            row[*ordinal] = datum;
        }
        Ok(Found::new(key, row))
    }
}

fn position(code: &TableCode, id: catalog::IndexId) -> SqlResult<usize> {
    code.indexes
        .iter()
        .position(|index| index.index.id == id)
        .ok_or_else(|| SqlError::internal(format!("no index {id}")))
}

/// The values of key expressions; `None` if one is NULL.
fn values(exprs: &[Expr], eval: &EvalContext<'_>) -> SqlResult<Option<Vec<Datum>>> {
    let mut values = Vec::with_capacity(exprs.len());
    for expr in exprs {
        let value = expr.eval(&[], eval)?;
        if value.is_null() {
            return Ok(None);
        }
        values.push(value);
    }
    Ok(Some(values))
}

/// The row key that a plan pins, if it pins one: what an UPDATE locks without reading first.
pub(crate) fn pinned_key(
    access: &Access,
    code: &TableCode,
    eval: &EvalContext<'_>,
) -> SqlResult<Option<Key>> {
    let Access::PkGet { key } = access else { return Ok(None) };
    match values(key, eval)? {
        Some(key) => Ok(Some(code.row_keys.of_values(&key)?)),
        None => Ok(None),
    }
}

fn key_list(keys: &KeyList, code: &TableCode, eval: &EvalContext<'_>) -> SqlResult<Vec<Key>> {
    let mut list = Vec::new();
    match keys {
        KeyList::Keys(keys) => {
            for key in keys {
                if let Some(key) = values(key, eval)? {
                    list.push(code.row_keys.of_values(&key)?);
                }
            }
        }
        KeyList::Array(array) => match array.eval(&[], eval)? {
            Datum::Null => {}
            Datum::Array(array) => {
                for item in array.items.iter().filter(|item| !item.is_null()) {
                    list.push(code.row_keys.of_values(std::slice::from_ref(item))?);
                }
            }
            _ => return Err(SqlError::internal("= ANY of something that is no array")),
        },
    }
    // In one order, since they may be locked.
    list.sort_unstable();
    list.dedup();
    Ok(list)
}

/// `None` if a NULL makes the range empty.
fn key_span(range: &KeyRange, keys: &IndexKeys, eval: &EvalContext<'_>) -> SqlResult<Option<Span>> {
    let mut equal = Vec::with_capacity(range.prefix.len());
    for part in &range.prefix {
        match part {
            KeyPart::IsNull => equal.push(Datum::Null),
            KeyPart::Equal(expr) => match expr.eval(&[], eval)? {
                Datum::Null => return Ok(None),
                value => equal.push(value),
            },
        }
    }
    let Some(lower) = bound(&range.lower, eval)? else { return Ok(None) };
    let Some(upper) = bound(&range.upper, eval)? else { return Ok(None) };
    let open = matches!((&lower, &upper), (Bound::Unbounded, Bound::Unbounded));
    let span = match open {
        true => keys.span(&equal, None)?,
        false => keys.span(&equal, Some((lower.as_ref(), upper.as_ref())))?,
    };
    Ok((!span.is_empty()).then_some(span))
}

/// `None` if the bound is NULL.
fn bound(bound: &Bound<Expr>, eval: &EvalContext<'_>) -> SqlResult<Option<Bound<Datum>>> {
    let (expr, make): (&Expr, fn(Datum) -> Bound<Datum>) = match bound {
        Bound::Unbounded => return Ok(Some(Bound::Unbounded)),
        Bound::Included(expr) => (expr, Bound::Included),
        Bound::Excluded(expr) => (expr, Bound::Excluded),
    };
    let value = expr.eval(&[], eval)?;
    Ok((!value.is_null()).then(|| make(value)))
}
