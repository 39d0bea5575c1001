//! What the binder records for the printer: the types of expressions, and what names stand for.

use crate::scope::Scope;
use catalog::Oid;
use datum::ColumnType;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::mem::{Discriminant, discriminant};
use syntax::ast::{Expr as Ast, ExprKind, Ident, Pos};

/// Positions are those of the text, since the binder copies parts of the tree.
#[derive(Default)]
pub(crate) struct Notes {
    pub exprs: HashMap<NodeKey, Note>,
    pub relations: HashMap<Pos, Oid>,
    /// With the type that each argument is converted to.
    pub routines: HashMap<Pos, (Oid, Vec<datum::SqlType>)>,
    /// The built-in functions that are called, each with its first argument if that is a constant.
    pub built_ins: Vec<(&'static str, Option<datum::Datum>)>,
    /// The values that a cast of the catalog converts, with its target type.
    casts: HashMap<NodeKey, (Oid, datum::SqlType)>,
    pub collations: HashMap<Pos, Oid>,
    /// The calls that return `pg_lsn`, and would return text if they were stored without a mark.
    pub log_positions: HashSet<Pos>,
    /// Those that ON CONFLICT names, and the primary keys that GROUP BY relies on.
    pub constraints: Vec<Oid>,
    /// The objects that constants of `regclass` and the like name. The printer adds them.
    pub named: RefCell<BTreeSet<Oid>>,
    pub types: HashMap<Pos, ColumnType>,
    /// The columns behind each `*`. Missing if their names do not tell them apart.
    pub stars: HashMap<Pos, Vec<ColumnSource>>,
    /// For a `*` that is missing there: what it stands for, with `t.*` for each table that has a name twice.
    pub open_stars: HashMap<Pos, Vec<StarPart>>,
    /// Some `*` is not in `stars`, so the positions of output columns are not known.
    pub has_open_star: bool,
    /// The columns that each join merges.
    pub merged: HashMap<Pos, Vec<String>>,
    /// For each item of FROM, the names in the USING clauses of the joins around it.
    pub joined_by: HashMap<Pos, HashSet<String>>,
    /// The columns that only their bare name finds, by the join that has merged them.
    pub bare: HashMap<Pos, HashSet<String>>,
    /// The joins that have merged a column whose bare name is ambiguous.
    pub ambiguous_joins: HashSet<Pos>,
    /// The aliases that hide an outer one whose columns are read.
    pub hiding: BTreeMap<Pos, String>,
    pub functions: HashMap<Pos, FunctionColumns>,
    /// The names that may be a parameter of the routine: its position, and the field that is read.
    pub variables: HashMap<Pos, (usize, ColumnType, Option<String>)>,
    /// The type that each quoted literal was read as, by its position in errors.
    pub literal_types: HashMap<u32, ColumnType>,
    /// The number of the first parameter or variable that is read.
    pub first_parameter: Option<usize>,
    /// Whether the printer has met a constant of type `aclitem`.
    pub has_acl_constant: std::cell::Cell<bool>,
}

pub(crate) enum StarPart {
    Column(ColumnSource),
    All(Qualifier),
}

/// What the functions of an item of FROM return.
#[derive(Default)]
pub(crate) struct FunctionColumns {
    pub parts: Vec<RowPart>,
    /// With aliases applied.
    pub names: Vec<String>,
}

/// Adjacent columns of an item of FROM.
pub(crate) struct RowPart {
    /// The relation or composite type whose columns they are.
    pub row_type: Option<Oid>,
    pub width: usize,
}

/// `a::x::y` has two casts at one position; the last number counts those inside.
type NodeKey = (Pos, Discriminant<ExprKind>, usize);

pub(crate) struct Note {
    /// Before any conversion that the expression around it asks for.
    pub ty: ColumnType,
    /// Of a literal that has a type of its own.
    pub value: Option<datum::Datum>,
    pub column: Option<ColumnSource>,
    /// Of a whole row.
    pub table: Option<Qualifier>,
    pub reads_columns: bool,
    /// Of a quoted literal: its key in `literal_types`.
    pub literal: Option<u32>,
}

#[derive(Clone)]
pub(crate) struct ColumnSource {
    pub qualifier: Option<Qualifier>,
    pub name: String,
    /// The relation that it belongs to, if it follows that relation's renames.
    pub relation: Option<Oid>,
}

/// Positions are those of an item's alias or name in FROM. The row of a check, policy or trigger has none.
#[derive(Clone)]
pub(crate) enum Qualifier {
    Alias(String, Option<Pos>),
    Relation(Oid, Option<Pos>),
    /// The join that has merged a column which is not that of either side.
    Merged(Pos),
}

impl Qualifier {
    pub(crate) fn item(&self) -> Option<Pos> {
        match self {
            Self::Alias(_, item) | Self::Relation(_, item) => *item,
            Self::Merged(_) => None,
        }
    }
}

impl Notes {
    pub(crate) fn of(&self, ast: &Ast) -> Option<&Note> {
        self.exprs.get(&key(ast))
    }

