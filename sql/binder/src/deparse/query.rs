//! Queries, in PostgreSQL's layout.

use super::call::direction;
use super::from::quoted_names;
use super::reference::is_star;
use super::{BREAK, Printer, Style, Tree};
use crate::notes::StarPart;
use crate::query::locking::words;
use crate::query::scalar::call::column_name;
use datum::keywords::quote_identifier;
use datum::{PgVersion, SqlType};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{
    CteBody, CteDef, Distinct, Expr as Ast, ExprKind, FromItem, GroupItem, Query, Select,
    SelectItem, SetExpr, With,
};
use syntax::locks::RowLockWait;
use syntax::options::SetOperator;

/// What each level of queries is indented by.
pub(super) const LEVEL: usize = 8;

/// A column of a query's result.
pub(super) struct Output {
    /// As the query itself calls it.
    name: String,
    /// `None` where ORDER BY and GROUP BY must name it by its position.
    sql: Option<String>,
}

impl Printer<'_> {
    /// `names` replace those of the result's columns.
    pub(super) fn query(&mut self, query: &Query, names: &[&str]) -> Result<(String, Vec<Output>)> {
        self.query_within(query, names, Some(&SqlType::Text))
    }

    /// `literals` is the type of bare literals in the select list, unless a set operation decides it.
    pub(super) fn query_within(
        &mut self,
        query: &Query,
        names: &[&str],
        literals: Option<&SqlType>,
    ) -> Result<(String, Vec<Output>)> {
        let qualifies = match self.tree {
            Tree::Query(view, _) => !(std::ptr::eq(view, query) && self.shows_bare_columns(view)),
            _ => self.qualifies_columns,
        };
        let around = std::mem::replace(&mut self.qualifies_columns, qualifies);
        let printed = self.clauses(query, names, literals);
        self.qualifies_columns = around;
        printed
    }

    /// PostgreSQL 18 does not qualify the columns of a view that reads one relation, except in its subqueries.
    fn shows_bare_columns(&self, view: &Query) -> bool {
        let SetExpr::Select(select) = &view.body else { return false };
        self.style != Style::Stored
            && !self.has_captured_key
            && self.names.types.is_some_and(|types| types.version == PgVersion::V18)
            && matches!(&select.from[..], [item] if !matches!(item, FromItem::Join { .. }))
    }

    fn clauses(
        &mut self,
        query: &Query,
        names: &[&str],
        literals: Option<&SqlType>,
    ) -> Result<(String, Vec<Output>)> {
        let mut sql = query.with.as_ref().map_or(Ok(String::new()), |with| self.with(with))?;
        let (body, outputs) = self.body(&query.body, names, literals)?;
        sql += &body;
        let has_tables = matches!(&query.body, SetExpr::Select(own) if !own.from.is_empty());
        let rest =
            self.over_tables(has_tables, |p| p.indented(LEVEL, |p| p.after_body(query, &outputs)))?;
        Ok((sql + &rest, outputs))
    }

    /// ORDER BY, LIMIT and FOR UPDATE.
    fn after_body(&mut self, query: &Query, outputs: &[Output]) -> Result<String> {
        let mut sql = String::new();
        if !query.order.is_empty() {
            let keys = self
                .list(&query.order, |p, item| Ok(p.key(&item.expr, outputs)? + direction(item)))?;
            sql += &format!("{}ORDER BY {keys}", self.line(-6));
        }
        if let Some(offset) = &query.offset {
            sql += &format!("{}OFFSET {}", self.line(-7), self.expr(offset)?.sql);
        }
        match &query.limit {
            Some(count) if query.with_ties => {
                sql += &format!(
                    "{}FETCH FIRST ({}) ROWS WITH TIES",
                    self.line(-7),
                    self.expr(count)?.sql
                )
            }
            Some(count) => sql += &format!("{}LIMIT {}", self.line(-7), self.expr(count)?.sql),
            None => {}
        }
        for clause in &query.locking {
            let of = self.list(&clause.of, |p, name| Ok(p.locked_name(name.name())))?;
            let wait = match clause.wait {
                RowLockWait::Wait => "",
                RowLockWait::NoWait => " NOWAIT",
                RowLockWait::SkipLocked => " SKIP LOCKED",
            };
            sql += &format!(
                "{}{}{}{of}{wait}",
                self.line(-7),
                words(clause),
                if of.is_empty() { "" } else { " OF " }
            );
        }
        Ok(sql)
    }

    pub(super) fn with(&mut self, with: &With) -> Result<String> {
        let ctes = self.indented(LEVEL, |p| {
            p.list(&with.ctes, |p, cte| {
                let body = match &cte.body {
                    CteBody::Query(query) => p.query(query, &[])?.0,
                    _ if !matches!(p.tree, Tree::Statement(..)) => {
                        let message = "views must not contain data-modifying statements in WITH";
                        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
                    }
                    CteBody::Insert(insert) => p.insert(insert)?,
                    CteBody::Update(update) => p.update(update)?,
                    CteBody::Delete(delete) => p.delete(delete)?,
                    CteBody::Merge(merge) => p.merge(merge)?,
                };
                let materialized = cte
                    .materialized
                    .map_or("", |is| if is { "MATERIALIZED " } else { "NOT MATERIALIZED " });
                let name = p.query_name(&cte.name, &cte.columns);
                let traversal = p.traversal(cte)?;
                Ok(format!("{name} AS {materialized}({0}{body}{0}){traversal}", p.line(0)))
            })
        })?;
        Ok(format!(
            " WITH {}{ctes}{}",
            if with.recursive { "RECURSIVE " } else { "" },
            self.line(0)
        ))
    }

    /// SEARCH and CYCLE.
    fn traversal(&mut self, cte: &CteDef) -> Result<String> {
        let mut sql = String::new();
        if let Some(search) = &cte.search {
            let order = if search.is_breadth_first { "BREADTH" } else { "DEPTH" };
            let (columns, sequence) =
                (quoted_names(&search.columns).join(", "), quote_identifier(&search.sequence.name));
            sql += &format!(" SEARCH {order} FIRST BY {columns} SET {sequence}");
        }
        if let Some(cycle) = &cte.cycle {
            let (columns, mark) =
                (quoted_names(&cycle.columns).join(", "), quote_identifier(&cycle.mark.name));
            sql += &format!(" CYCLE {columns} SET {mark}");
            if let Some(values) = &cycle.values {
                sql += &format!(
                    " TO {} DEFAULT {}",
                    self.expr(&values[0])?.sql,
                    self.expr(&values[1])?.sql
                );
            }
            sql += &format!(" USING {}", quote_identifier(&cycle.path.name));
        }
        Ok(sql)
    }

    fn body(
        &mut self,
        body: &SetExpr,
        names: &[&str],
        literals: Option<&SqlType>,
    ) -> Result<(String, Vec<Output>)> {
        match body {
            SetExpr::Select(select) => self.over_tables(!select.from.is_empty(), |p| {
                p.indented(LEVEL, |p| p.select(select, names, literals))
            }),
            SetExpr::Values(rows) => self.values(rows, names),
            SetExpr::Nested(query) => {
                let (sql, outputs) = self.deeper(|p| p.query_within(query, names, literals))?;
                Ok((format!("({sql})"), by_position(outputs)))
            }
            SetExpr::SetOp { op, all, left, right, .. } => {
                let mut side = |side: &SetExpr, names: &[&str], is_left: bool| {
                    let (sql, outputs) = self.deeper(|p| p.body(side, names, None))?;
                    let is_clear = match side {
                        SetExpr::SetOp { op: own, all: own_all, .. } => {
                            is_left && own == op && own_all == all
                        }
                        _ => true,
                    };
                    Ok::<_, SqlError>((if is_clear { sql } else { format!("({sql})") }, outputs))
                };
                let ((left, outputs), (right, _)) =
                    (side(left, names, true)?, side(right, names, false)?);
                let word = match op {
                    SetOperator::Union => "UNION",
                    SetOperator::Intersect => "INTERSECT",
                    SetOperator::Except => "EXCEPT",
                };
                let all = if *all { " ALL" } else { "" };
                Ok((format!("{left}{0}{word}{all}{0}{right}", self.line(0)), by_position(outputs)))
            }
        }
    }

    fn values(&mut self, rows: &[Vec<Ast>], names: &[&str]) -> Result<(String, Vec<Output>)> {
        let common = |column: usize| {
            let types = rows.iter().map(|row| Some(self.type_of(row.get(column)?).into()));
            let types: Vec<datum::ColumnType> = types.collect::<Option<_>>()?;
            if types.iter().all(|own| own.ty == SqlType::Unknown) {
                return (self.style != Style::Stored).then_some(SqlType::Text);
            }
            Some(self.resolver.common_type_of("VALUES", &types).ok()?.ty)
        };
        let has_star = rows.iter().flatten().any(is_star);
        let mut width = rows.first().filter(|_| !has_star).map_or(0, Vec::len);
        let types: Vec<Option<SqlType>> = (0..width).map(common).collect();
        let sql = self.list(rows, |p, row| {
            let to = |at: usize| types.get(at).and_then(Option::as_ref);
            let row = p.items(row, |p, at, ast| Ok(p.converted(ast, to(at))?.sql))?;
            width = row.len();
            Ok(format!("({})", row.join(",")))
        })?;
        let outputs: Vec<_> =
            (1..=width).map(|n| Output { name: format!("column{n}"), sql: None }).collect();
        if outputs.iter().zip(names).all(|(output, name)| output.name == *name) {
            return Ok((format!(" VALUES {sql}"), outputs));
        }
        let named = outputs
            .iter()
            .zip(names)
            .map(|(output, name)| format!("{} AS {}", output.name, quote_identifier(name)));
        Ok((
            format!(
                " SELECT {} FROM (VALUES {sql}) \"*VALUES*\"",
                Vec::from_iter(named).join(", ")
            ),
            outputs,
        ))
    }

    fn select(
        &mut self,
        select: &Select,
        names: &[&str],
        literals: Option<&SqlType>,
    ) -> Result<(String, Vec<Output>)> {
        let (items, outputs) = self.select_list(&select.items, names, literals)?;
        let mut sql = match &select.distinct {
            None => " SELECT".to_owned(),
            Some(Distinct::All) => " SELECT DISTINCT".to_owned(),
            Some(Distinct::On(keys)) => {
                format!(" SELECT DISTINCT ON ({})", self.list(keys, |p, key| p.key(key, &outputs))?)
            }
        };
        sql += &items;
        sql += &self.sources("FROM", &select.from)?;
        sql += &self.filter(select.filter.as_ref())?;
        if !select.group.is_empty() {
            let keys = self.list(&select.group, |p, item| p.group_item(item, &outputs))?;
            sql += &format!(
                "{}GROUP BY {}{keys}",
                self.line(-6),
                if select.group_distinct { "DISTINCT " } else { "" }
            );
        }
        if let Some(having) = &select.having {
            sql += &format!(
                "{}HAVING {}",
                self.line(-7),
                self.converted(having, Some(&SqlType::Bool))?.sql
            );
        }
        if !select.windows.is_empty() {
            let windows = self.list(&select.windows, |p, (name, window)| {
                Ok(format!("{} AS {}", quote_identifier(&name.name), p.window(window)?))
            })?;
            sql += &format!("{}WINDOW {windows}", self.line(-6));
        }
        Ok((sql, outputs))
    }

    /// The WHERE clause, if there is a condition.
    pub(super) fn filter(&mut self, condition: Option<&Ast>) -> Result<String> {
        let Some(condition) = condition else { return Ok(String::new()) };
        let condition = self.converted(condition, Some(&SqlType::Bool))?.sql;
        Ok(format!("{}WHERE {condition}", self.line(-6)))
    }

    /// The items as they are printed, and the columns that they give.
    pub(super) fn select_list(
        &mut self,
        items: &[SelectItem],
        names: &[&str],
        literals: Option<&SqlType>,
    ) -> Result<(String, Vec<Output>)> {
        let (mut texts, mut outputs) = (Vec::new(), Vec::new());
        // A `*` that stays has an unknown number of columns, so later ones have no known position.
        let mut names = names;
        for item in items {
            let Some(columns) = self.columns_of(item, literals)? else {
                texts.push(self.unexpanded(item)?);
                names = &[];
                continue;
            };
            for (output, sql, own_name) in columns {
                let name = names.get(outputs.len()).copied().unwrap_or(&output.name);
                let is_nameless =
                    name == "?column?" && names.is_empty() && self.style != Style::Stored;
                if !self.qualifies_columns && own_name.as_deref() != Some(name) {
                    self.output_aliases.insert(quote_identifier(name).into_owned());
                }
                texts.push(match is_nameless || own_name.as_deref() == Some(name) {
                    true => sql,
                    false => format!("{sql} AS {}", quote_identifier(name)),
                });
                outputs.push(output);
            }
        }
        let mut sql = String::new();
        for (at, item) in texts.iter().enumerate() {
            let separator = if at > 0 { "," } else { "" };
            let space =
                if at == 0 || item.starts_with(BREAK) { " ".to_owned() } else { self.line(-4) };
            sql += &format!("{separator}{space}{item}");
        }
        Ok((sql, outputs))
    }

    /// Each column of an item: with its text, and the name that this text has by itself if it is a column.
    fn columns_of(
        &mut self,
        item: &SelectItem,
        literals: Option<&SqlType>,
    ) -> Result<Option<Vec<(Output, String, Option<String>)>>> {
        let column = |name: &str, sql: String, own: Option<String>| {
            (Output { name: name.to_owned(), sql: Some(sql.clone()) }, sql, own)
        };
        let fields = |fields: Vec<(String, String)>| {
            fields.into_iter().map(|(name, sql)| column(&name, sql, None)).collect()
        };
        Ok(match item {
            SelectItem::Star { pos, .. } => match self.notes.stars.get(pos) {
                Some(sources) => Some(
                    sources
                        .iter()
                        .map(|own| column(&own.name, self.column(own), Some(self.column_name(own))))
                        .collect(),
                ),
                None => self.variable_fields(*pos).map(fields),
            },
            SelectItem::Expr { expr: Ast { kind: ExprKind::FieldStar(record), .. }, .. } => {
                self.record_fields(record)?.map(fields)
            }
            SelectItem::Expr { expr, alias } => {
                let is_literal = matches!(expr.kind, ExprKind::Str(_) | ExprKind::Null);
                let sql = self.converted(expr, literals.filter(|_| is_literal))?.sql;
                let sql = self.kept_whole(expr, sql);
                let name =
                    alias.as_ref().map_or_else(|| column_name(expr), |alias| alias.name.clone());
                let note = self.notes.of(expr);
                let source = note.and_then(|note| note.column.as_ref());
                let (mut output, sql, own) =
                    column(&name, sql, source.map(|source| self.column_name(source)));
                // A constant would be read as a position, and a subquery as one of its own.
                if source.is_none()
                    && (self.style == Style::Stored || note.is_none_or(|note| !note.reads_columns))
                {
                    output.sql = None;
                }
                Some(vec![(output, sql, own)])
            }
        })
    }

    fn unexpanded(&mut self, item: &SelectItem) -> Result<String> {
        match item {
            SelectItem::Star { pos, .. } if let Some(parts) = self.notes.open_stars.get(pos) => {
                self.list(parts, |p, part| {
                    Ok(match part {
                        StarPart::Column(own) => {
                            format!("{} AS {}", p.column(own), quote_identifier(&own.name))
                        }
                        StarPart::All(table) => format!("{}.*", p.qualifier(table)),
                    })
                })
            }
            SelectItem::Star { qualifier, .. } => Ok(qualifier.last().map_or_else(
                || "*".to_owned(),
                |table| format!("{}.*", self.locked_name(&table.name)),
            )),
            SelectItem::Expr { expr, .. } => Ok(self.expr(expr)?.sql),
        }
    }

    /// An item of ORDER BY, GROUP BY or DISTINCT ON. The binder has noted only those that are no output column.
    fn key(&mut self, ast: &Ast, outputs: &[Output]) -> Result<String> {
        let sql = self.key_text(ast, outputs)?;
        self.has_captured_key |= !self.qualifies_columns && self.output_aliases.contains(&sql);
        Ok(sql)
    }

    fn key_text(&mut self, ast: &Ast, outputs: &[Output]) -> Result<String> {
        let position = match &ast.kind {
            ExprKind::Int(digits) if self.style == Style::Stored => return Ok(digits.clone()),
            ExprKind::Int(digits) => return Ok(self.numbered(digits, outputs)),
            ExprKind::Column(parts) if self.notes.of(ast).is_none() => match parts.as_slice() {
                [name] => outputs.iter().position(|output| output.name == name.name),
                _ => None,
            },
            _ => None,
        };
        if let Some(at) = position.filter(|_| !self.notes.has_open_star) {
            return Ok(output_key(at, outputs));
        }
        let sql = self.expr(ast)?.sql;
        Ok(if sql.bytes().all(|byte| byte.is_ascii_digit()) {
            format!("{sql}::integer")
        } else {
            sql
        })
    }

    fn numbered(&self, digits: &str, outputs: &[Output]) -> String {
        let at = digits.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
        let at = at.filter(|at| *at < outputs.len() && !self.notes.has_open_star);
        at.map_or_else(|| digits.to_owned(), |at| output_key(at, outputs))
    }

    fn group_item(&mut self, item: &GroupItem, outputs: &[Output]) -> Result<String> {
        let keys = |p: &mut Self, keys: &[Ast]| p.list(keys, |p, key| p.key(key, outputs));
        let groups = |p: &mut Self, groups: &[Vec<Ast>]| {
            p.list(groups, |p, group| {
                let sql = keys(p, group)?;
                // Releases before format 8 read a leading parenthesis as that of a list.
                let is_misread = p.style == Style::Stored && sql.starts_with('(');
                Ok(if group.len() == 1 && !is_misread { sql } else { format!("({sql})") })
            })
        };
        Ok(match item {
            GroupItem::Expr(ast) => self.key(ast, outputs)?,
            GroupItem::Empty => "()".to_owned(),
            GroupItem::Rollup(list) => format!("ROLLUP({})", groups(self, list)?),
            GroupItem::Cube(list) => format!("CUBE({})", groups(self, list)?),
            GroupItem::Sets(sets) => format!(
                "GROUPING SETS ({})",
                self.list(sets, |p, set| p.deeper(|p| p.group_item(set, outputs)))?
            ),
            GroupItem::List(list) => format!("({})", keys(self, list)?),
        })
    }
}

/// An output column by its expression, or by its position where an earlier one has the same expression or another one has
/// that expression as its name.
fn output_key(at: usize, outputs: &[Output]) -> String {
    let is_first = outputs[..at].iter().all(|earlier| earlier.sql != outputs[at].sql);
    let is_name = |sql: &String| {
        outputs
            .iter()
            .any(|own| quote_identifier(&own.name) == *sql && own.sql.as_ref() != Some(sql))
    };
    outputs[at]
        .sql
        .clone()
        .filter(|sql| is_first && !is_name(sql))
        .unwrap_or_else(|| (at + 1).to_string())
}

fn by_position(outputs: Vec<Output>) -> Vec<Output> {
    outputs.into_iter().map(|output| Output { sql: None, ..output }).collect()
}
