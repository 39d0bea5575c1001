//! Rows that a cursor has found and not yet decoded.

use crate::table_code::TableCode;
use catalog::keys::{IndexKeys, RowKeys};
use catalog::rows::RowView;
use core_domain::{Key, PackedRows, Value};
use datum::{Datum, SqlType, memcmp};
use sql_error::SqlResult;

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
}

pub struct Hit<'h> {
    code: &'h TableCode,
    key: &'h [u8],
    value: &'h [u8],
    body: Body<'h>,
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

    /// Those of the remaining hits that pass `test`.
    pub fn filtered(
        mut self,
        code: &TableCode,
        mut test: impl FnMut(&Hit<'_>) -> SqlResult<bool>,
    ) -> SqlResult<Self> {
        let mut kept =
            Self { covering: self.covering, has_only_keys: self.has_only_keys, ..Self::default() };
        while let Some(hit) = self.take(code)? {
            if test(&hit)? {
                kept.displaced.extend(hit.is_displaced.then_some(kept.rows.len()));
                kept.rows.push(hit.key, hit.value);
            }
        }
        Ok(kept)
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
        if self.left() == 0 {
            return Ok(None);
        }
        let (key, value) = self.rows.get(self.taken);
        let is_displaced = self.displaced.binary_search(&self.taken).is_ok();
        self.taken += 1;
        let body = match self.covering.filter(|_| !is_displaced) {
            Some(index) => Body::Entry(&code.indexes[index].keys),
            None if self.has_only_keys => Body::RowKey,
            None => Body::Row(RowView::new(value)?),
        };
        Ok(Some(Hit { code, key, value, body, is_displaced }))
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

    /// What the row or the index entry takes as it is stored.
    #[inline]
    pub fn stored_bytes(&self) -> usize {
        self.key.len() + self.value.len()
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
                    row[*ordinal] = self.code.column(view, *ordinal)?;
                }
            }
            Body::RowKey => self.code.row_keys.keys().decode_into(self.key, ordinals, row)?,
            Body::Entry(keys) => {
                keys.decode_into(self.key, ordinals, row)?;
                if !ordinals.iter().all(|wanted| keys.ordinals().any(|own| own == *wanted)) {
                    self.code.row_keys.keys().decode_into(
                        self.row_key()?.as_ref(),
                        ordinals,
                        row,
                    )?;
                }
            }
        }
        Ok(())
    }
}
