//! Rows and parameters: values in and out of the text and binary forms of the protocol.
//!
//! A DataRow is written into the outgoing buffer value by value, each behind a hole for its length.
//! Integers, booleans and texts, most of what most queries answer, are written without a detour;
//! other text forms go through one reused scratch string, binary forms are datum's.

use crate::outgoing::{MESSAGE_BYTES_MAX, Outgoing};
use datum::tid;
use datum::{ColumnType, Datum, SqlType, TypeContext};
use frontend::{Bind, Body, Formats};
use sql::{ColumnDesc, Field, Session, SqlError, StoredRow};

const SCRATCH_BYTES_MAX: usize = 1 << 20;
/// A value's length, and the longest integer.
const PLAIN_BYTES_MAX: usize = 4 + 20;

/// Whether `value` is written straight into the buffer. If that has room, nothing is allocated and no memory guard is needed.
#[inline]
fn is_plain(value: &Datum, ty: &SqlType, binary: bool) -> bool {
    match value {
        Datum::Null | Datum::Bool(_) | Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) => true,
        Datum::Text(_) => !binary && !matches!(ty, SqlType::Xml),
        _ => false,
    }
}

impl Outgoing {
    /// One DataRow. After an error the buffer is as it was before.
    pub fn data_row(
        &mut self,
        row: &[Datum],
        columns: &[ColumnDesc],
        formats: Formats<'_>,
        session: &Session,
    ) -> Result<(), SqlError> {
        if row.len() != columns.len() {
            return Err(SqlError::internal(format!(
                "a row of {} values for {} columns",
                row.len(),
                columns.len()
            )));
        }
        let mark = self.begin(b'D');
        self.u16(row.len() as u16);
        for (index, (value, column)) in row.iter().zip(columns).enumerate() {
            let binary = formats.is_binary(index);
            let length = match value {
                Datum::Bytea(bytes) if binary => bytes.len(),
                Datum::Bytea(bytes) => 2 * bytes.len(),
                other => other.as_str().map_or(0, str::len),
            };
            let ty = &column.ty.ty;
            let has_room = self.bytes.capacity() - self.bytes.len() >= length + PLAIN_BYTES_MAX;
            let written = if has_room && is_plain(value, ty, binary) {
                self.value(value, ty, binary, session)
            } else {
                // The buffer may double.
                let bytes = self.bytes.len() + length;
                // The text of each value may be far larger than the value.
                metering::bounded(bytes, || {
                    datum::reserve_output(&mut self.bytes, length);
                    self.value(value, ty, binary, session)
                })
            };
            if let Err(error) = written {
                self.bytes.truncate(mark - 1);
                return Err(error);
            }
            if self.bytes.len() - mark > MESSAGE_BYTES_MAX {
                break;
            }
        }
        self.end_row(mark, columns, formats)
    }

    /// FunctionCallResponse, which is a DataRow of one value without the count.
    pub fn function_result(
        &mut self,
        row: &[Datum],
        columns: &[ColumnDesc],
        format: Formats<'_>,
        session: &Session,
    ) -> Result<(), SqlError> {
        let start = self.bytes.len();
        self.data_row(row, columns, format, session)?;
        self.bytes[start] = b'V';
        self.bytes.drain(start + 5..start + 7);
        self.end(start + 1)
    }

    /// One DataRow, of a row that is as it was stored.
    pub fn stored_row(
        &mut self,
        row: &StoredRow,
        columns: &[ColumnDesc],
        formats: Formats<'_>,
        session: &Session,
    ) -> Result<(), SqlError> {
        let mark = self.begin(b'D');
        self.u16(columns.len() as u16);
        let (mut index, mut failure) = (0, None);
        let written = row.fields(|field| {
            match field {
                // In both formats.
                Field::Text(text) => {
                    self.u32(text.len() as u32);
                    self.bytes.extend_from_slice(text);
                }
                Field::Value(value) => {
                    let (ty, is_binary) = (&columns[index].ty.ty, formats.is_binary(index));
                    if failure.is_none() {
                        failure =
                            metering::bounded(0, || self.value(&value, ty, is_binary, session))
                                .err();
                    }
                }
            }
            index += 1;
        });
        if let Some(error) = written.err().or(failure) {
            self.bytes.truncate(mark - 1);
            return Err(error);
        }
        self.end_row(mark, columns, formats)
    }

    #[inline]
    fn end_row(
        &mut self,
        mark: usize,
        columns: &[ColumnDesc],
        formats: Formats<'_>,
    ) -> Result<(), SqlError> {
        if self.encoding.needs_conversion()
            && let Err(error) = self.convert_row(mark, columns, formats)
        {
            self.bytes.truncate(mark - 1);
            return Err(error);
        }
        self.end(mark)
    }

    /// Rewrites the values of the DataRow begun at `mark` in the client's encoding.
    #[cold]
    fn convert_row(
        &mut self,
        mark: usize,
        columns: &[ColumnDesc],
        formats: Formats<'_>,
    ) -> Result<(), SqlError> {
        // After the message's length and the number of values.
        let values = self.bytes.split_off(mark + 6);
        let mut values = Body { rest: &values };
        for (index, column) in columns.iter().enumerate() {
            let Ok(Some(value)) = values.value() else {
                self.u32(u32::MAX);
                continue;
            };
            let value = match formats.is_binary(index) {
                true => self.encoding.encode_binary(&column.ty.ty, value)?,
                false => self.encoding.encode(value)?,
            };
            self.u32(value.len() as u32);
            self.bytes.extend_from_slice(&value);
        }
        Ok(())
    }

