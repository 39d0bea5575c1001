//! What names mean at one place of a query.
//!
//! A [`Scope`] lists the columns that FROM makes visible, each with the expression that reads it. A
//! [`Level`] is a scope together with what its expressions have asked for: aggregates, windows,
//! subqueries. The binder keeps a stack of levels; a name found `n` levels up is an outer column of
//! depth `n - 1`, since exactly one Apply lies between two levels.

use catalog::{Oid, TableDescriptor};
use datum::ColumnType;
use expr::Expr;
use plan::{AggregateCall, ApplyKind, Collation, Field, Rel, RowSource, SetCall, WindowCall};
use std::collections::HashMap;
use std::sync::Arc;

/// What FOR UPDATE calls `old` and `new` of RETURNING.
pub(crate) const ROW_VERSION: &str = "a version of a row";
use syntax::ast::{Ident, Pos, WindowSpec};

#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    pub columns: Vec<ScopeColumn>,
    pub tables: Vec<ScopeTable>,
    /// What `*` shows, in order.
    pub star: Vec<usize>,
    /// What was joined, if FOR UPDATE has to know; also what is not visible any more.
    pub parts: Vec<Part>,
    /// In the RETURNING of a MERGE, the position of `merge_action()` in `columns`.
    pub merge_action: Option<usize>,
    /// The columns that USING has merged, each with the position of its join.
    pub merged: Vec<(usize, Pos)>,
}

#[derive(Clone, Debug)]
pub(crate) struct ScopeColumn {
    pub name: String,
    /// Reads it from the row.
    pub expr: Expr,
    /// False for the sides of a merged column (USING): only `t.c` finds those.
    pub bare: bool,
    /// Relation and ordinal, for `Planned::uses`.
    pub origin: Option<(Oid, usize)>,
    pub collation: Collation,
}

#[derive(Clone, Debug)]
pub(crate) struct ScopeTable {
    pub alias: String,
    /// Of the alias or name in FROM. It tells apart the items that share a name.
    pub pos: Option<Pos>,
    /// The schema, for `schema.table.column`; only where no alias hides it.
    pub schema: Option<String>,
    /// Positions in `Scope::columns`.
    pub columns: Vec<usize>,
    /// A stored table, and where its row begins: for functional dependencies.
    pub stored: Option<(Arc<TableDescriptor>, usize)>,
    /// What FOR UPDATE calls it, if it has no rows to lock.
    pub rowless: Option<&'static str>,
    /// Its OID, for the system column `tableoid`.
    pub relation: Option<Oid>,
    /// The positions in `Scope::columns` of the system columns that its rows have.
    pub system: Vec<usize>,
    /// Positions in `Scope::columns` that a name finds, but that are no part of `t.*`.
    pub unexpanded: Vec<usize>,
    /// A function of one scalar column: its name alone is the value.
    pub scalar: bool,
    /// Not visible to this side (RIGHT JOIN LATERAL and the like): a reference is an error.
    pub blocked: bool,
    pub presence: Presence,
}

/// Whether a table has a row in each row of its scope: one on the nullable side of an outer join
/// may have none. Its whole row is then NULL, which is not the same as a row of NULLs.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Presence {
    Always,
    /// It has one exactly where this column is not NULL.
    Witness(usize, ColumnType),
    /// No column tells.
    Unknown,
}

/// Whether the nullable sides of outer joins get a column to be the witness of tables that have none.
/// Few statements need one, and it hides a plain table from the access paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Witnesses {
    Omitted,
    /// One was needed: the statement must be bound again.
    Missed,
    Added,
}

impl ScopeTable {
    /// The columns of an item of FROM.
    pub(crate) fn item(alias: &Ident, columns: Vec<usize>) -> Self {
        Self { pos: Some(alias.pos), ..Self::named(alias.name.clone(), columns) }
    }

    /// A name for columns, and nothing more.
    pub(crate) fn named(alias: impl Into<String>, columns: Vec<usize>) -> Self {
        Self {
            alias: alias.into(),
            pos: None,
            schema: None,
            columns,
            stored: None,
            rowless: None,
            relation: None,
            system: Vec::new(),
            unexpanded: Vec::new(),
            scalar: false,
            blocked: false,
            presence: Presence::Always,
        }
    }
}