    pub(crate) fn cast_of(&self, ast: &Ast) -> Option<&(Oid, datum::SqlType)> {
        self.casts.get(&key(ast))
    }

    pub(crate) fn add_cast(&mut self, ast: &Ast, cast: Oid, to: datum::SqlType) {
        self.casts.insert(key(ast), (cast, to));
    }

    /// Operators and casts included.
    pub(crate) fn routines_used(&self) -> BTreeSet<Oid> {
        let called = self.routines.values().map(|(oid, _)| *oid);
        called.chain(self.casts.values().map(|(oid, _)| *oid)).collect()
    }

    /// Whether the text may read the column `name` of the item of FROM at `item`.
    pub(crate) fn reads(&self, item: Pos, name: &str) -> bool {
        let is_item = |own: &Qualifier| own.item() == Some(item);
        let named = self.exprs.values().filter_map(|note| note.column.as_ref());
        let mut columns = named.chain(self.stars.values().flatten());
        self.has_open_star
            || self.joined_by.get(&item).is_some_and(|names| names.contains(name))
            || self.exprs.values().any(|note| note.table.as_ref().is_some_and(is_item))
            || columns.any(|own| own.name == name && own.qualifier.as_ref().is_some_and(is_item))
    }

    pub(crate) fn reads_parameters(&self) -> bool {
        self.first_parameter.is_some()
    }

    /// `pos` is that of a name that is the routine's variable, unless it is a column.
    pub(crate) fn add_variable(
        &mut self,
        pos: Pos,
        variable: usize,
        ty: &ColumnType,
        field: Option<&Ident>,
    ) {
        self.variables.insert(pos, (variable, ty.clone(), field.map(|own| own.name.clone())));
    }

    /// The join at `pos` merges the columns `names` of its two `sides`.
    pub(crate) fn add_join(&mut self, pos: Pos, names: Vec<String>, sides: [&Scope; 2]) {
        if !names.is_empty() {
            for item in sides.iter().flat_map(|side| &side.tables).filter_map(|table| table.pos) {
                self.joined_by.entry(item).or_default().extend(names.iter().cloned());
            }
        }
        self.merged.insert(pos, names);
    }

    /// The functions in FROM at `pos` return these types. Each comes with the number of its columns.
    pub(crate) fn add_function_results<'t>(
        &mut self,
        pos: Pos,
        results: impl Iterator<Item = (&'t datum::SqlType, usize)>,
    ) {
        let part = |(ty, width): (&datum::SqlType, usize)| RowPart {
            row_type: ty.composite().filter(|own| own.names.len() == width).map(|_| ty.oid()),
            width,
        };
        self.functions.entry(pos).or_default().parts = results.map(part).collect();
    }

    /// Completes [`add_function_results`](Self::add_function_results), once the item has its names.
    pub(crate) fn add_function_names(&mut self, pos: Pos, scope: &Scope) {
        let item = scope.tables.first().and_then(|table| table.pos);
        if let (Some(mut function), Some(item)) = (self.functions.remove(&pos), item) {
            function.names = scope.columns.iter().map(|own| own.name.clone()).collect();
            if function.parts.iter().map(|own| own.width).sum::<usize>() == function.names.len() {
                self.functions.insert(item, function);
            }
        }
    }

    /// For `(record).*` of an anonymous record.
    pub(crate) fn add_open_star(&mut self) {
        self.has_open_star = true;
    }
}

pub(crate) fn key(ast: &Ast) -> NodeKey {
    let inside = std::iter::successors(first_operand(ast), |inner| first_operand(inner));
    (ast.pos, discriminant(&ast.kind), inside.take_while(|inner| inner.pos == ast.pos).count())
}

/// The operand that a construct may share its position with.
fn first_operand(ast: &Ast) -> Option<&Ast> {
    match &ast.kind {
        ExprKind::Field(first, _)
        | ExprKind::Subscript(first, _)
        | ExprKind::Binary(_, first, _)
        | ExprKind::IsNull(first, _)
        | ExprKind::IsBool(first, ..)
        | ExprKind::IsDistinct(first, ..)
        | ExprKind::Between { expr: first, .. }
        | ExprKind::InList { expr: first, .. }
        | ExprKind::InQuery { expr: first, .. }
        | ExprKind::Like { expr: first, .. }
        | ExprKind::Quantified { left: first, .. }
        | ExprKind::Cast(first, _)
        | ExprKind::Collate(first, _) => Some(first),
        ExprKind::And(terms) | ExprKind::Or(terms) => terms.first(),
        _ => None,
    }
}
