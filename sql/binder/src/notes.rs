//! What the binder records for the printer: the types of expressions, and what names stand for.

use crate::bind::Binder;
use crate::bind::scope::{Scope, ScopeTable};
use catalog::Oid;
use datum::ColumnType;
use expr::Expr;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::mem::{Discriminant, discriminant};
use syntax::ast::{Expr as Ast, ExprKind, Ident, Pos};

/// Positions are those of the text, since the binder copies parts of the tree.
#[derive(Default)]
pub(crate) struct Notes {
    exprs: HashMap<NodeKey, Note>,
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
    pub(super) named: RefCell<BTreeSet<Oid>>,
    pub types: HashMap<Pos, ColumnType>,
    /// The columns behind each `*`. Missing if their names do not tell them apart.
    pub(super) stars: HashMap<Pos, Vec<ColumnSource>>,
    /// For a `*` that is missing there: what it stands for, with `t.*` for each table that has a name twice.
    pub(super) open_stars: HashMap<Pos, Vec<StarPart>>,
    /// Some `*` is not in `stars`, so the positions of output columns are not known.
    pub(super) has_open_star: bool,
    /// The columns that each join merges.
    pub(super) merged: HashMap<Pos, Vec<String>>,
    /// For each item of FROM, the names in the USING clauses of the joins around it.
    pub(super) joined_by: HashMap<Pos, HashSet<String>>,
    /// The columns that only their bare name finds, by the join that has merged them.
    pub(super) bare: HashMap<Pos, HashSet<String>>,
    /// The joins that have merged a column whose bare name is ambiguous.
    pub(super) ambiguous_joins: HashSet<Pos>,
    /// The aliases that hide an outer one whose columns are read.
    pub(super) hiding: BTreeMap<Pos, String>,
    pub(super) functions: HashMap<Pos, FunctionColumns>,
    /// The names that may be a parameter of the routine: its position, and the field that is read.
    pub(super) variables: HashMap<Pos, (usize, ColumnType, Option<String>)>,
    /// The type that each quoted literal was read as, by its position in errors.
    pub(super) literal_types: HashMap<u32, ColumnType>,
    /// The number of the first parameter or variable that is read.
    pub(super) first_parameter: Option<usize>,
}

pub(super) enum StarPart {
    Column(ColumnSource),
    All(Qualifier),
}

/// What the functions of an item of FROM return.
#[derive(Default)]
pub(super) struct FunctionColumns {
    pub parts: Vec<RowPart>,
    /// With aliases applied.
    pub names: Vec<String>,
}

/// Adjacent columns of an item of FROM.
pub(super) struct RowPart {
    /// The relation or composite type whose columns they are.
    pub row_type: Option<Oid>,
    pub width: usize,
}

/// `a::x::y` has two casts at one position; the last number counts those inside.
type NodeKey = (Pos, Discriminant<ExprKind>, usize);

pub(super) struct Note {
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
pub(super) struct ColumnSource {
    pub qualifier: Option<Qualifier>,
    pub name: String,
    /// The relation that it belongs to, if it follows that relation's renames.
    pub relation: Option<Oid>,
}

/// Positions are those of an item's alias or name in FROM. The row of a check, policy or trigger has none.
#[derive(Clone)]
pub(super) enum Qualifier {
    Alias(String, Option<Pos>),
    Relation(Oid, Option<Pos>),
    /// The join that has merged a column which is not that of either side.
    Merged(Pos),
}

impl Qualifier {
    pub(super) fn item(&self) -> Option<Pos> {
        match self {
            Self::Alias(_, item) | Self::Relation(_, item) => *item,
            Self::Merged(_) => None,
        }
    }
}

impl Notes {
    pub(super) fn of(&self, ast: &Ast) -> Option<&Note> {
        self.exprs.get(&key(ast))
    }

    pub(super) fn cast_of(&self, ast: &Ast) -> Option<&(Oid, datum::SqlType)> {
        self.casts.get(&key(ast))
    }

    pub(in crate::bind) fn add_cast(&mut self, ast: &Ast, cast: Oid, to: datum::SqlType) {
        self.casts.insert(key(ast), (cast, to));
    }

    /// Operators and casts included.
    pub(in crate::bind) fn routines_used(&self) -> BTreeSet<Oid> {
        let called = self.routines.values().map(|(oid, _)| *oid);
        called.chain(self.casts.values().map(|(oid, _)| *oid)).collect()
    }

