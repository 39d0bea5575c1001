//! What a consumer's publications send of one table: under which name, which columns, and which rows.

use super::options::StreamOptions;
use catalog::publication::Action;
use catalog::rows::RowDecoder;
use catalog::{Catalog, TableDescriptor};
use core_domain::Value;
use datum::{Datum, SqlType, TypeContext};
use executor::change_log::LoggedRoute;
use expr::{EvalContext, Expr, NoSession};
use pgstream::pgoutput::{Column, Field, Message, OldRow, Relation, Tuple};
use session::reg_name_in;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use syntax::schema::ReplicaIdentity;

pub(super) struct TableOutput {
    pub relation: Relation,
    catalog: Arc<Catalog>,
    database: u32,
    /// Gives the table's rows with the columns of the relation, which may be an ancestor.
    rows: RowDecoder,
    /// For each column that is sent, its ordinal there.
    columns: Vec<(usize, SqlType)>,
    /// One for each publication. A row is sent if any of them takes it.
    selections: Vec<(Vec<Action>, Option<Expr>)>,
    sends_old_rows: bool,
    is_binary: bool,
}

impl TableOutput {
    /// `None` if nothing is sent.
    ///
    /// # Errors
    /// 0A000 if the publications disagree on the columns.
    pub fn new(
        table: &TableDescriptor,
        routes: &[LoggedRoute],
        catalog: &Arc<Catalog>,
        options: &StreamOptions,
    ) -> SqlResult<Option<Self>> {
        let routes = Vec::from_iter(
            routes.iter().filter(|route| options.publications.contains(&route.publication)),
        );
        let Some(top) = routes.iter().min_by_key(|route| catalog.ancestors(route.relation).count())
        else {
            return Ok(None);
        };
        let (relation, schema) = (logged_table(top.relation, catalog)?, &top.schema);
        let mut selections = Vec::new();
        for route in routes.iter().filter(|route| route.relation == relation.oid) {
            if route.omitted != top.omitted {
                let message = format!(
                    "cannot use different column lists for table \"{schema}.{}\" in different publications",
                    relation.name
                );
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            let filter = route.filter.as_ref().map(|(listing, logged)| {
                // The text of a listing that still exists has followed renames.
                let listing = relation.publishing.listings.iter().find(|own| own.oid == *listing);
                let sql = listing.and_then(|own| own.filter.as_deref()).unwrap_or(logged.as_str());
                binder::row_filter(catalog, relation, sql)
            });
            selections.push((route.actions.clone(), filter.transpose()?));
        }
        // As in PostgreSQL, a publication of a partition adds the actions that those of the ancestor lack, without its filter.
        let all = routes.iter().flat_map(|route| route.actions.iter().copied());
        let added =
            all.filter(|action| selections.iter().all(|(own, _)| !own.contains(action))).collect();
        selections.push((added, None));
        let sent = relation
            .columns
            .iter()
            .enumerate()
            .filter(|(_, column)| !top.omitted.contains(&column.id));
        Ok(Some(Self {
            relation: describe(top, relation, table, catalog),
            catalog: catalog.clone(),
            database: table.database,
            rows: RowDecoder::new(table, relation.ordinals_in(table)),
            columns: sent.map(|(ordinal, column)| (ordinal, column.ty.ty.clone())).collect(),
            selections,
            sends_old_rows: [table, relation]
                .iter()
                .any(|own| own.publishing.identity == ReplicaIdentity::Full),
            is_binary: options.is_binary,
        }))
    }

    pub fn has(&self, action: Action) -> bool {
        self.selections.iter().any(|(actions, _)| actions.contains(&action))
    }

    /// What a consumer needs before the first change: the names of the types that are not built in, and the relation.
    pub fn announcement(&self) -> Vec<Message> {
        let types =
            self.relation.columns.iter().zip(&self.columns).filter_map(|(column, (_, base))| {
                let element = base.element_type();
                let (schema, name) = match self
                    .catalog
                    .type_place(self.database, element.as_ref().unwrap_or(base).oid())
                {
                    Some(place) if element.is_some() => {
                        (self.catalog.schema_name(place.schema)?, format!("_{}", place.name))
                    }
                    Some(place) => (self.catalog.schema_name(place.schema)?, place.name.to_owned()),
                    None if column.ty == base.oid() => return None,
                    // A domain goes by the name of its base type.
                    None => ("", catalog::builtin::types::by_oid(base.oid())?.name.to_owned()),
                };
                Some(Message::Type { oid: column.ty, schema: schema.to_owned(), name })
            });
        types.chain([Message::Relation(self.relation.clone())]).collect()
    }

    /// An update that takes a row into a filter or out of it becomes an insertion or a deletion.
    pub fn change(
        &self,
        action: Action,
        [old, new]: [Option<Value>; 2],
        types: &TypeContext,
    ) -> SqlResult<Option<Message>> {
        let (relation, keeps_identity) =
            (self.relation.oid, action == Action::Update && old.is_none());
        let eval = EvalContext::new(types, &NoSession);
        let old = self
            .selected(action, old, &eval)?
            .map(|row| self.tuple(&row, !self.sends_old_rows, &eval))
            .transpose()?;
        let new = self
            .selected(action, new, &eval)?
            .map(|row| self.tuple(&row, false, &eval))
            .transpose()?;
        let old = old.map(|fields| OldRow { is_full: self.relation.identity == b'f', fields });
        Ok(Some(match (old, new) {
            (None, None) => return Ok(None),
            (Some(old), None) => Message::Delete { relation, old },
            (None, Some(new)) if !keeps_identity => Message::Insert { relation, new },
            (old, Some(new)) => {
                let mut keys = (0..new.len()).filter(|at| self.relation.columns[*at].is_key);
                let old = old
                    .filter(|old| self.sends_old_rows || keys.any(|at| old.fields[at] != new[at]));
                Message::Update { relation, old, new }
            }
        }))
    }

    fn selected(
        &self,
        action: Action,
        stored: Option<Value>,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Option<Row>> {
        let Some(stored) = stored else { return Ok(None) };
        let row = self.rows.decode(&stored)?;
        for (_, filter) in self.selections.iter().filter(|(actions, _)| actions.contains(&action)) {
            if filter.as_ref().map_or(Ok(true), |filter| filter.holds(&row, eval))? {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    fn tuple(&self, row: &[Datum], is_key_only: bool, eval: &EvalContext<'_>) -> SqlResult<Tuple> {
        let fields =
            self.columns.iter().zip(&self.relation.columns).map(|((ordinal, ty), column)| {
                let value = &row[*ordinal];
                Ok(if value.is_null() || is_key_only && !column.is_key {
                    Field::Null
                } else if value.is_external() {
                    Field::Unchanged
                } else if self.is_binary {
                    let mut bytes = Vec::new();
                    datum::binary::encode(value, ty, &mut bytes);
                    Field::Binary(bytes.into())
                } else {
                    Field::Text(self.text(value, ty, eval)?.into())
                })
            });
        fields.collect()
    }

    /// `regclass` and its kin go by their qualified names at the time of the change.
    fn text(&self, value: &Datum, ty: &SqlType, eval: &EvalContext<'_>) -> SqlResult<String> {
        let lookup =
            |ty: &SqlType, oid: u32| reg_name_in(&self.catalog, self.database, &[], ty, oid);
        expr::cast::output_text(&datum::reg::with_names(value, ty, &lookup), ty, eval)
    }
}

/// # Errors
/// XX001.
pub(super) fn logged_table(oid: u32, catalog: &Catalog) -> SqlResult<&TableDescriptor> {
    let unknown = || {
        SqlError::new(
            sqlstate::DATA_CORRUPTED,
            format!("a change log names the unknown table {oid}"),
        )
    };
    catalog.table(oid).map(Arc::as_ref).ok_or_else(unknown)
}

/// An ancestor without a replica identity takes that of its partition `table`. That is unique only together with the
/// partition keys.
fn describe(
    route: &LoggedRoute,
    relation: &TableDescriptor,
    table: &TableDescriptor,
    catalog: &Catalog,
) -> Relation {
    let identifying = if relation.replica_identity_ordinals().is_some() { relation } else { table };
    let identity = identifying.replica_identity_ordinals().unwrap_or_default();
    let is_borrowed = identifying.oid != relation.oid && !identity.is_empty();
    let selects_partition = |name: &str| {
        catalog.ancestors(table.oid).any(|own| {
            own.column_named(name).is_some_and(|(_, column)| own.is_partitioned_by(column.id))
        })
    };
    let sent = relation.columns.iter().filter(|column| !route.omitted.contains(&column.id));
    let columns = sent.map(|column| Column {
        is_key: identity.iter().any(|at| identifying.columns[*at].name == column.name)
            || is_borrowed && selects_partition(&column.name),
        name: column.name.clone(),
        ty: column.ty.oid(),
        typmod: if column.ty.domain.is_some() { -1 } else { column.ty.typmod },
    });
    Relation {
        oid: relation.oid,
        schema: route.schema.clone(),
        name: relation.name.clone(),
        identity: identifying.publishing.identity.letter(),
        columns: columns.collect(),
    }
}
