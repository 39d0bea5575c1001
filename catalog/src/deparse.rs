//! Catalog objects as SQL text: what pg_get_indexdef and its kin answer.
//!
//! Pure functions of a catalog and of [`Names`], which says from where names are seen: a relation
//! that the search path finds is written without its schema, as PostgreSQL does.
//!
//! Expressions and queries go through the session's [`Printer`]. Without one, they come back as they are stored.

pub mod partition;
pub mod routine;
pub mod statistics;
pub mod trigger;

use crate::builtin::types;
use crate::derived_oids::{holders_of_not_null, view_of_rule};
use crate::descriptor::definitions::{Context, Definition};
use crate::descriptor::index_method::class_of_key;
use crate::snapshot::extensions::class_schema;
use crate::snapshot::references::{self, Reference};
use crate::{
    Catalog, ColumnId, ConstraintDescriptor, ConstraintKind, ForeignKey, IndexColumn,
    IndexDescriptor, Oid, TableDescriptor, TemporalKey, temporary,
};
use datum::keywords::quote_identifier;
use datum::{ColumnType, DateOrder, DateStyle, DateStyleFormat, SqlType, TypeContext};
use syntax::schema::{ForeignKeyAction, ForeignKeyMatch};

/// Where a session stands.
#[derive(Clone, Copy, Debug)]
pub struct Names<'a> {
    pub database: Oid,
    pub search_path: &'a [String],
    pub printer: Option<Printer>,
    /// How the session prints values. Without it, the default settings apply.
    pub types: Option<&'a datum::TypeContext>,
}

/// Prints a definition as PostgreSQL would; the flag asks for few parentheses. `None` if it does not bind.
pub type Printer = fn(&Catalog, Names<'_>, Definition<'_>, bool) -> Option<String>;

impl<'a> Names<'a> {
    pub fn new(database: Oid, search_path: &'a [String]) -> Self {
        Self { database, search_path, printer: None, types: None }
    }

    /// Names that hold under any search path.
    pub fn qualifying(database: Oid) -> Self {
        Self::new(database, &[])
    }

    pub fn print(&self, catalog: &Catalog, definition: Definition<'_>, pretty: bool) -> String {
        let printed = self.printer.and_then(|print| print(catalog, *self, definition, pretty));
        printed.unwrap_or_else(|| definition.sql.to_owned())
    }

    /// pg_get_expr: a check, a generation expression, or an index's predicate or expression.
    pub fn over_row(
        &self,
        catalog: &Catalog,
        table: Option<&TableDescriptor>,
        sql: &str,
        pretty: bool,
    ) -> String {
        self.print(catalog, Definition { sql, context: Context::Row(table) }, pretty)
    }

    /// A column's default.
    pub fn default(&self, catalog: &Catalog, sql: &str, ty: &ColumnType) -> String {
        self.print(catalog, Definition { sql, context: Context::Default(ty) }, false)
    }

    /// As SQL spells it, with its schema unless the search path finds it.
    pub fn type_name(&self, catalog: &Catalog, ty: &ColumnType) -> String {
        let element =
            ty.ty.element_type().filter(|_| ty.ty.is_array() && ty.own_domain().is_none());
        let oid = ty.defined_oid().unwrap_or_else(|| element.as_ref().unwrap_or(&ty.ty).oid());
        let Some(place) = catalog.type_place(self.database, oid) else {
            let own = element.as_ref().unwrap_or(&ty.ty);
            let found = || self.find_type(catalog, own.sql_name());
            let is_hidden = own.is_late() && found().is_some_and(|found| found.ty != *own);
            return if is_hidden { format!("pg_catalog.{ty}") } else { ty.name() };
        };
        let brackets = if element.is_some() { "[]" } else { "" };
        // Stored text has no search path, and there a built-in type comes even before a temporary one.
        let is_taken = || {
            self.search_path.is_empty()
                && SqlType::from_name(place.name).is_some()
                && temporary::is_temporary(oid)
        };
        let name = match self.find_type(catalog, place.name) {
            Some(found) if found.oid() == oid && !is_taken() => {
                quote_identifier(place.name).into_owned()
            }
            _ => qualified(catalog, place.schema, place.name),
        };
        match ty.defined_oid().is_none() && ty.typmod >= 0 {
            true => format!("{name}({}){brackets}", ty.typmod),
            false => format!("{name}{brackets}"),
        }
    }