    /// Whether the text may read the column `name` of the item of FROM at `item`.
    pub(super) fn reads(&self, item: Pos, name: &str) -> bool {
        let is_item = |own: &Qualifier| own.item() == Some(item);
        let named = self.exprs.values().filter_map(|note| note.column.as_ref());
        let mut columns = named.chain(self.stars.values().flatten());
        self.has_open_star
            || self.joined_by.get(&item).is_some_and(|names| names.contains(name))
            || self.exprs.values().any(|note| note.table.as_ref().is_some_and(is_item))
            || columns.any(|own| own.name == name && own.qualifier.as_ref().is_some_and(is_item))
    }

    pub(in crate::bind) fn reads_parameters(&self) -> bool {
        self.first_parameter.is_some()
    }

    /// `pos` is that of a name that is the routine's variable, unless it is a column.
    pub(in crate::bind) fn add_variable(
        &mut self,
        pos: Pos,
        variable: usize,
        ty: &ColumnType,
        field: Option<&Ident>,
    ) {
        self.variables.insert(pos, (variable, ty.clone(), field.map(|own| own.name.clone())));
    }

    /// The join at `pos` merges the columns `names` of its two `sides`.
    pub(in crate::bind) fn add_join(&mut self, pos: Pos, names: Vec<String>, sides: [&Scope; 2]) {
        if !names.is_empty() {
            for item in sides.iter().flat_map(|side| &side.tables).filter_map(|table| table.pos) {
                self.joined_by.entry(item).or_default().extend(names.iter().cloned());
            }
        }
        self.merged.insert(pos, names);
    }

    /// The functions in FROM at `pos` return these types. Each comes with the number of its columns.
    pub(in crate::bind) fn add_function_results<'t>(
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
    pub(in crate::bind) fn add_function_names(&mut self, pos: Pos, scope: &Scope) {
        let item = scope.tables.first().and_then(|table| table.pos);
        if let (Some(mut function), Some(item)) = (self.functions.remove(&pos), item) {
            function.names = scope.columns.iter().map(|own| own.name.clone()).collect();
            if function.parts.iter().map(|own| own.width).sum::<usize>() == function.names.len() {
                self.functions.insert(item, function);
            }
        }
    }

