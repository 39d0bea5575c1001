//! Rows that a cursor has found and not yet decoded.

use crate::large_values::ValueReader;
use crate::stored_filter::StoredFilter;
use crate::table_code::TableCode;
use catalog::keys::{IndexKeys, RowKeys};
use catalog::rows::{self, RowView};
use core_domain::{Key, PackedRows, Value};
use datum::{Datum, SqlType, memcmp};
use expr::Needs;
use sql_base::Row;
use sql_error::SqlResult;

/// Rows beyond the batch are decoded in vain, and again for the next one.
const PREPARED_ROWS_MAX: usize = 256;

/// One page.
#[derive(Default)]
pub struct Hits {
    rows: PackedRows,
    /// They are entries of this covering index, by its position in `TableCode::indexes`; except the displaced ones.
    covering: Option<usize>,
    /// They are the keys of rows, without their values.
    has_only_keys: bool,
    /// The positions of displaced rows, ascending.
    displaced: Vec<usize>,
    /// So many have been taken.
    taken: usize,
    /// The hits before this position have been [prepared](Self::prepare), and no others can be taken.
    prepared: Option<usize>,
    /// For those of them with external values: the position, and a row with the needed columns.
    fetched: Vec<(usize, Row)>,
}

pub struct Hit<'h> {
    code: &'h TableCode,
    key: &'h [u8],
    value: &'h [u8],
    body: Body<'h>,
    /// The columns that [`Hits::prepare`] has decoded. Empty if there are none.
    fetched: &'h [Datum],
    pub is_displaced: bool,
}