    /// What an unqualified name means for any role that [may use it](crate::shadowing).
    fn find_type(&self, catalog: &Catalog, name: &str) -> Option<ColumnType> {
        let shadowing = catalog.shadowing_type(self.database, self.search_path, name);
        shadowing.or_else(|| catalog.resolve_type(self.database, self.search_path, None, name))
    }

    /// [`format_type`] for all types.
    pub fn format_type(&self, catalog: &Catalog, oid: Oid, typmod: Option<i32>) -> String {
        self.placed_type(catalog, oid).unwrap_or_else(|| format_type(oid, typmod))
    }

    /// The name of a type that may need its schema.
    pub fn placed_type(&self, catalog: &Catalog, oid: Oid) -> Option<String> {
        let ty = catalog.column_type(oid)?;
        let is_placed = ty.defined_oid().is_some() || ty.ty.is_of_extension() || ty.ty.is_late();
        is_placed.then(|| self.type_name(catalog, &ty))
    }

    /// pg_type_is_visible.
    pub fn finds_type(&self, catalog: &Catalog, oid: Oid) -> Option<bool> {
        let Some(ty) = catalog.column_type(oid) else { return types::by_oid(oid).map(|_| true) };
        let element = ty.element().filter(|_| ty.own_domain().is_none()).unwrap_or(ty);
        let Some(place) = catalog.type_place(self.database, element.oid()) else {
            return Some(true);
        };
        Some(!self.hides(element.oid()) && self.find_type(catalog, place.name) == Some(element))
    }

    /// Every search path finds a temporary relation, but stored text must name its schema like any other.
    fn hides(&self, oid: Oid) -> bool {
        self.search_path.is_empty() && temporary::is_temporary(oid)
    }

    /// The relation's name, qualified unless the search path finds it. `regclass` output.
    pub fn relation(&self, catalog: &Catalog, oid: Oid) -> Option<String> {
        let Some(relation) = catalog.relation_by_oid(oid) else {
            // pg_class lists a composite type under its own OID.
            return catalog.defined_type(oid).and_then(|_| self.placed_type(catalog, oid));
        };
        let name = quote_identifier(relation.name());
        if !self.hides(oid) && catalog.is_visible(self.database, self.search_path, oid) {
            return Some(name.into_owned());
        }
        let schema = catalog.schema_name(relation.schema())?;
        Some(format!("{}.{name}", quote_identifier(schema)))
    }
}

/// A relation's name with its schema.
pub fn qualified(catalog: &Catalog, schema: Oid, name: &str) -> String {
    let schema = catalog.schema_name(schema).unwrap_or_default();
    format!("{}.{}", quote_identifier(schema), quote_identifier(name))
}

/// pg_get_indexdef(oid): `CREATE UNIQUE INDEX i ON public.t USING btree (a, b DESC)`.
pub fn index_definition(
    catalog: &Catalog,
    names: Names<'_>,
    oid: Oid,
    pretty: bool,
) -> Option<String> {
    let (table, index) = catalog.index(oid)?;
    let of = if pretty {
        names.relation(catalog, table.oid)?
    } else {
        qualified(catalog, table.schema, &table.name)
    };
    let unique = if index.is_declared_unique() { "UNIQUE " } else { "" };
    let only = if table.is_partitioned() { "ONLY " } else { "" };
    let mut text = format!(
        "CREATE {unique}INDEX {} ON {only}{} USING {} ({})",
        quote_identifier(&index.name),
        of,
        index.method,
        index_columns(catalog, names, table, index, pretty).join(", ")
    );
    if !index.include.is_empty() {
        text.push_str(&format!(" INCLUDE ({})", column_list(table, &index.include)));
    }
    if index.nulls_not_distinct {
        text.push_str(" NULLS NOT DISTINCT");
    }
    text.push_str(&index_options(index));
    if let Some(predicate) = &index.predicate {
        text.push_str(&format!(
            " WHERE {}",
            names.over_row(catalog, Some(table), predicate, pretty)
        ));
    }
    Some(text)
}

/// ` WITH (fillfactor='70')`, or nothing. A value has quotes unless it could be an identifier.
fn index_options(index: &IndexDescriptor) -> String {
    let option = |(name, value): &(String, String)| match quote_identifier(value) == *value {
        true => format!("{}={value}", quote_identifier(name)),
        false => format!("{}='{}'", quote_identifier(name), value.replace('\'', "''")),
    };
    match Vec::from_iter(index.options.iter().map(option)).join(", ") {
        list if list.is_empty() => list,
        list => format!(" WITH ({list})"),
    }
}

