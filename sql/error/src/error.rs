//! What a session answers when it cannot do what was asked, in the fields of PostgreSQL's
//! ErrorResponse and NoticeResponse.

use admission::wait_limit::Interrupt;
use core_domain::{Key, KvError, RangeId, TableId, TxnId};
use std::fmt;

pub type SqlResult<T, E = SqlError> = Result<T, E>;

/// PostgreSQL's words for a SERIALIZABLE transaction that has read what another changed.
pub const READ_WRITE_DEPENDENCIES: &str =
    "could not serialize access due to read/write dependencies among transactions";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Severity {
    #[default]
    Error,
    Fatal,
    Panic,
    Warning,
    Notice,
    Debug,
    Info,
    Log,
}

impl Severity {
    pub fn as_str(self) -> &'static str {
        match self {
            Severity::Error => "ERROR",
            Severity::Fatal => "FATAL",
            Severity::Panic => "PANIC",
            Severity::Warning => "WARNING",
            Severity::Notice => "NOTICE",
            Severity::Debug => "DEBUG",
            Severity::Info => "INFO",
            Severity::Log => "LOG",
        }
    }
}

/// An error as PostgreSQL reports it. Boxed inside, so that a `Result` stays small.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlError(Box<Fields>);

/// A message that does not end the statement; the same fields as an error.
pub type Notice = SqlError;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    pub severity: Severity,
    /// Five characters.
    pub sqlstate: String,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
    /// Character in the statement's text, from one.
    pub position: Option<u32>,
    /// The CONTEXT line ("COPY t, line 3").
    pub context: Option<String>,
    /// A statement of a routine, and the character in it that the error points at.
    pub internal_query: Option<(String, u32)>,
    pub schema: Option<String>,
    pub table: Option<String>,
    pub column: Option<String>,
    pub data_type: Option<String>,
    pub constraint: Option<String>,
    /// The function of PostgreSQL's source that drivers know this error by.
    pub routine: Option<&'static str>,
    /// Whether the same statement, executed again from its start, may succeed.
    pub retryable: bool,
    /// What an error from below is about, until the session has put it into words.
    pub about: Option<About>,
    /// The table and the columns whose stored values `detail` shows.
    pub shown_columns: Option<(u32, Vec<u16>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum About {
    /// 40001, 40P01
    Race(LostRace),
    /// 58030: it does not answer.
    Range(RangeId),
    /// 53400: too many of its changes are provisional.
    Table(TableId),
    /// XX001: stored data.
    Damage,
}

/// A key that the transaction cannot have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostRace {
    pub key: Key,
    pub how: Loss,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    ChangedBy(TxnId),
    Deadlock {
        waiter: TxnId,
        holder: TxnId,
    },
    /// With the leader that kept it.
    OfItsLock,
}

impl std::ops::Deref for SqlError {
    type Target = Fields;

    fn deref(&self) -> &Fields {
        &self.0
    }
}

impl std::ops::DerefMut for SqlError {
    fn deref_mut(&mut self) -> &mut Fields {
        &mut self.0
    }
}

impl SqlError {
    pub fn new(sqlstate: impl Into<String>, message: impl Into<String>) -> Self {
        Self(Box::new(Fields {
            sqlstate: sqlstate.into(),
            message: message.into(),
            ..Fields::default()
        }))
    }

    pub fn fatal(sqlstate: impl Into<String>, message: impl Into<String>) -> Self {
        let mut error = Self::new(sqlstate, message);
        error.severity = Severity::Fatal;
        error
    }

    pub fn notice(message: impl Into<String>) -> Notice {
        let mut notice = Self::new("00000", message);
        notice.severity = Severity::Notice;
        notice
    }

    pub fn warning(sqlstate: impl Into<String>, message: impl Into<String>) -> Notice {
        let mut notice = Self::new(sqlstate, message);
        notice.severity = Severity::Warning;
        notice
    }

    /// 0A000: the feature does not exist here yet.
    pub fn unsupported(feature: impl fmt::Display) -> Self {
        Self::new("0A000", format!("{feature} is not supported yet"))
    }

    /// 55P03: a wait has reached `lock_timeout`.
    pub fn lock_timeout() -> Self {
        Self::new("55P03", "canceling statement due to lock timeout")
    }

    /// Whether a request that was not to wait has met a locked row. It does wait at a fence, and may time out there.
    pub fn is_row_locked(&self) -> bool {
        self.sqlstate == "55P03" && self.message != Self::lock_timeout().message
    }

    /// Whether a RAISE statement has chosen its SQLSTATE, which then says nothing about the server.
    pub fn is_raised(&self) -> bool {
        self.routine == Some("exec_stmt_raise")
    }