impl Scope {
    /// Appends another scope whose row comes after `width` columns of ours.
    pub(crate) fn append(&mut self, other: Scope, width: usize) {
        let shift = self.columns.len();
        for mut column in other.columns {
            column.expr.map_columns(&|index| index + width);
            self.columns.push(column);
        }
        for mut table in other.tables {
            let unexpanded = table.unexpanded.iter_mut().chain(&mut table.system);
            for column in table.columns.iter_mut().chain(unexpanded) {
                *column += shift;
            }
            if let Some((_, start)) = &mut table.stored {
                *start += width;
            }
            if let Presence::Witness(index, _) = &mut table.presence {
                *index += width;
            }
            self.tables.push(table);
        }
        self.star.extend(other.star.into_iter().map(|c| c + shift));
        self.merged.extend(other.merged.into_iter().map(|(column, join)| (column + shift, join)));
        for mut part in other.parts {
            part.shift(width as isize);
            self.parts.push(part);
        }
    }

    pub(crate) fn table_named(&self, parts: &[Ident]) -> Option<&ScopeTable> {
        match parts {
            [table] => self.tables.iter().find(|t| t.alias == table.name),
            [schema, table] => self.tables.iter().find(|t| {
                t.alias == table.name && t.schema.as_deref() == Some(schema.name.as_str())
            }),
            [_, rest @ ..] if rest.len() == 2 => self.table_named(rest),
            _ => None,
        }
    }
}

/// Which clause is bound: what may occur in it, and what errors call it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clause {
    Select,
    Where,
    JoinOn,
    GroupBy,
    Having,
    OrderBy,
    Limit,
    From,
    Values,
    InsertValues,
    /// The only row of an INSERT.
    InsertRow,
    UpdateSet,
    MergeWhen,
    Returning,
    Default,
    Check,
    Generated,
    IndexPredicate,
    PublicationFilter,
    Expiration,
    Policy,
    TriggerWhen,
    PartitionKey,
    PartitionBound,
    Call,
    AlterType,
    Execute,
    CopyWhere,
    WindowDefinition,
    /// Arguments and FILTER of an aggregate.
    Aggregate,
}

impl Clause {
    pub(crate) fn allows_aggregates(self) -> bool {
        matches!(self, Clause::Select | Clause::Having | Clause::OrderBy | Clause::WindowDefinition)
    }

    pub(crate) fn allows_windows(self) -> bool {
        matches!(self, Clause::Select | Clause::OrderBy)
    }

    pub(crate) fn allows_sets(self) -> bool {
        matches!(self, Clause::InsertRow | Clause::Select | Clause::OrderBy)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Clause::Select => "SELECT",
            Clause::Where => "WHERE",
            Clause::JoinOn => "JOIN conditions",
            Clause::GroupBy => "GROUP BY",
            Clause::Having => "HAVING",
            Clause::OrderBy => "ORDER BY",
            Clause::Limit => "LIMIT",
            Clause::From => "functions in FROM",
            Clause::Values | Clause::InsertValues | Clause::InsertRow => "VALUES",
            Clause::UpdateSet => "UPDATE",
            Clause::MergeWhen => "MERGE WHEN conditions",
            Clause::Returning => "RETURNING",
            Clause::Default => "DEFAULT expressions",
            Clause::Check => "check constraints",
            Clause::Generated => "column generation expressions",
            Clause::IndexPredicate => "index predicates",
            Clause::PublicationFilter => "publication WHERE expressions",
            Clause::Expiration => catalog::expiry::EXPRESSION,
            Clause::Policy => "policy expressions",
            Clause::TriggerWhen => "trigger WHEN conditions",
            Clause::PartitionKey => "partition key expressions",
            Clause::PartitionBound => "partition bound",
            Clause::Call => "CALL arguments",
            Clause::AlterType => "transform expressions",
            Clause::Execute => "EXECUTE parameters",
            Clause::CopyWhere => "COPY FROM WHERE conditions",
            Clause::WindowDefinition => "window definitions",
            Clause::Aggregate => "aggregate arguments",
        }
    }
}