    /// For `(record).*` of an anonymous record.
    pub(in crate::bind) fn add_open_star(&mut self) {
        self.has_open_star = true;
    }
}

fn key(ast: &Ast) -> NodeKey {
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

impl Binder<'_> {
    pub(in crate::bind) fn note(&self, record: impl FnOnce(&mut Notes)) {
        if let Some(notes) = self.notes.borrow_mut().as_mut() {
            record(notes);
        }
    }

    pub(in crate::bind) fn note_expr(&self, ast: &Ast, bound: &Expr) {
        self.note(|notes| {
            let (column, table) = match &ast.kind {
                ExprKind::Column(parts) => match self.column_source(parts, notes) {
                    None => (None, self.table_source(parts)),
                    column => (column, None),
                },
                ExprKind::Star(parts) => (None, self.table_source(parts)),
                _ => (None, None),
            };
            let parameter = match &ast.kind {
                ExprKind::Param(number) => Some(*number as usize),
                ExprKind::Column(_) | ExprKind::Star(_) if column.is_none() && table.is_none() => {
                    notes.variables.get(&ast.pos).map(|(variable, ..)| variable + 1)
                }
                _ => None,
            };
            notes.first_parameter = notes.first_parameter.or(parameter);
            let literal = matches!(ast.kind, ExprKind::Str(_)).then(|| self.at(ast.pos)).flatten();
            let (ty, value) = (bound.ty().clone(), bound.as_const().cloned());
            let reads_columns = !bound.is_row_independent();
            notes.exprs.insert(key(ast), Note { ty, value, column, table, reads_columns, literal });
        });
    }

    /// `columns` are positions in the scope of `level`.
    pub(in crate::bind) fn note_star(&self, pos: Pos, level: usize, columns: &[usize]) {
        self.note(|notes| {
            let scope = &self.levels[level].scope;
            let has_twin = |column: usize, among: &mut dyn Iterator<Item = usize>| {
                let name = &scope.columns[column].name;
                among.filter(|other| scope.columns[*other].name == *name).count() > 1
            };
            let (mut parts, mut rest) = (Vec::new(), columns);
            while let [column, others @ ..] = rest {
                let table = scope.tables.iter().find(|table| table.columns.contains(column));
                let is_unclear = |own: &ScopeTable, column: usize| {
                    has_twin(column, &mut own.columns.iter().copied())
                };
                if let Some(table) = table.filter(|own| rest.starts_with(&own.columns))
                    && table.columns.iter().any(|column| is_unclear(table, *column))
                {
                    parts.push(StarPart::All(self.qualifier(table)));
                    rest = &rest[table.columns.len()..];
                    continue;
                }
                if table.is_some_and(|table| is_unclear(table, *column)) {
                    return notes.add_open_star();
                }
                let source = self.source(level, *column, table, notes);
                let mut bare = (0..scope.columns.len()).filter(|at| scope.columns[*at].bare);
                if let Some(Qualifier::Merged(join)) = source.qualifier
                    && has_twin(*column, &mut bare)
                {
                    notes.ambiguous_joins.insert(join);
                }
                parts.push(StarPart::Column(source));
                rest = others;
            }
            let column = |part: &StarPart| match part {
                StarPart::Column(source) => Some(source.clone()),
                StarPart::All(_) => None,
            };
            if let Some(sources) = parts.iter().map(column).collect() {
                notes.stars.insert(pos, sources);
            } else {
                notes.open_stars.insert(pos, parts);
                notes.add_open_star();
            }
        });
    }

    fn visible_levels(&self) -> impl Iterator<Item = usize> {
        (0..self.levels.len()).rev().filter(|level| !self.levels[*level].hidden)
    }

    fn column_source(&self, parts: &[Ident], notes: &mut Notes) -> Option<ColumnSource> {
        let (name, qualifier) = parts.split_last()?;
        for level in self.visible_levels() {
            let scope = &self.levels[level].scope;
            let is_named = |column: &usize| scope.columns[*column].name == name.name;
            if qualifier.is_empty() {
                let mut bare = (0..scope.columns.len()).filter(|at| scope.columns[*at].bare);
                let Some(column) = bare.find(is_named) else { continue };
                let table = scope.tables.iter().find(|table| table.columns.contains(&column));
                return Some(self.source(level, column, table, notes));
            }
            let Some(table) = scope.table_named(qualifier) else { continue };
            return match table.columns.iter().copied().find(is_named) {
                Some(column) => Some(self.source(level, column, Some(table), notes)),
                None => matches!(&*name.name, "tableoid" | "xmax" | "xmin" | "ctid").then(|| {
                    ColumnSource {
                        qualifier: Some(self.qualifier(table)),
                        name: name.name.clone(),
                        relation: None,
                    }
                }),
            };
        }
        None
    }

    fn table_source(&self, parts: &[Ident]) -> Option<Qualifier> {
        let table =
            self.visible_levels().find_map(|level| self.levels[level].scope.table_named(parts))?;
        Some(self.qualifier(table))
    }

    fn source(
        &self,
        level: usize,
        column: usize,
        table: Option<&ScopeTable>,
        notes: &mut Notes,
    ) -> ColumnSource {
        // A column that USING has merged is that of one side, except in a full join or after a cast.
        let scope = &self.levels[level].scope;
        let own = &scope.columns[column];
        let is_same = |other: &usize| {
            scope.columns[*other].name == own.name && scope.columns[*other].expr == own.expr
        };
        let table =
            table.or_else(|| scope.tables.iter().find(|table| table.columns.iter().any(is_same)));
        let name = own.name.clone();
        let Some(table) = table else {
            let join = scope.merged.iter().find(|(at, _)| *at == column).map(|(_, join)| *join);
            if let Some(join) = join {
                notes.bare.entry(join).or_default().insert(name.clone());
            }
            return ColumnSource { qualifier: join.map(Qualifier::Merged), name, relation: None };
        };
        let inner = self.visible_levels().take_while(|inner| *inner > level);
        let inner = inner.flat_map(|inner| &self.levels[inner].scope.tables);
        let hiding = inner.filter(|other| {
            other.alias == table.alias && other.schema.is_none() && table.schema.is_none()
        });
        notes.hiding.extend(hiding.filter_map(|other| Some((other.pos?, other.alias.clone()))));
        let origin = own.origin.filter(|_| table.rowless != Some("a join"));
        let relation = origin.map(|(relation, _)| relation);
        ColumnSource { qualifier: Some(self.qualifier(table)), name, relation }
    }

    fn qualifier(&self, table: &ScopeTable) -> Qualifier {
        let (catalog, database) = (self.context.catalog, self.context.database);
        let schema =
            table.schema.as_deref().and_then(|schema| catalog.schema_oid(database, schema));
        match schema.and_then(|schema| catalog.relation(schema, &table.alias)) {
            Some(relation) => Qualifier::Relation(relation.oid(), table.pos),
            None => Qualifier::Alias(table.alias.clone(), table.pos),
        }
    }
}