    fn value(
        &mut self,
        value: &Datum,
        ty: &SqlType,
        binary: bool,
        session: &Session,
    ) -> Result<(), SqlError> {
        if value.is_null() {
            self.u32(u32::MAX);
            return Ok(());
        }
        self.u32(0);
        let mark = self.bytes.len();
        if binary {
            let short = tid::short::with_handles(value, ty, session.type_context().tids.as_deref());
            datum::binary::encode(short.as_ref().unwrap_or(value), ty, &mut self.bytes);
        } else {
            self.text_value(value, ty, session)?;
        }
        let length = (self.bytes.len() - mark) as u32;
        self.bytes[mark - 4..mark].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }

    fn text_value(
        &mut self,
        value: &Datum,
        ty: &SqlType,
        session: &Session,
    ) -> Result<(), SqlError> {
        match value {
            Datum::Text(text) if !matches!(ty, SqlType::Xml) => {
                self.bytes.extend_from_slice(text.as_bytes())
            }
            Datum::Json(text) => self.bytes.extend_from_slice(text.as_bytes()),
            Datum::Bytea(bytes) if datum::text::is_hex(ty, session.type_context()) => {
                self.bytes.extend_from_slice(b"\\x");
                datum::hex::append_hex(bytes, &mut self.bytes);
            }
            Datum::Int4(value) => self.integer(i64::from(*value)),
            Datum::Int8(value) => self.integer(*value),
            Datum::Int2(value) => self.integer(i64::from(*value)),
            Datum::Bool(value) => self.bytes.push(if *value { b't' } else { b'f' }),
            other => {
                // After an error or a long text, the scratch string is freed.
                let mut text = std::mem::take(&mut self.scratch);
                text.clear();
                let types = session.type_context();
                datum::text::try_format::<SqlError>(
                    &datum::reg::with_names(other, ty, &|ty, oid| session.reg_name(ty, oid)),
                    ty,
                    types,
                    &mut text,
                    &mut |_| Ok(()),
                )?;
                metering::reserve(text.len());
                self.bytes.extend_from_slice(text.as_bytes());
                if text.capacity() <= SCRATCH_BYTES_MAX {
                    self.scratch = text;
                }
            }
        }
        Ok(())
    }

    fn integer(&mut self, value: i64) {
        self.bytes.extend_from_slice(datum::text::decimal(value, &mut [0; 20]));
    }
}

/// The parameters of a Bind as values of the statement's types.
pub fn parameters(
    bind: &Bind<'_>,
    types: &[SqlType],
    session: &Session,
) -> Result<Vec<Datum>, SqlError> {
    let (count, formats) = (bind.parameter_count(), bind.parameter_formats.count());
    if formats > 1 && formats != count {
        return Err(SqlError::new(
            "08P01",
            format!("bind message has {formats} parameter formats but {count} parameters"),
        ));
    }
    if count != types.len() {
        return Err(SqlError::new(
            "08P01",
            format!(
                "bind message supplies {count} parameters, but prepared statement \"{}\" requires {}",
                bind.statement,
                types.len()
            ),
        ));
    }
    let (context, encoding) = (session.input_context(types), session.client_encoding());
    let mut values = Vec::with_capacity(count);
    for (index, (bytes, ty)) in bind.parameters().zip(types).enumerate() {
        if let Some(long) = bytes.filter(|bytes| bytes.len() > SCRATCH_BYTES_MAX) {
            metering::bounded(long.len(), || Ok::<_, SqlError>(()))?;
        }
        values.push(match bytes {
            None => Datum::Null,
            Some(bytes) if bind.parameter_formats.is_binary(index) => {
                let bytes = encoding.decode_binary(ty, bytes)?;
                let value = datum::binary::decode(&ColumnType::new(ty.clone(), -1), &bytes)
                    .map_err(|error| incorrect_binary(error, index))?;
                tid::short::with_rows(value, ty, context.tids.as_deref())
            }
            Some(bytes) => {
                let bytes = encoding.decode(bytes)?;
                let text = std::str::from_utf8(&bytes)
                    .map_err(|error| not_utf8(&bytes[error.valid_up_to()..]))?;
                text_parameter(ty, text, &context, session)?
            }
        });
    }
    Ok(values)
}

fn text_parameter(
    ty: &SqlType,
    text: &str,
    context: &TypeContext,
    session: &Session,
) -> Result<Datum, SqlError> {
    match ty {
        SqlType::Text | SqlType::Varchar | SqlType::Unknown => {
            // Zero bytes cannot be stored: the client could never be told where the value ends.
            if text.contains('\0') { Err(not_utf8(&[0])) } else { Ok(Datum::text(text)) }
        }
        ty if ty.contains_reg() => session.reg_value(ty, text),
        ty => datum::text::parse(&ColumnType::new(ty.clone(), -1), text, context),
    }
}

/// PostgreSQL names the parameter whose bytes did not add up.
fn incorrect_binary(error: SqlError, index: usize) -> SqlError {
    if error.sqlstate == "22P03" {
        SqlError::new(
            "22P03",
            format!("incorrect binary data format in bind parameter {}", index + 1),
        )
        .with_detail(error.message.clone())
    } else {
        error
    }
}

pub fn not_utf8(wrong: &[u8]) -> SqlError {
    let shown: Vec<String> = wrong.iter().take(4).map(|byte| format!("0x{byte:02x}")).collect();
    SqlError::new(
        "22021",
        format!("invalid byte sequence for encoding \"UTF8\": {}", shown.join(" ")),
    )
}
