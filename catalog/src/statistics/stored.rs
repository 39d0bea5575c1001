//! Statistics in the keyspace. They lie outside `/system/catalog`, so writing them is no schema change.
//!
//! ```text
//! /system/statistics/stamp/<table id>    the record's `sampled_at`
//! /system/statistics/table/<table id>    Record
//! ```
//!
//! The table id is twenty decimal digits. Both values are `core_domain::record`s, and are written
//! together. A node scans the small stamps to find the records that it has to read. Column values
//! are `datum::codec` payloads of the type that is stored beside them.
//!
//! A node of format 7 ignores the groups of a record, and its own analysis replaces the record without them.

use super::{Analysis, ColumnStatistics, GroupStatistics, TableStatistics};
use crate::descriptor::table::column_type_serde;
use crate::{ColumnId, Result};
use bytes::Bytes;
use core_domain::{Key, Span, TableId, Timestamp, Value, record};
use datum::{ColumnType, Datum, SqlType, codec};
use serde::{Deserialize, Serialize};
use sql_error::SqlError;
use std::sync::Arc;

const STAMPS: &str = "statistics/stamp/";

/// The stamps and the records.
pub fn all() -> Span {
    Span::prefix(Key::system("statistics/"))
}

pub fn stamps() -> Span {
    Span::prefix(Key::system(STAMPS))
}

pub fn stamp_key(table: TableId) -> Key {
    Key::system(&format!("{STAMPS}{:020}", table.to_u64()))
}

pub fn record_key(table: TableId) -> Key {
    Key::system(&format!("statistics/table/{:020}", table.to_u64()))
}

/// Reads a pair from a scan of [`stamps`].
///
/// # Errors
/// XX001 for a key or a value that [`encode`] did not write.
pub fn decode_stamp(key: &Key, value: &[u8]) -> Result<(TableId, Timestamp)> {
    let digits = key.as_slice().get(1 + STAMPS.len()..).and_then(|d| std::str::from_utf8(d).ok());
    let Some(table) = digits.and_then(|digits| digits.parse().ok()) else {
        return Err(SqlError::corrupt_catalog(format_args!("unexpected key {key}")));
    };
    Ok((TableId::from_u64(table), record::decode(key, value).map_err(SqlError::corrupt_catalog)?))
}

/// The stamp and the record.
pub fn encode(analysis: &Analysis) -> [(Key, Value); 2] {
    let columns = analysis.statistics.columns.iter().zip(&analysis.types);
    let columns = columns.map(|(column, ty)| Column {
        id: column.column,
        ty: if is_defined(ty) {
            SqlType::Unknown.into()
        } else {
            ColumnType::new(ty.ty.clone(), ty.typmod)
        },
        defined: is_defined(ty).then(|| inline(&ty.ty)),
        null_fraction: column.null_fraction,
        distinct: column.distinct,
        bytes: column.bytes,
        common: column.common.iter().map(|(value, share)| (payload(value), *share)).collect(),
        histogram: column.histogram.iter().map(payload).collect(),
    });
    let stored = Record {
        sampled_at: analysis.sampled_at,
        is_automatic: analysis.is_automatic,
        is_complete: analysis.is_complete,
        last_manual: analysis.last_manual,
        last_automatic: analysis.last_automatic,
        rows: analysis.statistics.rows,
        columns: columns.collect(),
        groups: analysis.statistics.groups.iter().map(Group::of).collect(),
    };
    [
        (stamp_key(analysis.table), record::encode(&analysis.sampled_at).into()),
        (record_key(analysis.table), record::encode(&stored).into()),
    ]
}

/// Reads the value of [`record_key`].
///
/// # Errors
/// XX001 for bytes that [`encode`] did not write.
pub fn decode(table: TableId, value: &[u8]) -> Result<Analysis> {
    let stored: Record =
        record::decode(record_key(table), value).map_err(SqlError::corrupt_catalog)?;
    let columns = stored.columns.iter().map(Column::statistics).collect::<Result<_>>()?;
    let groups = stored.groups.iter().map(|group| group.statistics(&stored.columns));
    let groups = groups.collect::<Result<_>>()?;
    Ok(Analysis {
        table,
        sampled_at: stored.sampled_at,
        is_automatic: stored.is_automatic,
        is_complete: stored.is_complete,
        last_manual: stored.last_manual,
        last_automatic: stored.last_automatic,
        types: stored.columns.iter().map(Column::ty).collect::<Result<_>>()?,
        statistics: Arc::new(TableStatistics { rows: stored.rows, columns, groups }),
    })
}