/// One query's names while its expressions are bound, and what they asked for.
#[derive(Debug)]
pub(crate) struct Level {
    pub scope: Scope,
    pub clause: Clause,
    pub aggregates: Vec<AggregateCall>,
    /// Arguments of GROUPING().
    pub groupings: Vec<Vec<Expr>>,
    /// The arguments of hypothetical-set aggregates, which have one value for each group.
    pub direct_args: Vec<Expr>,
    pub windows: Vec<WindowCall>,
    pub sets: Vec<SetCall>,
    pub subqueries: Vec<PendingSubquery>,
    /// WINDOW clause.
    pub named_windows: Vec<(Ident, WindowSpec)>,
    /// Where each real column was first mentioned, for errors about grouping.
    pub mentions: HashMap<usize, Pos>,
    /// Inside an aggregate's arguments.
    pub in_aggregate: bool,
    /// Not visible: a derived table without LATERAL does not see its neighbours.
    pub hidden: bool,
}

impl Level {
    /// Whether an expression has read one of the first `width` columns.
    pub(crate) fn has_read(&self, width: usize) -> bool {
        self.mentions.keys().any(|column| *column < width)
    }

    pub(crate) fn new(scope: Scope, clause: Clause) -> Self {
        Self {
            scope,
            clause,
            aggregates: Vec::new(),
            groupings: Vec::new(),
            direct_args: Vec::new(),
            windows: Vec::new(),
            sets: Vec::new(),
            subqueries: Vec::new(),
            named_windows: Vec::new(),
            mentions: HashMap::new(),
            in_aggregate: false,
            hidden: false,
        }
    }
}

/// A value that some node still to be placed will deliver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Placeholder {
    Aggregate(usize),
    Grouping(usize),
    Window(usize),
    Set(usize),
    /// Subquery number, and which of its columns.
    Subquery(usize, usize),
}

const KIND_SHIFT: u32 = 56;
const PART_SHIFT: u32 = 32;

impl Placeholder {
    fn index(self) -> usize {
        let (kind, number, part) = match self {
            Placeholder::Aggregate(n) => (1, n, 0),
            Placeholder::Grouping(n) => (2, n, 0),
            Placeholder::Window(n) => (3, n, 0),
            Placeholder::Set(n) => (4, n, 0),
            Placeholder::Subquery(n, part) => (5, n, part),
        };
        (kind << KIND_SHIFT) | (part << PART_SHIFT) | number
    }

    pub(crate) fn of(index: usize) -> Option<Self> {
        let number = index & 0xffff_ffff;
        let part = (index >> PART_SHIFT) & 0xff_ffff;
        match index >> KIND_SHIFT {
            1 => Some(Placeholder::Aggregate(number)),
            2 => Some(Placeholder::Grouping(number)),
            3 => Some(Placeholder::Window(number)),
            4 => Some(Placeholder::Set(number)),
            5 => Some(Placeholder::Subquery(number, part)),
            _ => None,
        }
    }

    pub(crate) fn expr(self, ty: ColumnType) -> Expr {
        Expr::Column { index: self.index(), ty }
    }
}

/// The placeholders in an expression.
pub(crate) fn placeholders(expr: &Expr) -> Vec<Placeholder> {
    let mut found = Vec::new();
    expr.any(&mut |part| {
        if let Expr::Column { index, .. } = part
            && let Some(placeholder) = Placeholder::of(*index)
        {
            found.push(placeholder);
        }
        false
    });
    found
}

/// Turns columns of a level into outer columns, `depth` levels further in.
pub(crate) fn make_outer(expr: &mut Expr, depth: usize) {
    if depth == 0 {
        return;
    }
    expr.transform(&mut |part| {
        if let Expr::Column { index, ty } = part {
            *part = Expr::OuterColumn { depth: depth - 1, index: *index, ty: ty.clone() };
        }
    });
}

/// What FROM joins, where its rows must be told apart.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// What `OF` calls it: its name, or that of the view or subquery around it.
    pub alias: String,
    /// It is on a side of a FULL JOIN.
    pub in_full_join: bool,
    pub row: RowSource,
}

impl Part {
    /// Its columns are `by` further on.
    pub(crate) fn shift(&mut self, by: isize) {
        let columns = &mut self.row.columns;
        *columns = columns.start.strict_add_signed(by)..columns.end.strict_add_signed(by);
    }
}

/// A subquery whose Apply is still to be placed.
#[derive(Clone, Debug)]
pub(crate) struct PendingSubquery {
    pub kind: ApplyKind,
    pub right: Rel,
    /// What the Apply adds to its left input.
    pub fields: Vec<Field>,
    pub pos: Pos,
    pub placed: bool,
}
