//! Prints defaults, checks and queries from their syntax trees and from what the binder found out about them.
//!
//! ```text
//! typed    CHECK (state IN ('new', 'paid') AND total > 0)
//! stored   ((state IN ('new', 'paid')) AND (total > 0))
//! shown    (((state)::text = ANY ((ARRAY['new'::character varying, ...])::text[])) AND (total > (0)::numeric))
//! ```
//!
//! The stored form binds as the typed one did, but under any search path, time zone and date style, and with `*` and
//! NATURAL spelled out. The shown form is PostgreSQL's, which tools compare and parse. After a schema change, stored text
//! is bound in the old catalog and printed for the new one.
//!
//! ```text
//! expr.rs   operators and other constructs
//! call.rs   functions and windows        literal.rs  constants and casts
//! query.rs  SELECT, WITH and set operations          from.rs  FROM
//! write.rs  INSERT, UPDATE, DELETE and MERGE
//! sql_json.rs  SQL/JSON syntax           xml.rs      XMLELEMENT and its kind
//! reference.rs  columns, rows and parameters         columns.rs  the names of columns after a change
//! ```

mod call;
mod columns;
mod defined;
mod expr;
mod from;
mod literal;
mod query;
mod reference;
mod sql_json;
mod write;
mod xml;

use crate::notes::Notes;
use crate::state::{Binder, STEP_UNITS};
use ::expr::{ParamTypes, Resolver};
use catalog::deparse::Names;
use catalog::routine::RoutineDescriptor;
use catalog::{Catalog, Oid};
use columns::ColumnNames;
use datum::ColumnType;
use std::collections::{HashMap, HashSet};
use syntax::Result;
use syntax::ast::{Expr as Ast, Query, Stmt};

/// Stands for a line break of the layout until the end, when the blanks before it are dropped. SQL text has none.
const BREAK: char = '\0';

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    Stored,
    Shown,
    /// Shown, with only the parentheses that PostgreSQL keeps when it is asked for `pretty`.
    Pretty,
}

