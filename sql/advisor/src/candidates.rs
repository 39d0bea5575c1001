//! The indexes that could meet a need.
//!
//! An ordered index begins with the keys that have one value. Those that most statements fix come first, so that one index serves
//! several statements by its prefixes. Then follows the wanted order, or one list or range.

use crate::input::Author;
use crate::needs::{Key, Need, Ordered, Search, owner_trusts};
use crate::planner::{Parsed, Planner};
use crate::workload::Statement;
use catalog::deparse::{Names, qualified};
use catalog::{Catalog, Oid, Rights, TableDescriptor};
use datum::keywords::quote_identifier;
use plan::{DdlPlan, Plan};
use schema_changes::hypothetical::Hypothetical;
use sql_error::{SqlError, SqlResult};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const EQUAL_KEYS_MAX: usize = 4;
const KEYS_MAX: usize = 6;
/// Of one statement.
const CANDIDATES_MAX: usize = 48;

/// An index as text, which means the same on a partitioned table and on its partitions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Shape {
    pub table: Oid,
    pub method: &'static str,
    pub keys: Vec<Ordered>,
    /// The names of the INCLUDE columns.
    pub include: Vec<String>,
    pub predicate: Option<(String, Key)>,
}

impl Shape {
    fn btree(table: Oid, keys: Vec<Ordered>) -> Self {
        Self { table, method: "btree", keys, include: Vec::new(), predicate: None }
    }

    /// An ordered index on plain columns.
    pub fn of_columns(table: Oid, names: impl Iterator<Item = String>) -> Self {
        Self::btree(table, names.map(|name| ascending(&column_key(name))).collect())
    }

    /// The names of the columns that its entries depend on.
    pub fn columns(&self) -> impl Iterator<Item = &String> {
        let keys = self.keys.iter().map(|own| &own.key);
        let tested = self.predicate.iter().map(|(_, key)| key);
        keys.chain(tested).flat_map(|key| &key.columns).chain(&self.include)
    }

    /// Among plans of one cost, the optimizer takes the first index. So the simpler ones come first.
    pub fn complexity(&self) -> (usize, usize) {
        let text = self.keys.iter().map(|own| own.key.sql.len()).sum();
        (self.keys.len() + self.include.len() + usize::from(self.predicate.is_some()), text)
    }

    /// `origin`: the author of a statement that has asked for it, whose search path its expressions are written for.
    ///
    /// # Errors
    /// Those of CREATE INDEX.
    pub fn define(
        &self,
        oid: Oid,
        origin: &Author,
        planner: &Planner<'_>,
    ) -> SqlResult<Hypothetical> {
        let catalog = planner.database.catalog;
        let table =
            catalog.table(self.table).ok_or_else(|| SqlError::internal("a table is gone"))?;
        let rights = Rights::unrestricted(table.owner);
        let statement = Parsed {
            syntax: planner.parse(&self.sql(table, catalog))?,
            author: Author { rights, ..origin.clone() },
            param_types: Vec::new(),
            values: Vec::new(),
        };
        let planned = planner.bind(&statement, catalog, None)?;
        // A function's name may have bound to another function than it did in the statement.
        let is_trusted = |routine: &Oid| owner_trusts(table, *routine, catalog);
        match &planned.plan {
            Plan::Ddl(plan)
                if let DdlPlan::CreateIndex { index, .. } = &**plan
                    && planned.routines.iter().all(is_trusted) =>
            {
                let printer = Some(binder::print_definition as _);
                let names = Names { printer, ..Names::qualifying(table.database) };
                Hypothetical::define(catalog, index.clone(), (oid, "candidate"), names)
            }
            _ => Err(SqlError::internal("the candidate is no index that the owner could trust")),
        }
    }

    fn sql(&self, table: &TableDescriptor, catalog: &Catalog) -> String {
        let key = |own: &Ordered| match (own.descending, own.nulls_first) {
            (false, false) => own.key.sql.clone(),
            (false, true) => format!("{} NULLS FIRST", own.key.sql),
            (true, true) => format!("{} DESC", own.key.sql),
            (true, false) => format!("{} DESC NULLS LAST", own.key.sql),
        };
        let mut sql = format!(
            "CREATE INDEX ON {} USING {} ({})",
            qualified(catalog, table.schema, &table.name),
            self.method,
            Vec::from_iter(self.keys.iter().map(key)).join(", ")
        );
        if !self.include.is_empty() {
            let names = Vec::from_iter(self.include.iter().map(|name| quote_identifier(name)));
            sql += &format!(" INCLUDE ({})", names.join(", "));
        }
        if let Some((predicate, _)) = &self.predicate {
            sql += &format!(" WHERE {predicate}");
        }
        sql
    }
}

pub(crate) struct Generator<'a> {
    catalog: &'a Catalog,
    /// By table and key: how many statements give it one value.
    fixed_by: BTreeMap<(Oid, &'a Key), usize>,
}

impl<'a> Generator<'a> {
    pub fn new(statements: &'a [Statement], catalog: &'a Catalog) -> Self {
        let mut fixed_by = BTreeMap::new();
        for statement in statements {
            let needs = statement.needs.iter();
            let fixed = needs.flat_map(|(table, need)| need.equal.iter().map(|key| (*table, key)));
            BTreeSet::from_iter(fixed)
                .into_iter()
                .for_each(|key| *fixed_by.entry(key).or_default() += 1);
        }
        Self { catalog, fixed_by }
    }