    /// XX000: a broken promise in our own code.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new("XX000", message)
    }

    /// Whether a fault of the cluster has cost the transaction a row or table lock, and no other transaction is the cause.
    pub fn is_lost_lock(&self) -> bool {
        self.sqlstate == crate::sqlstate::SERIALIZATION_FAILURE
            && self.message.ends_with(" lock was lost")
    }

    pub fn with_detail(mut self, detail: impl Into<String>) -> Self {
        self.detail = Some(detail.into());
        self
    }

    /// Marks `detail` as showing the values of these columns: a table's OID, and the ids of its columns.
    pub fn showing(mut self, columns: (u32, Vec<u16>)) -> Self {
        self.shown_columns = Some(columns);
        self
    }

    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Sets the position unless a more exact one is there.
    pub fn at(mut self, position: impl Into<Option<u32>>) -> Self {
        if self.position.is_none() {
            self.position = position.into();
        }
        self
    }

    pub fn with_position(mut self, position: Option<u32>) -> Self {
        self.position = position;
        self
    }

    pub fn with_context(mut self, context: impl Into<String>) -> Self {
        self.context = Some(context.into());
        self
    }

    /// Appends a line to CONTEXT, which lists the innermost call first.
    pub fn add_context(mut self, line: impl Into<String>) -> Self {
        match &mut self.context {
            Some(context) => context.extend(["\n", &line.into()]),
            None => self.context = Some(line.into()),
        }
        self
    }

    /// Its position is in `sql`, which is not the client's statement.
    pub fn within(mut self, sql: &str) -> Self {
        if let Some(position) = self.position.take() {
            self.internal_query = Some((sql.to_owned(), position));
        }
        self
    }

    pub fn with_table(mut self, schema: &str, table: &str) -> Self {
        self.schema = Some(schema.to_owned());
        self.table = Some(table.to_owned());
        self
    }

    pub fn with_column(mut self, column: &str) -> Self {
        self.column = Some(column.to_owned());
        self
    }

    pub fn with_constraint(mut self, constraint: &str) -> Self {
        self.constraint = Some(constraint.to_owned());
        self
    }
}

impl fmt::Display for SqlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for SqlError {}

impl From<Interrupt> for SqlError {
    fn from(interrupt: Interrupt) -> Self {
        match interrupt {
            Interrupt::Cancelled => Self::new("57014", "canceling statement due to user request"),
            Interrupt::Terminated => {
                Self::fatal("57P01", "terminating connection due to administrator command")
            }
            Interrupt::TimedOut => {
                Self::new("57014", "canceling statement due to statement timeout")
            }
        }
    }
}

impl From<KvError> for SqlError {
    fn from(error: KvError) -> Self {
        if let KvError::Unavailable { reason, .. } = &error
            && let Some(interrupt) = Interrupt::from_reason(reason)
        {
            return interrupt.into();
        }
        // The texts that drivers and people look for; what happened below is their detail.
        let (message, detail) = match &error {
            KvError::LockLost { .. } => (
                "could not serialize access because a row lock was lost".to_owned(),
                Some(error.to_string()),
            ),
            KvError::Conflict { .. } | KvError::Aborted { .. } => (
                "could not serialize access due to concurrent update".to_owned(),
                Some(error.to_string()),
            ),
            KvError::CheckFailed { detail, .. } => (error.to_string(), Some(detail.clone())),
            KvError::Deadlock { .. } => ("deadlock detected".to_owned(), Some(error.to_string())),
            KvError::LockNotAvailable { .. } => ("could not obtain lock on row".to_owned(), None),
            KvError::OutcomeUnknown { txn } => (
                format!("the outcome of the commit of transaction {} is unknown", txn.0),
                Some(format!(
                    "SELECT txid_status({}) returns the outcome once it is known.",
                    txn.0
                )),
            ),
            KvError::LockTimeout { .. }
            | KvError::Unavailable { .. }
            | KvError::Behind(_)
            | KvError::SnapshotTooOld { .. }
            | KvError::TooLarge { .. }
            | KvError::OverBudget { .. }
            | KvError::HandOffFull { .. }
            | KvError::Unsaved
            | KvError::ReadOnly
            | KvError::Overwritten
            | KvError::LargerThanDisk(_)
            | KvError::DiskFull(_)
            | KvError::Corruption(_)
            | KvError::ShuttingDown
            | KvError::Internal(_) => (error.to_string(), None),
        };
        // A deadlock's victim must tell its client: the locks of earlier statements are part of it.
        let retryable = error.is_retryable();
        let sqlstate = error.sqlstate().to_owned();
        let hint = match error {
            KvError::Overwritten => {
                Some("Raise transaction_memory, or fetch the rows before changing their tables.")
            }
            KvError::Corruption(_) => Some(
                "No other replica could answer. Get the rows back from a backup, with RESTORE TABLE or with RESTORE CLUSTER on a new node.",
            ),
            _ => None,
        };
        let hint = hint.map(str::to_owned);
        let lost = |key, how| Some(About::Race(LostRace { key, how }));
        let about = match error {
            KvError::Conflict { key, other } => lost(key, Loss::ChangedBy(other)),
            KvError::Deadlock { key, waiter, holder } => {
                lost(key, Loss::Deadlock { waiter, holder })
            }
            KvError::LockLost { key } => lost(key, Loss::OfItsLock),
            KvError::Unavailable { range, .. } => Some(About::Range(range)),
            KvError::Corruption(_) => Some(About::Damage),
            KvError::HandOffFull { table, .. } => table.map(About::Table),
            _ => None,
        };
        Self(Box::new(Fields {
            sqlstate,
            message,
            detail,
            hint,
            retryable,
            about,
            ..Fields::default()
        }))
    }
}

impl From<metering::OutOfMemory> for SqlError {
    fn from(refusal: metering::OutOfMemory) -> Self {
        Self::new(crate::sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(refusal.to_string())
    }
}