/// pg_get_indexdef(oid, n, pretty): the n-th column, counted from one.
pub fn index_column_definition(
    catalog: &Catalog,
    names: Names<'_>,
    oid: Oid,
    n: usize,
    pretty: bool,
) -> Option<String> {
    let (table, index) = catalog.index(oid)?;
    let included = index.include.iter().map(|id| column_list(table, &[*id]));
    index_keys(catalog, names, table, index, pretty)
        .into_iter()
        .chain(included)
        .nth(n.checked_sub(1)?)
}

/// An expression has parentheses of its own, unless it looks like a function call.
fn as_key(sql: String) -> String {
    let arguments = sql.trim_start_matches(|c: char| c.is_alphanumeric() || "_.\"".contains(c));
    let is_call = arguments.len() < sql.len() && is_wrapped(arguments) && !sql.starts_with("ROW(");
    if is_call { sql } else { format!("({sql})") }
}

fn index_keys(
    catalog: &Catalog,
    names: Names<'_>,
    table: &TableDescriptor,
    index: &IndexDescriptor,
    pretty: bool,
) -> Vec<String> {
    let mut expressions = index
        .expressions
        .iter()
        .map(|key| as_key(names.over_row(catalog, Some(table), &key.sql, pretty)));
    let key = |key: &IndexColumn| match key.column {
        ColumnId::EXPRESSION => expressions.next().unwrap_or_default(),
        id => column_list(table, &[id]),
    };
    index.columns.iter().map(key).collect()
}

fn index_columns(
    catalog: &Catalog,
    names: Names<'_>,
    table: &TableDescriptor,
    index: &IndexDescriptor,
    pretty: bool,
) -> Vec<String> {
    let keys = index_keys(catalog, names, table, index, pretty);
    let one = |(at, (column, key)): (usize, (&IndexColumn, String))| {
        let collation = index.key_collation(at).filter(|own| own.is_declared);
        let collation = collation.and_then(|own| names.collation(catalog, own.collation?));
        let collation = collation.map_or_else(String::new, |name| format!(" COLLATE {name}"));
        let class = index.operator_classes.iter().find(|(own, _)| *own == at);
        let class = class.map_or_else(String::new, |(_, name)| {
            let schema = class_of_key(table, index, at)
                .and_then(|own| class_schema(own, catalog, table.database));
            let searched = catalog.search_schemas(names.database, names.search_path);
            match schema.filter(|schema| !searched.contains(schema)) {
                Some(schema) => format!(" {}", qualified(catalog, schema, name)),
                None => format!(" {name}"),
            }
        });
        let direction = match (column.descending, column.nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        };
        format!("{key}{collation}{class}{direction}")
    };
    index.columns.iter().zip(keys).enumerate().map(one).collect()
}

fn column_list(table: &TableDescriptor, columns: &[ColumnId]) -> String {
    let name = |id: &ColumnId| {
        table.column(*id).map_or(String::new(), |c| quote_identifier(&c.name).into_owned())
    };
    columns.iter().map(name).collect::<Vec<_>>().join(", ")
}

/// pg_get_constraintdef(oid, pretty).
pub fn constraint_definition(
    catalog: &Catalog,
    names: Names<'_>,
    oid: Oid,
    pretty: bool,
) -> Option<String> {
    if let Some(text) = not_null_definition(catalog, names.database, oid) {
        return Some(text);
    }
    if let Some((ty, check)) = catalog.domain_check(oid) {
        let definition =
            Definition { sql: &check.sql, context: Context::Value(&ty.domain()?.base) };
        let validity = if check.validated { "" } else { " NOT VALID" };
        return Some(format!("CHECK ({}){validity}", names.print(catalog, definition, pretty)));
    }
    let Some((table, constraint)) = catalog.constraint(oid) else {
        let holders = references::holders_of(catalog, Reference::Part(oid));
        let own =
            holders.triggers().find_map(|(_, own)| own.constraint.filter(|own| own.oid == oid))?;
        return Some(format!("TRIGGER{}", deferral(own.deferrable, own.initially_deferred)));
    };
    constraint_text(catalog, names, table, constraint, pretty)
}