    /// The simplest first.
    pub fn shapes_for(&self, statement: &Statement) -> Vec<Shape> {
        let mut all = BTreeSet::new();
        for (table, need) in &statement.needs {
            let Some(table) = self.catalog.table(*table) else { continue };
            all.extend(self.ordered(table, need, None));
            for predicate in &need.predicates {
                all.extend(self.ordered(table, need, Some(predicate)));
            }
            all.extend(
                need.searches.iter().filter_map(|(how, key)| self.inverted(table, *how, key)),
            );
        }
        let mut all = Vec::from_iter(all);
        all.sort_by_key(Shape::complexity);
        all.truncate(CANDIDATES_MAX);
        all
    }

    fn ordered(
        &self,
        table: &TableDescriptor,
        need: &Need,
        predicate: Option<&(String, Key)>,
    ) -> Vec<Shape> {
        let is_tested = |key: &Key| predicate.is_some_and(|(_, tested)| tested == key);
        let mut equal = Vec::from_iter(need.equal.iter().filter(|key| !is_tested(key)));
        let ordinal = |key: &Key| table.column_named(key.columns.first()?).map(|(at, _)| at);
        equal.sort_by_key(|key| (Reverse(self.fixed_by.get(&(table.oid, *key))), ordinal(key)));
        let mut all = Vec::from_iter(equal.iter().map(|key| vec![ascending(key)]));
        equal.truncate(EQUAL_KEYS_MAX);
        let prefix = Vec::from_iter(equal.into_iter().map(ascending));

        let by_bytes =
            |key: &Key| Key { sql: format!("{} text_pattern_ops", key.sql), ..key.clone() };
        let bounded = need.lists.iter().chain(&need.ranges).chain(&need.patterns).cloned();
        let bounded = bounded.chain(need.patterns.iter().map(by_bytes));
        let mut tails = Vec::from_iter(bounded.map(|key| vec![ascending(&key)]));
        for (list, range) in need.lists.first().into_iter().zip(need.ranges.first()) {
            tails.push(vec![ascending(list), ascending(range)]);
        }
        tails.extend([order_of(table, need), Vec::new()]);
        for tail in tails {
            let rest = tail.iter().filter(|own| !need.equal.contains(&own.key));
            all.push(prefix.iter().chain(rest).take(KEYS_MAX).cloned().collect());
            // It may serve statements that fix other keys, too.
            all.push(tail);
        }
        if let Some((_, tested)) = predicate {
            // A partial index needs some key. The optimizer would count a condition on the tested one twice.
            let first = table
                .row_key_ordinals()
                .first()
                .map(|at| column_key(table.columns[*at].name.clone()));
            all.push(vec![ascending(first.as_ref().unwrap_or(tested))]);
        }
        all.retain(|keys| {
            !keys.is_empty() && (predicate.is_some() || !begins_row_key(table, keys))
        });
        let shape = |keys| Shape { predicate: predicate.cloned(), ..Shape::btree(table.oid, keys) };
        all.into_iter().map(shape).collect()
    }

    /// `None` if the database lacks the extension that it needs.
    fn inverted(&self, table: &TableDescriptor, how: Search, key: &Key) -> Option<Shape> {
        let (method, sql) = match how {
            Search::Terms => ("gin", key.sql.clone()),
            Search::Intervals => ("gist", key.sql.clone()),
            Search::Trigrams => {
                let schema = self.catalog.extension_named(table.database, "pg_trgm")?.schema;
                ("gin", format!("{} {}", key.sql, qualified(self.catalog, schema, "gin_trgm_ops")))
            }
        };
        let keys = vec![ascending(&Key { sql, ..key.clone() })];
        Some(Shape { method, ..Shape::btree(table.oid, keys) })
    }
}

fn column_key(name: String) -> Key {
    Key { sql: quote_identifier(&name).into(), columns: vec![name] }
}

fn ascending(key: &Key) -> Ordered {
    Ordered { key: key.clone(), descending: false, nulls_first: false }
}

/// The keys that give the wanted order, in one direction or the other. They leave out the row key, with which each entry ends.
fn order_of(table: &TableDescriptor, need: &Need) -> Vec<Ordered> {
    let open = need.order.iter().filter(|own| !need.equal.contains(&own.key));
    let mut keys = Vec::from_iter(open.take(KEYS_MAX).cloned());
    let is_reversed = keys.first().is_some_and(|first| first.descending);
    for own in &mut keys {
        own.descending ^= is_reversed;
        own.nulls_first ^= is_reversed;
        let column = own.key.columns.first().and_then(|name| table.column_named(name));
        if column.is_some_and(|(_, column)| column.not_null && is_column(&own.key, &column.name)) {
            own.nulls_first = own.descending;
        }
    }
    let own = (0..keys.len()).find(|at| begins_row_key(table, &keys[*at..]));
    keys.truncate(own.unwrap_or(keys.len()));
    keys
}

fn is_column(key: &Key, name: &str) -> bool {
    key.sql == quote_identifier(name)
}

/// Whether the rows themselves are in the order of `keys`.
fn begins_row_key(table: &TableDescriptor, keys: &[Ordered]) -> bool {
    let row_key = table.row_key_ordinals();
    let is_same = |(own, at): (&Ordered, &usize)| {
        !own.descending && is_column(&own.key, &table.columns[*at].name)
    };
    keys.len() <= row_key.len() && keys.iter().zip(&row_key).all(is_same)
}
