//! The syntax tree of a function body. Variables are numbered, and embedded SQL is parsed but not yet bound.

use crate::conditions::Condition;
use datum::ColumnType;
use sql_error::{Severity, SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// An index into the function's variables.
pub(super) type VariableId = usize;

pub(super) struct Variable {
    pub name: String,
    /// `unknown` for the hidden variable of a CASE, which takes the type of its value.
    pub ty: ColumnType,
    /// From `%TYPE`.
    pub collation: Option<u32>,
    pub is_constant: bool,
    pub is_not_null: bool,
    pub cursor: Option<Arc<BoundCursor>>,
}

impl Variable {
    pub fn is_row(&self) -> bool {
        self.ty.ty.is_record()
    }

    pub fn check_assignable(&self) -> SqlResult<()> {
        if self.is_constant {
            let message = format!("variable \"{}\" is declared CONSTANT", self.name);
            return Err(SqlError::new(sqlstate::ERROR_IN_ASSIGNMENT, message));
        }
        Ok(())
    }
}

/// `name CURSOR (arguments) FOR query`.
pub(super) struct BoundCursor {
    pub arguments: Vec<VariableId>,
    pub query: Sql,
}

/// An embedded expression or statement.
pub(super) struct Sql {
    /// Its number in the function, under which its plan is cached.
    pub id: usize,
    pub kind: SqlKind,
    /// Its line in the CONTEXT of errors.
    pub context: Arc<str>,
    /// An expression is a SELECT here, and the query of a cursor is a DECLARE.
    pub statement: syntax::Statement,
    pub scope: Scope,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SqlKind {
    Expression,
    Statement,
}

/// A variable, or one field of a row variable.
pub(super) struct Target {
    pub variable: VariableId,
    pub field: Option<String>,
}

/// Where the columns of a row go.
pub(super) enum Targets {
    Row(VariableId),
    List(Vec<Target>),
}

pub(super) struct IntoClause {
    pub targets: Targets,
    pub is_strict: bool,
}

pub(super) struct Block {
    /// Identifies it as the target of EXIT.
    pub level: Scope,
    /// The line of BEGIN.
    pub line: u32,
    pub declarations: Vec<Declaration>,
    pub body: Vec<Statement>,
    pub exceptions: Option<Exceptions>,
}

pub(super) struct Declaration {
    pub line: u32,
    pub variable: VariableId,
    pub default: Option<Sql>,
}

pub(super) struct Exceptions {
    pub sqlstate: VariableId,
    pub sqlerrm: VariableId,
    pub handlers: Vec<(Vec<Condition>, Vec<Statement>)>,
}

pub(super) struct Statement {
    pub line: u32,
    pub action: Action,
}

pub(super) enum Action {
    Block(Block),
    Assign {
        variable: VariableId,
        path: Vec<Step>,
        value: Sql,
    },
    If(Branches),
    Case {
        operand: Option<(VariableId, Sql)>,
        branches: Branches,
    },
    Loop(Loop),
    Exit {
        level: Scope,
        is_continue: bool,
        when: Option<Sql>,
    },
    Return(Option<Sql>),
    ReturnNext(Option<Sql>),
    ReturnQuery(Query),
    Raise(Raise),
    Reraise,
    Assert {
        condition: Sql,
        message: Option<Sql>,
    },
    Sql {
        sql: Sql,
        into: Option<IntoClause>,
    },
    Perform(Sql),
    Call(Sql),
    Do(Sql),
    Execute {
        command: Dynamic,
        into: Option<IntoClause>,
    },
    Diagnostics {
        is_stacked: bool,
        items: Vec<(Target, Diagnostic)>,
    },
    Open {
        cursor: VariableId,
        query: Query,
        scroll: Option<bool>,
    },
    OpenBound(CursorCall),
    /// MOVE has no targets.
    Fetch {
        cursor: VariableId,
        direction: Direction,
        into: Option<Targets>,
    },
    Close(VariableId),
    EndTransaction {
        is_commit: bool,
        chain: bool,
    },
}

/// From a value to one of its parts, on the left of an assignment.
pub(super) enum Step {
    Field(String),
    Subscripts(Vec<Subscript>),
}

pub(super) enum Subscript {
    Index(Sql),
    Slice([Option<Sql>; 2]),
}

pub(super) struct Branches {
    pub conditional: Vec<(Sql, Vec<Statement>)>,
    pub otherwise: Option<Vec<Statement>>,
}

pub(super) struct Loop {
    /// Identifies it as the target of EXIT and CONTINUE.
    pub level: Scope,
    pub kind: LoopKind,
    pub body: Vec<Statement>,
}

pub(super) enum LoopKind {
    Forever,
    While(Sql),
    Integers(IntegerRange),
    Rows { targets: Targets, query: Query },
    Cursor { targets: Targets, call: CursorCall },
    Array { targets: Targets, slice: usize, array: Sql },
}

pub(super) struct IntegerRange {
    pub variable: VariableId,
    pub from: Sql,
    pub to: Sql,
    pub step: Option<Sql>,
    pub is_reverse: bool,
}

pub(super) enum Query {
    Static(Sql),
    Dynamic(Dynamic),
}

/// `EXECUTE text USING ...`.
pub(super) struct Dynamic {
    pub text: Sql,
    pub using: Vec<Sql>,
}

/// A bound cursor with its arguments, in the order of their declaration.
pub(super) struct CursorCall {
    pub variable: VariableId,
    pub cursor: Arc<BoundCursor>,
    pub arguments: Vec<Sql>,
}

pub(super) enum Direction {
    Fixed(syntax::options::FetchDirection),
    Computed(fn(i64) -> syntax::options::FetchDirection, Sql),
}

pub(super) struct Raise {
    pub severity: Severity,
    /// A condition's name, or a SQLSTATE.
    pub condition: Option<String>,
    /// The pieces of the format around its placeholders: one more than `arguments`, or none without a format.
    pub format: Vec<String>,
    pub arguments: Vec<Sql>,
    /// Each with its keyword.
    pub options: Vec<(&'static str, ErrorField, Sql)>,
}

/// What RAISE ... USING sets and GET STACKED DIAGNOSTICS reads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ErrorField {
    Sqlstate,
    Message,
    Detail,
    Hint,
    Context,
    Column,
    Constraint,
    DataType,
    Table,
    Schema,
}

#[derive(Clone, Copy)]
pub(super) enum Diagnostic {
    RowCount,
    CallStack,
    RoutineOid,
    Error(ErrorField),
}

impl Action {
    /// How a CONTEXT line ends while this runs.
    pub fn activity(&self) -> &'static str {
        match self {
            Self::Block(_) => "at statement block",
            Self::Assign { .. } => "at assignment",
            Self::If(_) => "at IF",
            Self::Case { .. } => "at CASE",
            Self::Loop(Loop { kind, .. }) => match kind {
                LoopKind::Forever => "at LOOP",
                LoopKind::While(_) => "at WHILE",
                LoopKind::Integers(_) => "at FOR with integer loop variable",
                LoopKind::Rows { query: Query::Static(_), .. } => "at FOR over SELECT rows",
                LoopKind::Rows { query: Query::Dynamic(_), .. } => "at FOR over EXECUTE statement",
                LoopKind::Cursor { .. } => "at FOR over cursor",
                LoopKind::Array { .. } => "at FOREACH over array",
            },
            Self::Exit { is_continue: true, .. } => "at CONTINUE",
            Self::Exit { is_continue: false, .. } => "at EXIT",
            Self::Return(_) => "at RETURN",
            Self::ReturnNext(_) => "at RETURN NEXT",
            Self::ReturnQuery(_) => "at RETURN QUERY",
            Self::Raise(_) | Self::Reraise => "at RAISE",
            Self::Assert { .. } => "at ASSERT",
            Self::Sql { .. } => "at SQL statement",
            Self::Perform(_) => "at PERFORM",
            Self::Call(_) => "at CALL",
            Self::Do(_) => "at DO",
            Self::Execute { .. } => "at EXECUTE",
            Self::Diagnostics { is_stacked: true, .. } => "at GET STACKED DIAGNOSTICS",
            Self::Diagnostics { is_stacked: false, .. } => "at GET DIAGNOSTICS",
            Self::Open { .. } | Self::OpenBound(_) => "at OPEN",
            Self::Fetch { into: Some(_), .. } => "at FETCH",
            Self::Fetch { into: None, .. } => "at MOVE",
            Self::Close(_) => "at CLOSE",
            Self::EndTransaction { is_commit: true, .. } => "at COMMIT",
            Self::EndTransaction { is_commit: false, .. } => "at ROLLBACK",
        }
    }
}

/// A position among the function's [names](crate::names).
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Scope(pub Option<usize>);
