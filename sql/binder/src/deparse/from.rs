//! The items of FROM, and the names that qualify their columns.

use super::columns::numbered;
use super::{Printer, Style, Tree};
use crate::notes::Qualifier;
use crate::query::scalar::call::column_name;
use catalog::Oid;
use datum::SqlType;
use datum::keywords::quote_identifier;
use std::collections::BTreeSet;
use syntax::Result;
use syntax::ast::{
    ColumnDefItem, Expr as Ast, ExprKind, FromItem, Ident, JoinCondition, JoinType, JsonKind,
    ObjectName, Pos, SampleClause, TableAlias,
};

impl Printer<'_> {
    /// The clause that begins with `keyword`, if it has `items`.
    pub(super) fn sources(&mut self, keyword: &str, items: &[FromItem]) -> Result<String> {
        let mut sql = String::new();
        for (at, item) in items.iter().enumerate() {
            let start = if at == 0 {
                format!("{}{keyword} ", self.line(-5))
            } else {
                format!(",{}", self.line(-4))
            };
            sql += &(start + &self.source(item)?);
        }
        Ok(sql)
    }

    fn source(&mut self, item: &FromItem) -> Result<String> {
        self.deeper(|p| match item {
            FromItem::Table { name, only, alias, sample } => {
                let only = if *only { "ONLY " } else { "" };
                Ok(format!("{only}{}", p.table(name, alias.as_ref(), sample.as_ref())?))
            }
            FromItem::Query { lateral, query, alias, .. } => {
                let lateral = if *lateral { "LATERAL " } else { "" };
                Ok(format!("{lateral}({}){}", p.query(query, &[])?.0, p.alias(alias.as_ref())))
            }
            FromItem::Function { calls, ordinality, alias, columns, pos } => {
                let mut sql = p.functions(calls)?;
                if p.is_lateral_json_table(calls) {
                    sql.insert_str(0, "LATERAL ");
                }
                sql += if *ordinality { " WITH ORDINALITY" } else { "" };
                Ok(sql + &p.function_alias(calls, alias.as_ref(), columns, *pos)?)
            }
            FromItem::Join { kind, left, right, condition, alias, pos } => {
                let is_nested = matches!(**right, FromItem::Join { alias: None, .. })
                    && p.style == Style::Pretty;
                let changed_before = p.columns.changed_items;
                let (left, right) = (p.source(left)?, p.source(right)?);
                let right = if is_nested { format!("({right})") } else { right };
                let words = match kind {
                    JoinType::Cross => "CROSS JOIN",
                    JoinType::Inner => "JOIN",
                    JoinType::Left => "LEFT JOIN",
                    JoinType::Right => "RIGHT JOIN",
                    JoinType::Full => "FULL JOIN",
                };
                let sql = format!(
                    "{left}{}{words} {right}{}",
                    p.line(-3),
                    p.join_condition(condition, *pos)?
                );
                if let Some(alias) =
                    alias.as_ref().filter(|_| p.columns.changed_items > changed_before)
                    && let Some(sql) = p.join_as_subquery(&sql, alias)
                {
                    return Ok(sql);
                }
                Ok(if p.style == Style::Pretty && alias.is_none() {
                    sql
                } else {
                    format!("({sql}){}", p.alias(alias.as_ref()))
                })
            }
        })
    }

    fn functions(&mut self, calls: &[(Ast, Vec<ColumnDefItem>)]) -> Result<String> {
        let (mut texts, mut arrays) = (Vec::new(), Vec::new());
        for (ast, columns) in calls {
            match &ast.kind {
                // PostgreSQL shows each array of an `unnest` as a call of its own.
                ExprKind::Call(call)
                    if self.style != Style::Stored
                        && columns.is_empty()
                        && call.name.name() == "unnest"
                        && !self.notes.routines.contains_key(&call.name.pos()) =>
                {
                    for arg in &call.args {
                        let array = self.expr(&arg.value)?.sql;
                        texts.push(format!("unnest({array})"));
                        arrays.push(array);
                    }
                }
                _ if columns.is_empty() => texts.push(self.expr(ast)?.sql),
                _ => {
                    let call = self.expr(ast)?.sql;
                    texts.push(format!("{call} AS {}", self.column_definitions(columns)?));
                }
            }
        }
        Ok(match calls {
            _ if arrays.len() > 1 && arrays.len() == texts.len() => {
                format!("UNNEST({})", arrays.join(", "))
            }
            [(_, columns)] if columns.is_empty() => texts.concat(),
            _ => format!("ROWS FROM({})", texts.join(", ")),
        })
    }

    fn is_lateral_json_table(&self, calls: &[(Ast, Vec<ColumnDefItem>)]) -> bool {
        let [(Ast { kind: ExprKind::Call(call), .. }, _)] = calls else { return false };
        call.json.as_ref().is_some_and(|json| matches!(json.kind, JsonKind::Table(_)))
            && call
                .args
                .iter()
                .filter_map(|arg| self.notes.of(&arg.value))
                .any(|own| own.reads_columns)
    }

    /// The alias of a join names its columns by position or by their own names. A subquery keeps both as they were bound.
    fn join_as_subquery(&mut self, join: &str, alias: &TableAlias) -> Option<String> {
        let sources = self.notes.stars.get(&alias.name.pos)?.iter().enumerate();
        let columns = sources.filter_map(|(at, source)| {
            let name = alias.columns.get(at).map_or(&source.name, |given| &given.name);
            // The other columns can still be dropped.
            let is_needed = self.notes.reads(alias.name.pos, name) && !self.is_dropped(source);
            is_needed.then(|| format!("{} AS {}", self.column(source), quote_identifier(name)))
        });
        let columns = Vec::from_iter(columns).join(", ");
        Some(format!(
            "LATERAL (SELECT {columns} FROM {join}) {}",
            self.item_alias(&alias.name, &[])
        ))
    }

    fn function_alias(
        &mut self,
        calls: &[(Ast, Vec<ColumnDefItem>)],
        alias: Option<&TableAlias>,
        definitions: &[ColumnDefItem],
        pos: Pos,
    ) -> Result<String> {
        let own = || Ident {
            name: calls.first().map(|own| column_name(&own.0)).unwrap_or_default(),
            pos,
        };
        let name = alias.map_or_else(own, |alias| alias.name.clone());
        if !definitions.is_empty() {
            let alias = self.item_alias(&name, &[]);
            return Ok(format!(" {alias}{}", self.column_definitions(definitions)?));
        }
        // Beside other functions, a routine gives its own name to its column.
        let is_routine = |(ast, _): &(Ast, _)| matches!(&ast.kind, ExprKind::Call(call) if self.notes.routines.contains_key(&call.name.pos()));
        let given = alias.map_or(&[][..], |alias| &alias.columns);
        let kept =
            if calls.len() > 1 && calls.iter().any(is_routine) { usize::MAX } else { given.len() };
        let columns = Some(self.function_aliases(name.pos, kept)).filter(|own| !own.is_empty());
        Ok(format!(" {}", self.item_alias(&name, &columns.unwrap_or_else(|| quoted_names(given)))))
    }

    fn join_condition(&mut self, condition: &JoinCondition, pos: u32) -> Result<String> {
        let merged =
            self.notes.merged.get(&pos).into_iter().flatten().map(|name| quote_identifier(name));
        let merged = Vec::from_iter(merged).join(", ");
        Ok(match condition {
            JoinCondition::None => String::new(),
            JoinCondition::On(ast) => {
                match (self.converted(ast, Some(&SqlType::Bool))?.sql, self.style) {
                    (sql, Style::Shown) => format!(" ON ({sql})"),
                    (sql, Style::Stored | Style::Pretty) => format!(" ON {sql}"),
                }
            }
            JoinCondition::Using { alias: Some(alias), .. } => {
                format!(" USING ({merged}) AS {}", self.item_alias(alias, &[]))
            }
            JoinCondition::Natural if merged.is_empty() => " ON TRUE".to_owned(),
            JoinCondition::Using { .. } | JoinCondition::Natural => match self.using_alias(pos) {
                Some(alias) => format!(" USING ({merged}) AS {alias}"),
                None => format!(" USING ({merged})"),
            },
        })
    }

    /// An alias for the merged columns of a join, if another column has the name of one that is read.
    fn using_alias(&self, join: Pos) -> Option<String> {
        let is_captured =
            self.notes.bare.get(&join)?.iter().any(|own| self.columns.new.contains(own));
        (is_captured || self.notes.ambiguous_joins.contains(&join)).then(|| {
            let number = self.notes.bare.keys().filter(|other| **other <= join).count();
            numbered("merged", number, |name| self.taken.contains_key(name))
        })
    }

    fn table(
        &mut self,
        name: &ObjectName,
        alias: Option<&TableAlias>,
        sample: Option<&SampleClause>,
    ) -> Result<String> {
        let noted = self.notes.relations.get(&name.pos()).copied();
        let item = name.parts.last().map_or(0, |own| own.pos);
        let Some((oid, relation)) =
            noted.and_then(|oid| Some((oid, self.catalog.relation_by_oid(oid)?)))
        else {
            let own = quote_identifier(name.name()).into_owned();
            let called = self.qualifier(&Qualifier::Alias(name.name().to_owned(), Some(item)));
            return Ok(match alias {
                None if called != own => format!("{own} {called}"),
                alias => own + &self.alias(alias),
            });
        };
        // A WITH query of the same name would hide it.
        let mut sql = if self.queries.contains(relation.name()) {
            catalog::deparse::qualified(self.catalog, relation.schema(), relation.name())
        } else {
            self.names.relation(self.catalog, oid).unwrap_or_default()
        };
        if let Some(alias) = alias {
            let columns = self.relation_aliases(alias.name.pos, oid, &alias.columns);
            sql += &format!(" {}", self.item_alias(&alias.name, &columns));
        } else {
            let (own, columns) = (self.claim_name(oid), self.relation_aliases(item, oid, &[]));
            let qualifier = self.qualifier(&Qualifier::Relation(oid, Some(item)));
            if qualifier != quote_identifier(&own) || !columns.is_empty() {
                sql += &format!(" {}", with_list(qualifier, &columns));
            }
        }
        if let Some(sample) = sample {
            sql += &format!(
                " TABLESAMPLE {} ({})",
                sample.method.name,
                self.exprs(&sample.args, None)?
            );
            if let Some(seed) = &sample.seed {
                sql += &format!(" REPEATABLE ({})", self.expr(seed)?.sql);
            }
        }
        Ok(sql)
    }

    /// Records that a relation without an alias goes by its own name, and returns that.
    pub(super) fn claim_name(&mut self, oid: Oid) -> String {
        let name = self.relation_name(oid);
        let known = self.taken.entry(name.clone()).or_insert(Some(oid));
        *known = known.filter(|known| *known == oid);
        name
    }

    fn relations_named(&self, name: &str) -> BTreeSet<Oid> {
        self.notes
            .relations
            .values()
            .copied()
            .filter(|oid| self.relation_name(*oid) == name)
            .collect()
    }

    fn relation_name(&self, oid: Oid) -> String {
        self.catalog.relation_by_oid(oid).map(|own| own.name().to_owned()).unwrap_or_default()
    }

    /// An item of FROM goes by its alias or its name, unless something else in the query must. Empty for a merged
    /// column that its bare name finds.
    pub(super) fn qualifier(&self, qualifier: &Qualifier) -> String {
        let (name, number) = match qualifier {
            Qualifier::Merged(join) => return self.using_alias(*join).unwrap_or_default(),
            Qualifier::Alias(alias, None) => (alias.clone(), None),
            Qualifier::Alias(alias, Some(item)) => {
                let hides_row = matches!(self.tree, Tree::Policy(_, table) if self.relation_name(table) == *alias);
                let earlier = self.notes.hiding.range(..=item).filter(|(_, own)| *own == alias);
                let rank = if self.notes.hiding.contains_key(item) { earlier.count() } else { 0 };
                let number = usize::from(hides_row) + rank;
                // The numbers of aliases come after those of relations.
                (alias.clone(), (number > 0).then(|| self.relations_named(alias).len() + number))
            }
            Qualifier::Relation(oid, item) => {
                let name = self.relation_name(*oid);
                let is_shared = item.is_some() && self.taken.get(&name) == Some(&None);
                let number = is_shared.then(|| self.relations_named(&name).range(..=oid).count());
                (name, number)
            }
        };
        match number {
            Some(number) => {
                quote_identifier(&numbered(&name, number, |own| self.taken.contains_key(own)))
                    .into_owned()
            }
            None => quote_identifier(&name).into_owned(),
        }
    }

    /// What FOR UPDATE OF, and a `*` that is not spelled out, must call the item of FROM that they called `name`.
    pub(super) fn locked_name(&self, name: &str) -> String {
        let was_called =
            |oid: &&Oid| self.bound_in.relation_by_oid(**oid).is_some_and(|own| own.name() == name);
        let is_alias = self.aliases.contains(name);
        match self.notes.relations.values().filter(|_| !is_alias).filter(was_called).min() {
            Some(oid) => self.qualifier(&Qualifier::Relation(*oid, Some(0))),
            None => quote_identifier(name).into_owned(),
        }
    }

    fn alias(&mut self, alias: Option<&TableAlias>) -> String {
        alias.map_or_else(String::new, |alias| {
            format!(" {}", self.item_alias(&alias.name, &quoted_names(&alias.columns)))
        })
    }

    /// `name(a, b)`, for an item of FROM.
    pub(super) fn item_alias(&mut self, name: &Ident, columns: &[String]) -> String {
        self.take_name(name);
        with_list(self.qualifier(&Qualifier::Alias(name.name.clone(), Some(name.pos))), columns)
    }

    /// The same for a WITH query.
    pub(super) fn query_name(&mut self, name: &Ident, columns: &[Ident]) -> String {
        self.take_name(name);
        self.queries.insert(name.name.clone());
        with_list(quote_identifier(&name.name).into_owned(), &quoted_names(columns))
    }

    fn take_name(&mut self, name: &Ident) {
        self.taken.insert(name.name.clone(), None);
        self.aliases.insert(name.name.clone());
    }

    fn column_definitions(&mut self, columns: &[ColumnDefItem]) -> Result<String> {
        let column = |p: &mut Self, column: &ColumnDefItem| {
            Ok(format!(
                "{} {}",
                quote_identifier(&column.name.name),
                p.type_name(&p.type_named(&column.ty)?)
            ))
        };
        Ok(format!("({})", self.list(columns, column)?))
    }
}

pub(super) fn quoted_names(names: &[Ident]) -> Vec<String> {
    names.iter().map(|own| quote_identifier(&own.name).into_owned()).collect()
}

fn with_list(name: String, columns: &[String]) -> String {
    if columns.is_empty() { name } else { format!("{name}({})", columns.join(", ")) }
}