fn constraint_text(
    catalog: &Catalog,
    names: Names<'_>,
    table: &TableDescriptor,
    constraint: &ConstraintDescriptor,
    pretty: bool,
) -> Option<String> {
    let mut text = match &constraint.kind {
        ConstraintKind::PrimaryKey { index } => {
            key_text("PRIMARY KEY", table, table.index(*index)?)
        }
        ConstraintKind::Unique { index } => {
            let index = table.index(*index)?;
            let word =
                if index.nulls_not_distinct { "UNIQUE NULLS NOT DISTINCT" } else { "UNIQUE" };
            key_text(word, table, index)
        }
        ConstraintKind::Check(check) if check.is_not_null => {
            not_null_text(table.column(*check.columns.first()?)?)
        }
        ConstraintKind::Check(check) => {
            let condition = names.over_row(catalog, Some(table), &check.sql, pretty);
            format!("CHECK ({condition}){}", if check.no_inherit { " NO INHERIT" } else { "" })
        }
        ConstraintKind::ForeignKey(key) => foreign_key_text(catalog, names, table, key)?,
        ConstraintKind::Exclusion { index } => {
            let index = table.index(*index)?;
            match index.temporal {
                Some(TemporalKey::Primary) => key_text("PRIMARY KEY", table, index),
                Some(TemporalKey::Unique) => key_text("UNIQUE", table, index),
                None => exclusion_text(catalog, names, table, index, pretty),
            }
        }
    };
    text.push_str(deferral(constraint.deferrable, constraint.initially_deferred));
    if !constraint.kind.is_enforced() {
        text.push_str(" NOT ENFORCED");
    } else if !constraint.validated {
        text.push_str(" NOT VALID");
    }
    Some(text)
}

fn deferral(is_deferrable: bool, is_deferred: bool) -> &'static str {
    match (is_deferrable, is_deferred) {
        (_, true) => " DEFERRABLE INITIALLY DEFERRED",
        (true, false) => " DEFERRABLE",
        (false, false) => "",
    }
}

fn exclusion_text(
    catalog: &Catalog,
    names: Names<'_>,
    table: &TableDescriptor,
    index: &IndexDescriptor,
    pretty: bool,
) -> String {
    let keys =
        index_columns(catalog, names, table, index, pretty).into_iter().zip(&index.exclusion);
    let keys: Vec<String> =
        keys.map(|(key, operator)| format!("{key} WITH {}", operator.sql())).collect();
    let mut text = format!("EXCLUDE USING {} ({})", index.method, keys.join(", "));
    if !index.include.is_empty() {
        text.push_str(&format!(" INCLUDE ({})", column_list(table, &index.include)));
    }
    text.push_str(&index_options(index));
    if let Some(predicate) = &index.predicate {
        text.push_str(&format!(
            " WHERE ({})",
            names.over_row(catalog, Some(table), predicate, pretty)
        ));
    }
    text
}

fn key_text(word: &str, table: &TableDescriptor, index: &IndexDescriptor) -> String {
    let columns: Vec<_> = index.columns.iter().map(|c| c.column).collect();
    let period = if index.temporal.is_some() { " WITHOUT OVERLAPS" } else { "" };
    let mut text = format!("{word} ({}{period})", column_list(table, &columns));
    if !index.include.is_empty() {
        text.push_str(&format!(" INCLUDE ({})", column_list(table, &index.include)));
    }
    text
}

fn foreign_key_text(
    catalog: &Catalog,
    names: Names<'_>,
    table: &TableDescriptor,
    key: &ForeignKey,
) -> Option<String> {
    let referenced = catalog.table(key.referenced_table)?;
    let list = |table: &TableDescriptor, columns: &[ColumnId]| match columns.split_last() {
        Some((period, others)) if key.has_period => {
            format!("{}, PERIOD {}", column_list(table, others), column_list(table, &[*period]))
        }
        _ => column_list(table, columns),
    };
    let mut text = format!(
        "FOREIGN KEY ({}) REFERENCES {}({})",
        list(table, &key.columns),
        names.relation(catalog, referenced.oid)?,
        list(referenced, &key.referenced_columns)
    );
    if key.match_type == ForeignKeyMatch::Full {
        text.push_str(" MATCH FULL");
    }
    for (word, action) in [("UPDATE", key.on_update), ("DELETE", key.on_delete)] {
        if action != ForeignKeyAction::NoAction {
            text.push_str(&format!(" ON {word} {}", action.sql()));
        }
    }
    if !key.set_on_delete.is_empty() {
        text.push_str(&format!(" ({})", column_list(table, &key.columns_set_on_delete())));
    }
    Some(text)
}