#[derive(Serialize, Deserialize)]
struct Record {
    sampled_at: Timestamp,
    is_automatic: bool,
    is_complete: bool,
    last_manual: Option<Timestamp>,
    last_automatic: Option<Timestamp>,
    rows: f64,
    columns: Vec<Column>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    groups: Vec<Group>,
}

#[derive(Serialize, Deserialize)]
struct Column {
    id: ColumnId,
    #[serde(with = "column_type_serde")]
    ty: ColumnType,
    /// Takes the place of `ty` for enums and composite types: `codec::write_type`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    defined: Option<Bytes>,
    null_fraction: f64,
    distinct: f64,
    bytes: f64,
    common: Vec<(Bytes, f64)>,
    histogram: Vec<Bytes>,
}

/// Its values have the types of the record's columns.
#[derive(Serialize, Deserialize)]
struct Group {
    columns: Vec<ColumnId>,
    null_fraction: f64,
    distinct: f64,
    common: Vec<(Vec<Bytes>, f64)>,
}

impl Column {
    fn ty(&self) -> Result<ColumnType> {
        let Some(bytes) = &self.defined else { return Ok(self.ty.clone()) };
        let ty = codec::read_type(&mut &bytes[..])
            .ok_or_else(|| SqlError::corrupt_catalog("statistics: a type"))?;
        Ok(ty.into())
    }

    fn statistics(&self) -> Result<ColumnStatistics> {
        let ty = self.ty()?;
        let read = |bytes: &Bytes| read_payload(&ty, bytes);
        let common = self.common.iter().map(|(value, share)| Ok((read(value)?, *share)));
        Ok(ColumnStatistics {
            column: self.id,
            null_fraction: self.null_fraction,
            distinct: self.distinct,
            bytes: self.bytes,
            common: common.collect::<Result<_>>()?,
            histogram: self.histogram.iter().map(read).collect::<Result<_>>()?,
        })
    }
}

impl Group {
    fn of(group: &GroupStatistics) -> Self {
        let payloads = |values: &[Datum]| -> Vec<Bytes> { values.iter().map(payload).collect() };
        Self {
            columns: group.columns.clone(),
            null_fraction: group.null_fraction,
            distinct: group.distinct,
            common: group.common.iter().map(|(values, share)| (payloads(values), *share)).collect(),
        }
    }

    fn statistics(&self, columns: &[Column]) -> Result<GroupStatistics> {
        let type_of = |id: &ColumnId| match columns.iter().find(|column| column.id == *id) {
            Some(column) => column.ty(),
            None => Err(SqlError::corrupt_catalog("statistics: a column of a group")),
        };
        let types: Vec<ColumnType> = self.columns.iter().map(type_of).collect::<Result<_>>()?;
        let mut common = Vec::new();
        for (payloads, share) in &self.common {
            let values = types.iter().zip(payloads).map(|(ty, bytes)| read_payload(ty, bytes));
            common.push((values.collect::<Result<Vec<_>>>()?, *share));
        }
        Ok(GroupStatistics {
            columns: self.columns.clone(),
            null_fraction: self.null_fraction,
            distinct: self.distinct,
            common,
        })
    }
}

fn read_payload(ty: &ColumnType, bytes: &[u8]) -> Result<Datum> {
    codec::read_datum(&ty.ty, bytes)
        .map_err(|error| SqlError::corrupt_catalog(format_args!("statistics: {error}")))
}

fn payload(value: &Datum) -> Bytes {
    let mut bytes = Vec::new();
    codec::write_datum(value, &mut bytes);
    bytes.into()
}

fn is_defined(ty: &ColumnType) -> bool {
    ColumnType::plain(ty.ty.clone()).defined_oid().is_some()
}

fn inline(ty: &SqlType) -> Bytes {
    let mut bytes = Vec::new();
    codec::write_type(ty, &mut bytes);
    bytes.into()
}
