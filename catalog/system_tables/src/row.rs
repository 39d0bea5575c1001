//! Builds a system relation's row by column names, so that definitions may grow columns.

use crate::VirtualContext;
use catalog::{BoundSql, Catalog, VirtualTable};
use datum::{ArrayDim, ArrayValue, Datum, Lsn, Numeric, PgVersion, SqlType};
use std::sync::Arc;

pub(crate) struct Row<'a> {
    table: &'a VirtualTable,
    values: Vec<Datum>,
    /// Where the last name was found: names usually come in order.
    next: usize,
}

/// Stands for a statement of another role.
pub const HIDDEN_TEXT: &str = "<insufficient privilege>";

pub(crate) type Rows = fn(&VirtualTable, &Catalog, &VirtualContext) -> Vec<Vec<Datum>>;

impl<'a> Row<'a> {
    /// All NULL.
    pub(crate) fn new(table: &'a VirtualTable) -> Self {
        Self { table, values: vec![Datum::Null; table.columns.len()], next: 0 }
    }

    pub(crate) fn put(mut self, name: &str, value: impl IntoValue) -> Self {
        let at = match self.table.columns.get(self.next) {
            Some(column) if column.name == name => self.next,
            _ => self.table.column_index(name).expect("rows name columns of their own relation"),
        };
        self.values[at] = value.into_value();
        self.next = at + 1;
        self
    }

    /// For a column that only some of the relations with these rows have.
    pub(crate) fn put_if_present(self, name: &str, value: impl IntoValue) -> Self {
        if self.table.column_index(name).is_some() { self.put(name, value) } else { self }
    }

    /// For a column that PostgreSQL 18 lacks.
    pub(crate) fn put_at_15(self, name: &str, value: impl IntoValue) -> Self {
        if self.table.version == PgVersion::V15 { self.put(name, value) } else { self }
    }

    /// For a column that PostgreSQL 15 lacks.
    pub(crate) fn put_at_18(self, name: &str, value: impl IntoValue) -> Self {
        if self.table.version == PgVersion::V18 { self.put(name, value) } else { self }
    }

    /// For a column that is an integer in PostgreSQL 15 and a smallint in 18.
    pub(crate) fn put_count(self, name: &str, count: i32) -> Self {
        self.put_at_15(name, count).put_at_18(name, i16::try_from(count).unwrap_or(i16::MAX))
    }

    /// Several columns that have one value.
    pub(crate) fn all(self, names: &[&str], value: impl IntoValue) -> Self {
        let value = value.into_value();
        names.iter().fold(self, |row, name| row.put(name, value.clone()))
    }

    /// Sets the counters and times that are still NULL to zero.
    pub(crate) fn zeros(mut self) -> Self {
        for (value, column) in self.values.iter_mut().zip(&self.table.columns) {
            match column.ty {
                _ if !value.is_null() => {}
                SqlType::Int8 => *value = Datum::Int8(0),
                SqlType::Float8 => *value = Datum::Float8(0.0),
                SqlType::Numeric => *value = Numeric::from(0).into(),
                _ => {}
            }
        }
        self
    }

    pub(crate) fn done(self) -> Vec<Datum> {
        self.values
    }
}

/// What a column can be given.
pub(crate) trait IntoValue {
    fn into_value(self) -> Datum;
}

macro_rules! into_value {
    ($($ty:ty => $make:expr),* $(,)?) => {
        $(impl IntoValue for $ty {
            fn into_value(self) -> Datum {
                ($make)(self)
            }
        })*
    };
}

into_value! {
    Datum => |v| v,
    bool => Datum::Bool,
    i16 => Datum::Int2,
    i32 => Datum::Int4,
    i64 => Datum::Int8,
    u64 => |v: u64| Datum::Int8(v.cast_signed()),
    f32 => Datum::Float4,
    f64 => Datum::Float8,
    u32 => Datum::Oid,
    Lsn => Datum::Lsn,
    &str => |v: &str| Datum::Text(Arc::from(v)),
    &String => |v: &String| Datum::Text(Arc::from(v.as_str())),
    &BoundSql => |v: &BoundSql| Datum::Text(Arc::from(v.as_str())),
    String => |v: String| Datum::Text(Arc::from(v)),
    // "char"
    u8 => Datum::Char,
}

impl<T: IntoValue> IntoValue for Option<T> {
    fn into_value(self) -> Datum {
        self.map_or(Datum::Null, IntoValue::into_value)
    }
}

/// A timestamptz, from microseconds since 1970.
pub(crate) fn time(micros: Option<i64>) -> Datum {
    micros.map_or(Datum::Null, Datum::Timestamptz)
}

/// An int2vector or oidvector: like an array, but counted from zero.
pub(crate) fn vector(element: SqlType, items: Vec<Datum>) -> Datum {
    let dims = vec![ArrayDim { length: items.len() as i32, lower: 0 }];
    let dims = if items.is_empty() { Vec::new() } else { dims };
    Datum::Array(Arc::new(ArrayValue { element, dims, items }))
}

pub(crate) fn yes_no(yes: bool) -> &'static str {
    if yes { "YES" } else { "NO" }
}

pub(crate) fn database(catalog: &Catalog, context: &VirtualContext) -> String {
    catalog.database(context.database).map_or(String::new(), |d| d.name.clone())
}