/// What is printed.
#[derive(Clone, Copy)]
pub(crate) enum Tree<'t> {
    /// With the type that it is assigned to, if any.
    Expr(&'t Ast, Option<&'t ColumnType>),
    /// A domain's check.
    OverValue(&'t Ast),
    /// Over the row of this table. May have subqueries.
    Policy(&'t Ast, Oid),
    /// Over `old` and `new`.
    TriggerCondition(&'t Ast),
    /// After RETURN in a routine's body.
    Returned(&'t Ast, &'t RoutineDescriptor),
    /// In BEGIN ATOMIC.
    Statement(&'t Stmt, &'t RoutineDescriptor),
    /// With the names that a view gives its columns, if they are to be shown.
    Query(&'t Query, &'t [&'t str]),
}

struct Printer<'a> {
    notes: &'a Notes,
    resolver: &'a Resolver<'a>,
    /// The catalog that the tree was bound in.
    bound_in: &'a Catalog,
    /// The catalog whose names are printed.
    catalog: &'a Catalog,
    names: Names<'a>,
    style: Style,
    tree: Tree<'a>,
    indent: usize,
    qualifies_columns: bool,
    /// The names that AS gives in a select list whose columns are not qualified.
    output_aliases: HashSet<String>,
    /// The first pass has printed a key of ORDER BY or the like that one of those names would capture.
    has_captured_key: bool,
    /// Some FROM clause is in scope.
    has_tables: bool,
    /// Literals stay as they are, unless they name objects: those of old stored text may depend on the session.
    keeps_values: bool,
    /// Each name in FROM, with its relation unless it is an alias or has several.
    taken: HashMap<String, Option<Oid>>,
    aliases: HashSet<String>,
    /// The names of WITH queries.
    queries: HashSet<String>,
    columns: ColumnNames,
}

impl Printer<'_> {
    fn print(mut self) -> Result<String> {
        let text = match self.tree {
            Tree::Expr(ast, to) => self.assigned(ast, to)?,
            Tree::OverValue(ast) | Tree::TriggerCondition(ast) => self.assigned(ast, None)?,
            Tree::Policy(ast, table) => {
                let name = self.claim_name(table);
                self.taken.insert(name, None);
                self.in_two_passes(|p| p.assigned(ast, None))?
            }
            Tree::Returned(ast, _) => {
                format!("RETURN {}", self.in_two_passes(|p| p.assigned(ast, None))?)
            }
            Tree::Statement(statement, _) => {
                self.indented(1, |p| p.in_two_passes(|p| p.statement(statement)))?
            }
            Tree::Query(query, names) => self.in_two_passes(|p| Ok(p.query(query, names)?.0))?,
        };
        let lines: Vec<&str> = text.split(BREAK).map(|line| line.trim_end_matches(' ')).collect();
        let text = lines.join("\n");
        Ok(if self.style == Style::Stored { text.trim_start().to_owned() } else { text })
    }

    /// The first pass collects the names of the items of FROM and of their columns, which the text before them needs.
    fn in_two_passes(&mut self, print: impl Fn(&mut Self) -> Result<String>) -> Result<String> {
        print(self)?;
        print(self)
    }

    /// Prints a part of a statement that `has_tables` of its own.
    fn over_tables<T>(&mut self, has_tables: bool, inner: impl FnOnce(&mut Self) -> T) -> T {
        let around = self.has_tables;
        self.has_tables |= has_tables;
        let printed = inner(self);
        self.has_tables = around;
        printed
    }

    fn subquery(&mut self, query: &Query) -> Result<String> {
        let around = std::mem::replace(&mut self.qualifies_columns, true);
        let printed = self.query(query, &[]);
        self.qualifies_columns = around;
        Ok(printed?.0)
    }

    /// A new line, indented by `more` relative to the current level.
    fn line(&self, more: isize) -> String {
        format!("{BREAK}{}", " ".repeat(self.indent.saturating_add_signed(more)))
    }

    fn indented<T>(&mut self, by: usize, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.indent += by;
        let result = self.deeper(inner);
        self.indent -= by;
        result
    }

    fn deeper<T>(&mut self, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.resolver.ctx.charge(STEP_UNITS)?;
        plan::stack::with_stack(|| inner(self))
    }

    /// `a, b, c`.
    fn list<I: IntoIterator>(
        &mut self,
        items: I,
        mut each: impl FnMut(&mut Self, I::Item) -> Result<String>,
    ) -> Result<String> {
        let texts: Result<Vec<String>> = items.into_iter().map(|item| each(self, item)).collect();
        Ok(texts?.join(", "))
    }
}

pub(crate) fn print_tree(
    binder: &Binder<'_>,
    tree: Tree<'_>,
    notes: &Notes,
    catalog: &Catalog,
    names: Names<'_>,
    style: Style,
) -> Result<String> {
    // Its literals must not count as the statement's.
    let params = ParamTypes::default();
    let resolver = &Resolver::new(binder.resolver.ctx, &params);
    let (bound_in, taken, aliases) = (binder.context.catalog, HashMap::new(), HashSet::new());
    let text = Printer {
        notes,
        resolver,
        bound_in,
        catalog,
        names,
        style,
        tree,
        indent: 0,
        qualifies_columns: matches!(
            tree,
            Tree::Query(..) | Tree::Statement(..) | Tree::TriggerCondition(_)
        ),
        output_aliases: HashSet::new(),
        has_captured_key: false,
        has_tables: false,
        keeps_values: style == Style::Stored && binder.in_stored_text(),
        columns: ColumnNames::default(),
        taken,
        aliases,
        queries: HashSet::new(),
    }
    .print()?;
    // The constant holds the names of roles, and would not follow a rename.
    if style == Style::Stored && notes.has_acl_constant.get() {
        return Err(sql_error::SqlError::unsupported("a constant of type aclitem in a definition"));
    }
    Ok(text)
}