/// pg_get_expr. `stored` is from a system relation. What is no expression, such as a partition's bound, stays as it is.
pub fn expression(
    catalog: &Catalog,
    names: Names<'_>,
    stored: &str,
    relation: Oid,
    pretty: bool,
) -> String {
    let table = catalog.table(relation).map(|table| &**table);
    let keys = table.iter().flat_map(|table| &table.indexes).map(|index| &index.expressions);
    // `indexprs` and `partexprs` are lists.
    let lists = keys.map(|keys| Vec::from_iter(keys.iter().map(|key| key.sql.as_str())));
    let parts = table.iter().flat_map(|table| table.partition_key_parts());
    let list = lists
        .chain([parts.filter_map(|part| Some(part.expression()?.sql.as_str())).collect()])
        .find(|list| list.len() > 1 && list.join(", ") == stored)
        .unwrap_or_else(|| vec![stored]);
    let has_it_in_policy = |table: &&TableDescriptor| {
        let policies = table.row_security.policies.iter();
        policies
            .flat_map(|own| own.using.iter().chain(&own.with_check))
            .any(|own| own.sql.as_str() == stored)
    };
    let context = table.filter(has_it_in_policy).map_or(Context::Row(table), Context::Policy);
    Vec::from_iter(
        list.into_iter().map(|sql| names.print(catalog, Definition { sql, context }, pretty)),
    )
    .join(", ")
}

/// A default as `pg_attrdef.adbin` has it. `pg_get_expr` is not told the column, so a bare literal gets its type.
pub fn typed_default(catalog: &Catalog, database: Oid, default: Definition<'_>) -> String {
    let Definition { sql, context: Context::Default(ty) } = default else {
        return default.sql.to_owned();
    };
    let inside = sql.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
    let is_literal = inside.is_some_and(|text| !text.replace("''", "").contains('\''));
    if !is_literal && !sql.eq_ignore_ascii_case("null") {
        return sql.to_owned();
    }
    let typmod = if ty.ty == SqlType::Interval { ty.typmod } else { -1 };
    format!(
        "{sql}::{}",
        Names::qualifying(database).type_name(catalog, &ColumnType::new(ty.ty.clone(), typmod))
    )
}

/// pg_get_viewdef, also of a materialized view.
pub fn view_definition(
    catalog: &Catalog,
    names: Names<'_>,
    oid: Oid,
    pretty: bool,
) -> Option<String> {
    let query = names.print(catalog, catalog.query_of(oid)?, pretty);
    Some(format!(" {};", query.trim().trim_end_matches(';')))
}

