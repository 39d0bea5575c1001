//! The items of FROM, and the names that qualify their columns.

use super::notes::Qualifier;
use super::{Printer, Style};
use crate::ast::{
    ColumnDefItem, FromItem, Ident, JoinCondition, JoinType, ObjectName, SampleClause, TableAlias,
};
use crate::bind::call::column_name;
use crate::error::Result;
use catalog::Oid;
use datum::SqlType;
use datum::keywords::quote_identifier;

impl Printer<'_> {
    pub(super) fn source(&mut self, item: &FromItem) -> Result<String> {
        self.deeper(|p| match item {
            FromItem::Table { name, only, alias, sample } => {
                let only = if *only { "ONLY " } else { "" };
                Ok(format!("{only}{}", p.table(name, alias.as_ref(), sample.as_ref())?))
            }
            FromItem::Query { lateral, query, alias, .. } => {
                let lateral = if *lateral { "LATERAL " } else { "" };
                Ok(format!("{lateral}({}){}", p.query(query, &[])?.0, p.alias(alias.as_ref())))
            }
            FromItem::Function { calls, ordinality, alias, columns, .. } => {
                let texts = p.list(calls, |p, (call, own)| {
                    let own = if own.is_empty() {
                        String::new()
                    } else {
                        format!(" AS {}", p.column_definitions(own)?)
                    };
                    Ok(p.expr(call)?.sql + &own)
                })?;
                let is_plain = matches!(calls.as_slice(), [(_, own)] if own.is_empty());
                let mut sql = if is_plain { texts } else { format!("ROWS FROM({texts})") };
                sql += if *ordinality { " WITH ORDINALITY" } else { "" };
                let own =
                    calls.first().map(|(call, _)| Ident { name: column_name(call), pos: call.pos });
                let own = own.map(|name| TableAlias { name, columns: Vec::new() });
                sql += &p.alias(alias.as_ref().or(own.as_ref()));
                Ok(if columns.is_empty() { sql } else { sql + &p.column_definitions(columns)? })
            }
            FromItem::Join { kind, left, right, condition, alias, pos } => {
                let is_nested = matches!(**right, FromItem::Join { alias: None, .. })
                    && p.style == Style::Pretty;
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
                Ok(if p.style == Style::Pretty && alias.is_none() {
                    sql
                } else {
                    format!("({sql}){}", p.alias(alias.as_ref()))
                })
            }
        })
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
                format!(" USING ({merged}) AS {}", self.with_columns(alias, &[]))
            }
            JoinCondition::Natural if merged.is_empty() => " ON TRUE".to_owned(),
            JoinCondition::Using { .. } | JoinCondition::Natural => format!(" USING ({merged})"),
        })
    }

    fn table(
        &mut self,
        name: &ObjectName,
        alias: Option<&TableAlias>,
        sample: Option<&SampleClause>,
    ) -> Result<String> {
        let noted = self.notes.relations.get(&name.pos()).copied();
        let Some((oid, relation)) =
            noted.and_then(|oid| Some((oid, self.catalog.relation_by_oid(oid)?)))
        else {
            return Ok(quote_identifier(name.name()).into_owned() + &self.alias(alias));
        };
        let own = relation.name().to_owned();
        // A WITH query of the same name would hide it.
        let mut sql = match self.taken.get(&own) {
            Some(None) => catalog::deparse::qualified(self.catalog, relation.schema(), &own),
            _ => self.names.relation(self.catalog, oid).unwrap_or_default(),
        };
        match alias {
            Some(alias) => {
                let column = |(at, column): (usize, &Ident)| Ident {
                    name: self.renamed(oid, at, &column.name).to_owned(),
                    pos: 0,
                };
                let columns: Vec<Ident> = alias.columns.iter().enumerate().map(column).collect();
                sql += &format!(" {}", self.with_columns(&alias.name, &columns));
            }
            None => {
                let known = self.taken.entry(own.clone()).or_insert(Some(oid));
                *known = known.filter(|known| *known == oid);
                let qualifier = self.qualifier(&Qualifier::Relation(oid));
                if qualifier != quote_identifier(&own) {
                    sql += &format!(" {qualifier}");
                }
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

    /// A relation without an alias goes by its name, unless something else in the query does.
    pub(super) fn qualifier(&self, qualifier: &Qualifier) -> String {
        let oid: Oid = match qualifier {
            Qualifier::Alias(alias) => return quote_identifier(alias).into_owned(),
            Qualifier::Relation(oid) => *oid,
        };
        let name =
            self.catalog.relation_by_oid(oid).map(|own| own.name().to_owned()).unwrap_or_default();
        if self.taken.get(&name) != Some(&None) {
            return quote_identifier(&name).into_owned();
        }
        let mut relations =
            Vec::from_iter(self.notes.relations.iter().map(|(pos, oid)| (*pos, *oid)));
        relations.sort_unstable();
        let number = 1 + relations.iter().position(|(_, own)| *own == oid).unwrap_or(0);
        let stem = &name[..name.floor_char_boundary(48)];
        let mut alias = format!("{stem}_{number}");
        while self.taken.contains_key(&alias) {
            alias.push('_');
        }
        quote_identifier(&alias).into_owned()
    }

    /// What FOR UPDATE OF, and a `*` that is not spelled out, must call the item of FROM that they called `name`.
    pub(super) fn locked_name(&self, name: &str) -> String {
        let was_called =
            |oid: &&Oid| self.bound_in.relation_by_oid(**oid).is_some_and(|own| own.name() == name);
        let is_alias = self.aliases.contains(name);
        match self.notes.relations.values().filter(|_| !is_alias).filter(was_called).min() {
            Some(oid) => self.qualifier(&Qualifier::Relation(*oid)),
            None => quote_identifier(name).into_owned(),
        }
    }

    fn alias(&mut self, alias: Option<&TableAlias>) -> String {
        alias.map_or_else(String::new, |alias| {
            format!(" {}", self.with_columns(&alias.name, &alias.columns))
        })
    }

    /// `name(a, b)`, for an alias or a WITH query.
    pub(super) fn with_columns(&mut self, name: &Ident, columns: &[Ident]) -> String {
        self.taken.insert(name.name.clone(), None);
        self.aliases.insert(name.name.clone());
        let (name, columns) = (
            quote_identifier(&name.name),
            Vec::from_iter(columns.iter().map(|c| quote_identifier(&c.name))),
        );
        if columns.is_empty() {
            name.into_owned()
        } else {
            format!("{name}({})", columns.join(", "))
        }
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
