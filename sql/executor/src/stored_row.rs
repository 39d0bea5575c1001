//! Rows on their way to a client as they lie in the store.
//!
//! `select * from t where id >= $1 limit 50` only picks columns. Half of its time went into values that
//! were made of the stored bytes, and unmade again a moment later:
//!
//! ```text
//! Value ─▶ fields ─▶ Text: its bytes are what the protocol sends
//!                └─▶ anything else: a Datum, as usual
//! ```
//!
//! Whoever wants rows of values gets them: [`StoredRow::decode`].

use crate::table_code::TableCode;
use core_domain::Value;
use datum::{Datum, SqlType};
use sql_base::Row;
use sql_error::SqlResult;
use std::sync::Arc;

/// The columns that a statement picks of a table's rows, by ordinal.
pub struct Picked {
    pub code: Arc<TableCode>,
    pub ordinals: Vec<usize>,
}

/// One row, which is in memory.
pub struct StoredRow {
    pub value: Value,
    pub picked: Arc<Picked>,
}

pub enum Field<'a> {
    /// Of a text, in UTF-8.
    Text(&'a [u8]),
    Value(Datum),
}

impl StoredRow {
    /// Gives `take` each field, in the order of the statement's columns.
    ///
    /// # Errors
    /// XX001: the stored bytes are damaged.
    pub fn fields(&self, mut take: impl FnMut(Field<'_>)) -> SqlResult<()> {
        let code = &self.picked.code;
        let view = code.view(&self.value)?;
        for ordinal in &self.picked.ordinals {
            let is_text = matches!(
                code.table.columns[*ordinal].ty.ty,
                SqlType::Text | SqlType::Varchar | SqlType::Bpchar
            );
            match code.stored(&view, *ordinal)? {
                Some(payload) if is_text => take(Field::Text(payload)),
                _ => take(Field::Value(code.column(&view, *ordinal)?)),
            }
        }
        Ok(())
    }

    /// # Errors
    /// XX001: the stored bytes are damaged.
    #[inline]
    pub fn decode(&self) -> SqlResult<Row> {
        let code = &self.picked.code;
        let view = code.view(&self.value)?;
        self.picked.ordinals.iter().map(|ordinal| code.column(&view, *ordinal)).collect()
    }
}
