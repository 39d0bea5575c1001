//! The options of a COPY statement that decide its format. The binder has checked them.

use datum::Encoding;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyFormat {
    #[default]
    Text,
    Csv,
    Binary,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyOptions {
    pub format: CopyFormat,
    pub delimiter: u8,
    pub null: String,
    /// The field that stands for its column's default.
    pub default: Option<String>,
    pub header: CopyHeader,
    pub quote: u8,
    pub escape: u8,
    /// `None`: not asked; `Some` empty vector: `FORCE_QUOTE *`. Positions in the column list.
    pub force_quote: Option<Vec<usize>>,
    pub force_not_null: Vec<usize>,
    pub force_null: Vec<usize>,
    pub freeze: bool,
    /// `None`: the client's, which the executor fills in; until then UTF8.
    pub encoding: Option<Encoding>,
    pub on_error: OnError,
    /// COPY fails when it has skipped more rows than this.
    pub reject_limit: Option<u64>,
    pub log_verbosity: LogVerbosity,
}

/// What COPY FROM does when a field is not a value of its column's type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnError {
    #[default]
    Stop,
    /// Skips the row.
    Ignore,
}

/// The notices about skipped rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogVerbosity {
    Silent,
    /// One at the end, with their number.
    #[default]
    Default,
    /// Also one for each row.
    Verbose,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyHeader {
    #[default]
    None,
    Present,
    /// Names are compared with the columns'.
    Match,
}

impl CopyOptions {
    /// The defaults of a format.
    pub fn of(format: CopyFormat) -> Self {
        let csv = format == CopyFormat::Csv;
        Self {
            format,
            delimiter: if csv { b',' } else { b'\t' },
            null: if csv { String::new() } else { "\\N".to_string() },
            default: None,
            header: CopyHeader::None,
            quote: b'"',
            escape: b'"',
            force_quote: None,
            force_not_null: Vec::new(),
            force_null: Vec::new(),
            freeze: false,
            encoding: None,
            on_error: OnError::Stop,
            reject_limit: None,
            log_verbosity: LogVerbosity::Default,
        }
    }
}