enum Body<'h> {
    Row(RowView<'h>),
    Entry(&'h IndexKeys),
    RowKey,
}

impl Hits {
    pub fn new(rows: PackedRows, covering: Option<usize>) -> Self {
        Self { rows, covering, ..Self::default() }
    }

    pub fn of_row_keys(keys: PackedRows) -> Self {
        Self { rows: keys, has_only_keys: true, ..Self::default() }
    }

    pub fn of_rows(rows: impl IntoIterator<Item = (Key, Value)>) -> Self {
        let mut hits = Self::default();
        rows.into_iter().for_each(|(key, value)| hits.rows.push(key.as_ref(), &value));
        hits
    }

    /// Adds a page of the same cursor, which has no displaced rows.
    #[inline]
    pub fn append(&mut self, other: &Self) {
        self.covering = self.covering.or(other.covering);
        other.rows.iter().for_each(|(key, value)| self.rows.push(key, value));
    }

    pub fn push_displaced(&mut self, key: &Key, value: &Value) {
        self.displaced.push(self.rows.len());
        self.rows.push(key.as_ref(), value);
    }

    /// Whether one of the remaining hits has an external value in the columns `ordinals`.
    #[inline]
    pub fn has_external(&self, code: &TableCode, ordinals: &[usize]) -> bool {
        let has = |row: RowView<'_>| code.has_external(&row, ordinals.iter().copied());
        self.with_externals().any(|(_, value)| RowView::new(value).is_ok_and(has))
    }

    /// The remaining rows that have external values, with their positions.
    #[inline]
    fn with_externals(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let is_row =
            |at: &usize| self.covering.is_none() || self.displaced.binary_search(at).is_ok();
        let values = (self.taken..self.rows.len()).map(|at| (at, self.rows.get(at).1));
        values.filter(move |(at, value)| rows::has_externals(value) && is_row(at))
    }

    /// Fetches the large values that the next hits need, as many as fill a batch. [`take`](Self::take) then gives only those hits,
    /// until the next call. Nothing is fetched for a row that `filter` rejects. Returns whether any hit is left.
    ///
    /// # Errors
    /// Those of [`ValueReader::fetch`].
    #[inline]
    pub async fn prepare(
        &mut self,
        code: &TableCode,
        filter: Option<&StoredFilter>,
        values: ValueReader<'_>,
        needs: impl FnOnce() -> Needs,
    ) -> SqlResult<bool> {
        if self.prepared.is_none_or(|end| end <= self.taken) {
            (self.prepared, self.fetched) = (Some(self.rows.len()), Vec::new());
            if self.with_externals().next().is_some() {
                Box::pin(self.fetch(code, filter, values, needs())).await?;
            }
        }
        Ok(self.left() > 0)
    }

    async fn fetch(
        &mut self,
        code: &TableCode,
        filter: Option<&StoredFilter>,
        values: ValueReader<'_>,
        needs: Needs,
    ) -> SqlResult<()> {
        let ordinals = Vec::from_iter((0..code.width()).filter(|at| needs.reads(*at)));
        let (mut positions, mut rows) = (Vec::new(), Vec::new());
        let mut end = self.rows.len();
        for (at, value) in self.with_externals() {
            let row = RowView::new(value)?;
            if !code.has_external(&row, ordinals.iter().copied())
                || filter.is_some_and(|filter| filter.holds(&row) == Some(false))
            {
                continue;
            }
            if rows.len() == PREPARED_ROWS_MAX {
                end = at;
                break;
            }
            positions.push(at);
            rows.push(code.decode(value, &ordinals)?);
        }
        let count = values.fetch_batch(&mut rows, || needs).await?;
        self.prepared = Some(positions.get(count).copied().unwrap_or(end));
        self.fetched = positions.into_iter().zip(rows).take(count).collect();
        Ok(())
    }

    /// Those of the remaining hits that pass `test`, which has these `needs`.
    pub async fn filtered(
        mut self,
        code: &TableCode,
        (values, needs): (ValueReader<'_>, impl Fn() -> Needs),
        mut test: impl FnMut(&Hit<'_>) -> SqlResult<bool>,
    ) -> SqlResult<Self> {
        let mut kept =
            Self { covering: self.covering, has_only_keys: self.has_only_keys, ..Self::default() };
        while self.prepare(code, None, values, &needs).await? {
            while let Some(hit) = self.take(code)? {
                if test(&hit)? {
                    kept.displaced.extend(hit.is_displaced.then_some(kept.rows.len()));
                    kept.rows.push(hit.key, hit.value);
                }
            }
        }
        Ok(kept)
    }

    /// Of all its keys and values.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.rows.bytes()
    }

    /// How many have not been taken.
    #[inline]
    pub fn left(&self) -> usize {
        self.rows.len() - self.taken
    }

    /// Passes over up to `count` hits, and returns how many there were.
    #[inline]
    pub fn skip(&mut self, count: usize) -> usize {
        let count = count.min(self.left());
        self.taken += count;
        count
    }

    /// # Errors
    /// XX001 if the row is damaged.
    #[inline]
    pub fn take<'h>(&'h mut self, code: &'h TableCode) -> SqlResult<Option<Hit<'h>>> {
        if self.taken >= self.prepared.unwrap_or(self.rows.len()) {
            return Ok(None);
        }
        let (key, value) = self.rows.get(self.taken);
        let is_displaced = self.displaced.binary_search(&self.taken).is_ok();
        let fetched = self.fetched.binary_search_by_key(&self.taken, |(at, _)| *at);
        let fetched = fetched.map_or(&[][..], |at| &self.fetched[at].1);
        self.taken += 1;
        let body = match self.covering.filter(|_| !is_displaced) {
            Some(index) => Body::Entry(&code.indexes[index].keys),
            None if self.has_only_keys => Body::RowKey,
            None => Body::Row(RowView::new(value)?),
        };
        Ok(Some(Hit { code, key, value, body, fetched, is_displaced }))
    }
}

impl<'h> Hit<'h> {
    /// The stored row, unless only an index entry was read.
    #[inline]
    pub fn row(&self) -> Option<&RowView<'h>> {
        match &self.body {
            Body::Row(row) => Some(row),
            Body::Entry(_) | Body::RowKey => None,
        }
    }

    /// What the row or the index entry takes as it is stored, and its fetched values.
    #[inline]
    pub fn stored_bytes(&self) -> usize {
        self.key.len()
            + self.value.len()
            + self.fetched.iter().map(Datum::size_bytes).sum::<usize>()
    }

    /// A copy of the bytes of [`row`](Self::row).
    #[inline]
    pub fn stored(&self) -> Option<Value> {
        self.row().map(|_| Value::copy_from_slice(self.value))
    }

    /// The key of the row or of the index entry, whichever was read.
    #[inline]
    pub fn stored_key(&self) -> &'h [u8] {
        self.key
    }

    #[inline]
    pub fn row_key(&self) -> SqlResult<Key> {
        match self.body {
            Body::Row(_) | Body::RowKey => Ok(Key::from(self.key)),
            Body::Entry(keys) => Ok(keys.row_key(self.key, self.value)?),
        }
    }

    /// A column of its [`row`](Self::row). An external value stays one unless it was [prepared](Hits::prepare).
    #[inline]
    pub fn column(&self, row: &RowView<'_>, ordinal: usize) -> SqlResult<Datum> {
        match self.fetched.get(ordinal) {
            Some(value) if !value.is_null() => Ok(value.clone()),
            _ => self.code.column(row, ordinal),
        }
    }

    /// The values of `ordinals`, side by side. `scratch` is a row for [`decode`](Self::decode).
    #[inline]
    pub fn pick(&self, ordinals: &[usize], scratch: &mut [Datum]) -> SqlResult<Row> {
        if let Body::Row(view) = &self.body
            && self.fetched.is_empty()
            && ordinals.last() != Some(&self.code.width())
        {
            return self.code.columns(view, ordinals.iter().copied());
        }
        self.decode(ordinals, scratch)?;
        Ok(ordinals.iter().map(|ordinal| std::mem::take(&mut scratch[*ordinal])).collect())
    }

    /// Puts the columns `ordinals` into their places in `row`. The table's width, last, stands for the hidden row id.
    pub fn decode(&self, ordinals: &[usize], row: &mut [Datum]) -> SqlResult<()> {
        let ordinals = match ordinals {
            [] => return Ok(()),
            [columns @ .., last] if *last == self.code.width() => {
                let key = self.row_key()?;
                row[*last] = memcmp::decode(
                    &SqlType::Int8.into(),
                    false,
                    false,
                    &mut RowKeys::suffix(&key),
                )?;
                columns
            }
            columns => columns,
        };
        match &self.body {
            Body::Row(view) => {
                for ordinal in ordinals {
                    row[*ordinal] = self.column(view, *ordinal)?;
                }
            }
            Body::RowKey => self.code.row_keys.keys().decode_into(self.key, ordinals, row)?,
            Body::Entry(keys) if keys.included().next().is_none() => {
                self.decode_keys(keys, ordinals, row)?
            }
            Body::Entry(keys) => {
                let mut others = ordinals.to_vec();
                others.retain(|wanted| keys.included().all(|own| own != *wanted));
                self.decode_keys(keys, &others, row)?;
                keys.decode_included(self.value, ordinals, row)?;
            }
        }
        Ok(())
    }

    /// From the key of an index entry, and that of its row.
    #[inline]
    fn decode_keys(
        &self,
        keys: &IndexKeys,
        ordinals: &[usize],
        row: &mut [Datum],
    ) -> SqlResult<()> {
        keys.decode_into(self.key, ordinals, row)?;
        if !ordinals.iter().all(|wanted| keys.ordinals().any(|own| own == *wanted)) {
            self.code.row_keys.keys().decode_into(self.row_key()?.as_ref(), ordinals, row)?;
        }
        Ok(())
    }
}