/// pg_get_ruledef(oid): views are the only relations with a rule.
pub fn rule_definition(catalog: &Catalog, names: Names<'_>, oid: Oid) -> Option<String> {
    let view = catalog.as_view(view_of_rule(oid))?;
    let name = qualified(catalog, view.schema, &view.name);
    let query = view_definition(catalog, names, view.oid, false)?;
    Some(format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD {query}"))
}

/// pg_get_serial_sequence: the sequence that a column owns, with its schema.
pub fn serial_sequence(catalog: &Catalog, table: Oid, column: &str) -> Option<String> {
    let (_, found) = catalog.table(table)?.column_named(column)?;
    let owner = Some((table, found.id));
    let sequence = catalog.sequences_owned_by(table).find(|s| s.owned_by == owner)?;
    Some(qualified(catalog, sequence.schema, &sequence.name))
}

/// format_type(oid, typmod): `character varying(10)`; `None` for a NULL typmod.
pub fn format_type(oid: Oid, typmod: Option<i32>) -> String {
    match SqlType::from_oid(oid) {
        // Without any modifier in sight, char(n) is spelled out.
        Some(SqlType::Bpchar) if typmod.is_none() => "character".to_owned(),
        Some(SqlType::Bit) if typmod.is_none() => "bit".to_owned(),
        Some(ty) => ColumnType::new(ty, typmod.unwrap_or(-1)).name(),
        None if oid == 0 => "-".to_owned(),
        None => types::by_oid(oid)
            .map_or_else(|| "???".to_owned(), |t| quote_identifier(t.name).into_owned()),
    }
}

fn quote_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn is_wrapped(sql: &str) -> bool {
    if !sql.starts_with('(') || !sql.ends_with(')') {
        return false;
    }
    let (mut depth, mut quote) = (0, None);
    for (at, c) in sql.char_indices() {
        match (quote, c) {
            (Some(open), _) if open == c => quote = None,
            (Some(_), _) => {}
            (None, '\'' | '"') => quote = Some(c),
            (None, '(') => depth += 1,
            (None, ')') => {
                depth -= 1;
                if depth == 0 && at + 1 < sql.len() {
                    return false;
                }
            }
            (None, _) => {}
        }
    }
    depth == 0
}

/// pg_get_constraintdef(oid), if `oid` is that of a NOT NULL constraint in `database`.
fn not_null_definition(catalog: &Catalog, database: Oid, oid: Oid) -> Option<String> {
    let (mut holders, id) = holders_of_not_null(oid)?;
    if id.0 == 0 {
        let domain = holders.find_map(|ty| catalog.defined_type(ty)?.domain())?;
        return domain.not_null.then(|| "NOT NULL".to_owned());
    }
    let column = holders
        .filter_map(|table| catalog.table(table).filter(|own| own.database == database))
        .find_map(|table| table.column(id).filter(|own| own.not_null))?;
    Some(not_null_text(column))
}

fn not_null_text(column: &crate::ColumnDescriptor) -> String {
    let is_own = column.not_null_scope == crate::NotNullScope::NoInherit;
    format!(
        "NOT NULL {}{}",
        quote_identifier(&column.name),
        if is_own { " NO INHERIT" } else { "" }
    )
}

impl Names<'_> {
    /// As SQL spells it, with its schema unless the search path finds it.
    pub fn collation(&self, catalog: &Catalog, oid: Oid) -> Option<String> {
        let own = catalog.collation(oid)?;
        Some(match self.finds_collation(catalog, oid)? {
            true => quote_identifier(&own.name).into_owned(),
            false => qualified(catalog, own.schema, &own.name),
        })
    }

    /// As `regconfig` and `regdictionary` print.
    pub fn search_object(&self, catalog: &Catalog, oid: Oid) -> Option<String> {
        let own = catalog.search_object(oid)?;
        Some(match self.finds_search_object(catalog, oid)? {
            true => quote_identifier(&own.name).into_owned(),
            false => qualified(catalog, own.schema, &own.name),
        })
    }

    /// The same for a value of `ty`, which names only one class of them.
    pub fn regsearch(&self, catalog: &Catalog, ty: &datum::SqlType, oid: Oid) -> Option<String> {
        let own = catalog
            .search_object(oid)
            .filter(|own| own.kind.class() == crate::text_search::class_named_by(ty))?;
        self.search_object(catalog, own.oid)
    }

    /// pg_ts_config_is_visible and pg_ts_dict_is_visible.
    pub fn finds_search_object(&self, catalog: &Catalog, oid: Oid) -> Option<bool> {
        let own = catalog.search_object(oid)?;
        let parts = std::slice::from_ref(&own.name);
        let found =
            catalog.resolve_search_object(own.kind.class(), self.database, self.search_path, parts);
        Some(found.is_some_and(|found| found.oid == oid))
    }

    /// pg_collation_is_visible.
    pub fn finds_collation(&self, catalog: &Catalog, oid: Oid) -> Option<bool> {
        let name = &catalog.collation(oid)?.name;
        let found = catalog.resolve_collation(self.database, self.search_path, name);
        Some(found.is_some_and(|found| found.oid == oid))
    }
}

impl TableDescriptor {
    /// The expression for `reloptions`, and so for dumps. Format 8 stored it as typed, perhaps with dates such as
    /// `'12/01/2020'`. Those are spelled out, since a dump may be loaded under another date style.
    pub fn dumped_expiration(&self, catalog: &Catalog, printer: Option<Printer>) -> Option<String> {
        let sql = self.expiration()?;
        let readings = [DateOrder::Mdy, DateOrder::Dmy, DateOrder::Ymd].map(|order| {
            let date_style = DateStyle { format: DateStyleFormat::Iso, order };
            let types = TypeContext { date_style, ..TypeContext::default() };
            let names = Names { printer, types: Some(&types), ..Names::qualifying(self.database) };
            names.over_row(catalog, Some(self), sql, false)
        });
        let [by_job, others @ ..] = readings;
        Some(if others.iter().all(|own| *own == by_job) { sql.to_string() } else { by_job })
    }
}
