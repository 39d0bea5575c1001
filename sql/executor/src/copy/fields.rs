//! Converts the fields of a line when COPY FROM has the option DEFAULT or ON_ERROR ignore.
//!
//! As in PostgreSQL, ON_ERROR skips a row only if a field is not a value of its column's type, which includes the
//! constraints of domains. A malformed line, a wrong encoding and a violated table constraint still end the COPY.

use super::CopyInState;
use copy_format::{CopyOptions, LogVerbosity, OnError, excerpt};
use datum::Datum;
use plan::CopyField;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};

/// The rows that ON_ERROR has skipped, and the options that concern them.
pub(super) struct Skipped {
    rows: u64,
    on_error: OnError,
    limit: Option<u64>,
    verbosity: LogVerbosity,
}

impl Skipped {
    pub(super) fn new(options: &CopyOptions) -> Self {
        Self {
            rows: 0,
            on_error: options.on_error,
            limit: options.reject_limit,
            verbosity: options.log_verbosity,
        }
    }
}

impl CopyInState {
    /// The fields of the current line as values. `None`: the row is skipped.
    pub(super) fn values_or_skip(&mut self, fields: &[CopyField]) -> SqlResult<Option<Row>> {
        if let Some(i) = self.records.defaults().iter().find(|i| fields[**i].default.is_none()) {
            let detail = format!("Column \"{}\" has no default value.", self.records.name(*i));
            let error = SqlError::new(
                sqlstate::BAD_COPY_FILE_FORMAT,
                "unexpected default marker in COPY data",
            );
            return Err(self.in_line(error.with_detail(detail)));
        }
        let mut row = Vec::with_capacity(fields.len());
        for (i, field) in fields.iter().enumerate() {
            self.records.expect_field(i).map_err(|error| self.in_line(error))?;
            let value = self.value(i, field).map_err(|error| self.in_field(i, error))?;
            let Some(value) = value else {
                self.skip(i)?;
                return Ok(None);
            };
            row.push(value);
        }
        Ok(Some(row))
    }

    pub(super) fn report_skipped(&self) {
        let rows = match self.skipped.rows {
            _ if self.skipped.verbosity == LogVerbosity::Silent => return,
            0 => return,
            1 => "1 row was".to_owned(),
            rows => format!("{rows} rows were"),
        };
        let message = format!("{rows} skipped due to data type incompatibility");
        self.ctx.host.notice(SqlError::notice(message));
    }

    /// `None`: field `i` is not a value of its type, and ON_ERROR ignores that.
    fn value(&self, i: usize, field: &CopyField) -> SqlResult<Option<Datum>> {
        if let Some(default) = &field.default
            && self.records.defaults().binary_search(&i).is_ok()
        {
            return Ok(Some(default.eval(&[], &self.ctx.eval())?));
        }
        let text = self.records.field(i).map(datum::binary::text_of).transpose()?;
        let parsed = text.map(|text| match &self.types[i] {
            ty if ty.ty.contains_reg() => self.look_up(ty, text.as_bytes()),
            ty => datum::text::parse(ty, text, &self.ctx.types)
                .map_err(|error| if i == 0 { self.records.explain(error) } else { error }),
        });
        let value = match parsed {
            None => Datum::Null,
            Some(Ok(value)) => value,
            Some(Err(error))
                if self.skipped.on_error == OnError::Ignore && is_bad_input(&error.sqlstate) =>
            {
                return Ok(None);
            }
            Some(Err(error)) => return Err(error),
        };
        let Some(check) = &field.domain_check else { return Ok(Some(value)) };
        let checked = check.eval(std::slice::from_ref(&value), &self.ctx.eval());
        match checked {
            Ok(_) => Ok(Some(value)),
            Err(error) if violates_domain(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Counts the current row as skipped because of field `i`.
    fn skip(&mut self, i: usize) -> SqlResult<()> {
        self.skipped.rows += 1;
        if self.skipped.verbosity == LogVerbosity::Verbose {
            self.ctx.host.notice(SqlError::notice(format!(
                "skipping row due to data type incompatibility at line {} for column \"{}\": {}",
                self.records.line(),
                self.records.name(i),
                self.shown(i)
            )));
        }
        match self.skipped.limit {
            Some(limit) if self.skipped.rows > limit => {
                let message = format!(
                    "skipped more than REJECT_LIMIT ({limit}) rows due to data type incompatibility"
                );
                Err(self.in_field(i, SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message)))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn in_field(&self, i: usize, error: SqlError) -> SqlError {
        let (line, column) = (self.context(), self.records.name(i));
        error.add_context(format!("{line}, column {column}: {}", self.shown(i)))
    }

    fn shown(&self, i: usize) -> String {
        match self.records.field(i) {
            Some(bytes) => format!("\"{}\"", excerpt(bytes)),
            None => "null input".to_owned(),
        }
    }
}

/// Whether an input function has refused the text itself: bad data, bad syntax, or the name of a missing object.
fn is_bad_input(sqlstate: &str) -> bool {
    sqlstate != sqlstate::INSUFFICIENT_PRIVILEGE
        && ["22", "3F", "42"].iter().any(|class| sqlstate.starts_with(class))
}

/// An error with a context comes from within a function that the constraint calls.
fn violates_domain(error: &SqlError) -> bool {
    matches!(error.sqlstate.as_str(), sqlstate::NOT_NULL_VIOLATION | sqlstate::CHECK_VIOLATION)
        && error.context.is_none()
}
