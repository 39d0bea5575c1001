//! What is stored in this database: pg_class, pg_attribute, pg_attrdef, pg_index,
//! pg_namespace, pg_sequence, pg_rewrite, pg_description.

use crate::context::sought::stored;
use crate::privileges::{self, acl_column};
use crate::row::{Row, Rows, vector};
use crate::{
    VirtualContext, constraints, defined_types, depend, partitions, triggers, type_comments,
};
use catalog::builtin::{BOOTSTRAP_ROLE, btree_classes, class};
use catalog::collation::column_collation;
use catalog::definitions::{Context, Definition};
use catalog::deparse::{self, partition};
use catalog::derived_oids::{default_oid, rule_oid};
use catalog::index_method::{class_of_key, method_oid};
use catalog::inheritance::Member;
use catalog::types::TypeKind;
use catalog::{
    Catalog, ColumnId, CommentKey, IndexDescriptor, IndexState, Oid, Relation, Securable,
    SystemSchema, TableDescriptor, VirtualTable, expiry, temporary,
};
use datum::{ColumnType, Datum, SqlType};
use syntax::schema::ReplicaIdentity;

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_class" => pg_class,
        "pg_attribute" => pg_attribute,
        "pg_attrdef" => pg_attrdef,
        "pg_index" => pg_index,
        "pg_constraint" => constraints::pg_constraint,
        "pg_namespace" => pg_namespace,
        "pg_sequence" => pg_sequence,
        "pg_depend" => depend::pg_depend,
        "pg_rewrite" => pg_rewrite,
        "pg_description" => pg_description,
        "pg_shdescription" => pg_shdescription,
        _ => return None,
    })
}

fn everything<'a>(
    catalog: &'a Catalog,
    context: &VirtualContext,
) -> impl Iterator<Item = Relation<'a>> {
    context.system_relations().map(Relation::Virtual).chain(stored(catalog, context))
}

fn pg_class(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let row = |relation: Relation<'_>| {
        let (kind, oid) = (relation.relkind(), relation.oid());
        let (owner, natts) = match &relation {
            Relation::Table(t) => (t.owner, t.next_column.0 as i16 - 1),
            Relation::View(v) => (v.owner, v.columns.len() as i16),
            Relation::Sequence(s) => (s.owner, 3),
            Relation::Index(t, i) => (t.owner, (i.columns.len() + i.include.len()) as i16),
            Relation::Virtual(v) => (BOOTSTRAP_ROLE, v.columns.len() as i16),
        };
        let stored = match &relation {
            Relation::Table(t) => Some(t),
            Relation::View(_)
            | Relation::Sequence(_)
            | Relation::Index(..)
            | Relation::Virtual(_) => None,
        };
        let (method, storage): (Oid, Oid) = match &relation {
            Relation::Table(t) if t.is_partitioned() => (0, 0),
            Relation::Table(t) => (2, t.id.number),
            Relation::Index(t, i) => {
                (method_oid(&i.method), if t.is_partitioned() { 0 } else { oid })
            }
            Relation::Sequence(_) => (0, oid),
            Relation::Virtual(v) if !v.is_view => (2, 0),
            Relation::View(_) | Relation::Virtual(_) => (0, 0),
        };
        let rows_of = |oid| context.analyses.get(&oid).map_or(-1.0, |a| a.statistics.rows as f32);
        let tuples = match &relation {
            Relation::Sequence(_) => 1.0,
            Relation::Index(t, index) if index.predicate.is_none() => rows_of(t.oid),
            _ => rows_of(oid),
        };
        let options: Vec<String> = match &relation {
            Relation::Table(t) => {
                let expiration = t.dumped_expiration(catalog, context.printer);
                let expiration = expiration.map(|sql| (expiry::EXPRESSION.to_owned(), sql));
                expiration.iter().chain(t.options.iter()).map(|(k, v)| format!("{k}={v}")).collect()
            }
            Relation::Index(_, i) => i.options.iter().map(|(k, v)| format!("{k}={v}")).collect(),
            Relation::View(v) => v.options.texts(),
            _ => Vec::new(),
        };
        let options = (!options.is_empty())
            .then(|| Datum::array(SqlType::Text, options.into_iter().map(Datum::from).collect()));
        let has_row_type = matches!(relation, Relation::Table(_) | Relation::View(_));
        class_row(table, oid, kind)
            .put("relname", relation.name())
            .put("relnamespace", relation.schema())
            .put("reltype", if has_row_type { oid } else { 0 })
            .put("relowner", owner)
            .put("relam", method)
            .put("relfilenode", storage)
            .put("relpersistence", persistence(&relation, catalog))
            .put("reltuples", tuples)
            .put("relhasindex", stored.is_some_and(|t| !t.indexes.is_empty()))
            .put("relnatts", natts)
            .put("relchecks", stored.map_or(0, |t| t.checks().count() as i16))
            .put("reloftype", stored.and_then(|t| t.of_type.as_ref()).map_or(0, |own| own.0.oid()))
            .put("relhastriggers", triggers::has_triggers(catalog, oid))
            .put(
                "relhassubclass",
                partitions::children(catalog, oid).is_some_and(|all| !all.is_empty())
                    || stored.is_some_and(|t| t.has_children()),
            )
            .put("relrowsecurity", stored.is_some_and(|t| t.row_security.enabled))
            .put("relforcerowsecurity", stored.is_some_and(|t| t.row_security.forced))
            .put("relreplident", stored.map_or(b'n', |t| t.publishing.identity.letter()))
            .put("relispartition", partitions::parent(&relation).is_some())
            .put("relpartbound", stored.and_then(|t| partition::bound(catalog, t, &context.types)))
            .put(
                "relispopulated",
                stored.and_then(|t| t.materialized.as_ref()).is_none_or(|view| view.is_populated),
            )
            .put("relacl", privileges::relation_acl(oid, catalog, context.types.version))
            .put("reloptions", options)
            .done()
    };
    let composites =
        context.defined_types(catalog).filter(|ty| matches!(ty.kind, TypeKind::Composite(_)));
    let composites = composites.map(|ty| {
        let row =
            class_row(table, ty.oid, b'c').put("relname", &ty.name).put("relnamespace", ty.schema);
        row.put("reltype", ty.oid)
            .put("relowner", ty.owner)
            .put("relnatts", ty.attributes().len() as i16)
            .done()
    });
    everything(catalog, context).map(row).chain(composites).collect()
}

/// Indexes and owned sequences are unlogged with their table.
fn persistence(relation: &Relation<'_>, catalog: &Catalog) -> u8 {
    let table = match relation {
        _ if temporary::is_temporary(relation.oid()) => return b't',
        Relation::Table(table) | Relation::Index(table, _) => Some(*table),
        Relation::Sequence(own) => own.owned_by.and_then(|(table, _)| catalog.table(table)),
        Relation::View(_) | Relation::Virtual(_) => None,
    };
    if table.is_some_and(|table| table.publishing.is_unlogged) { b'u' } else { b'p' }
}

/// What follows from the kind of relation, or is the same for all without storage.
fn class_row(table: &VirtualTable, oid: Oid, kind: u8) -> Row<'_> {
    Row::new(table)
        .put("oid", oid)
        .all(&["reloftype", "relam", "relfilenode", "reltablespace"], 0u32)
        .put("relpages", i32::from(kind == b'S'))
        .put("reltuples", -1f32)
        .put("relallvisible", 0i32)
        .put_at_18("relallfrozen", 0i32)
        .put("reltoastrelid", 0u32)
        .all(&["relhasindex", "relisshared"], false)
        .put("relpersistence", if temporary::is_temporary(oid) { b't' } else { b'p' })
        .put("relkind", kind)
        .put("relchecks", 0i16)
        .put("relhasrules", matches!(kind, b'v' | b'm'))
        .all(&["relhastriggers", "relhassubclass", "relrowsecurity", "relforcerowsecurity"], false)
        .put("relispopulated", true)
        .put("relreplident", b'n')
        .put("relispartition", false)
        .all(&["relrewrite", "relfrozenxid", "relminmxid"], 0u32)
}

/// What pg_attribute shows of a column, wherever it comes from.
struct Attribute<'a> {
    relation: Oid,
    name: &'a str,
    number: i16,
    ty: &'a ColumnType,
    not_null: bool,
    has_default: bool,
    has_missing: bool,
    identity: u8,
    generated: u8,
    collation: Option<Oid>,
}

impl<'a> Attribute<'a> {
    fn plain(relation: Oid, name: &'a str, number: usize, ty: &'a ColumnType) -> Self {
        let number = number as i16;
        Attribute {
            relation,
            name,
            number,
            ty,
            not_null: false,
            has_default: false,
            has_missing: false,
            identity: 0,
            generated: 0,
            collation: None,
        }
    }

    fn row(self, table: &VirtualTable, catalog: &Catalog) -> Vec<Datum> {
        self.fields(table, catalog).done()
    }

    fn fields<'t>(self, table: &'t VirtualTable, catalog: &Catalog) -> Row<'t> {
        let (by_value, align, storage) = defined_types::layout(self.ty);
        let (stored, member) = (catalog.table(self.relation), Member::Column(self.name));
        let is_partition = stored.is_some_and(|t| t.parent().is_some());
        let parents = stored.map_or(0, |t| catalog.parents_with(t, member).count());
        let is_declared = parents == 0 || stored.is_some_and(|t| t.declares(member));
        Row::new(table)
            .put("attrelid", self.relation)
            .put("attname", self.name)
            .put("atttypid", self.ty.oid())
            .put_at_15("attstattarget", -1i32)
            .put("attlen", self.ty.ty.typlen())
            .put("attnum", self.number)
            .put_count(
                "attndims",
                i32::from(self.ty.ty.is_array() && self.ty.own_domain().is_none()),
            )
            .put_at_15("attcacheoff", -1i32)
            .put("atttypmod", self.ty.declared_typmod())
            .put("attbyval", by_value)
            .put("attalign", align)
            .put("attstorage", storage)
            .put("attcompression", 0u8)
            .put("attnotnull", self.not_null)
            .put("atthasdef", self.has_default)
            .put("atthasmissing", self.has_missing)
            .put("attidentity", self.identity)
            .put("attgenerated", self.generated)
            .put("attisdropped", false)
            .put("attislocal", !is_partition && is_declared)
            .put_count("attinhcount", i32::from(is_partition) + parents as i32)
            .put("attcollation", column_collation(self.ty, self.collation).unwrap_or(0))
            .put(
                "attacl",
                acl_column(Securable::Column(self.relation, ColumnId(self.number as u16)), catalog),
            )
    }
}

/// A placeholder for each dropped column. pg_dump refuses a table whose column numbers have gaps.
fn dropped_columns(
    table: &VirtualTable,
    catalog: &Catalog,
    of: &TableDescriptor,
) -> Vec<Vec<Datum>> {
    let ty = ColumnType::plain(SqlType::Int4);
    let dropped = (1..of.next_column.0).filter(|id| of.column(ColumnId(*id)).is_none());
    let rows = dropped.map(|id| {
        let name = format!("........pg.dropped.{id}........");
        let row = Attribute::plain(of.oid, &name, usize::from(id), &ty).fields(table, catalog);
        row.put("atttypid", 0u32).put_at_15("attstattarget", 0i32).put("attisdropped", true).done()
    });
    rows.collect()
}

/// The system columns that have an ACL, which pg_dump must find.
fn granted_system_columns(table: &VirtualTable, catalog: &Catalog, of: Oid) -> Vec<Vec<Datum>> {
    let ids = catalog.column_acls(of).map(|(id, _)| id).filter(|id| id.is_of_system_column());
    let rows = ids.filter_map(|id| {
        let mut names = catalog::SYSTEM_COLUMNS.into_iter();
        let name = names.find(|name| ColumnId::of_system_column(name) == Some(id))?;
        let ty = ColumnType::plain(match name {
            "tableoid" => SqlType::Oid,
            "ctid" => SqlType::Tid,
            _ => SqlType::Xid,
        });
        let attribute = Attribute::plain(of, name, 0, &ty);
        Some(
            Attribute { number: id.0.cast_signed(), not_null: true, ..attribute }
                .row(table, catalog),
        )
    });
    rows.collect()
}

fn pg_attribute(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for relation in everything(catalog, context) {
        let oid = relation.oid();
        rows.extend(granted_system_columns(table, catalog, oid));
        match relation {
            Relation::Table(stored) => rows.extend(stored.columns.iter().map(|c| {
                let attribute = Attribute {
                    not_null: c.not_null || stored.invalid_not_null(c.id).is_some(),
                    has_default: c.default.is_some() || c.generated.is_some(),
                    has_missing: c.missing.is_some(),
                    identity: match catalog.identity_of(stored, c, context.types.version) {
                        Some(identity) if identity.always => b'a',
                        Some(_) => b'd',
                        None => 0,
                    },
                    generated: c
                        .generated
                        .as_ref()
                        .map_or(0, |own| if own.is_virtual { b'v' } else { b's' }),
                    collation: c.collation,
                    ..Attribute::plain(oid, &c.name, usize::from(c.id.0), &c.ty)
                };
                attribute.row(table, catalog)
            })),
            Relation::View(view) => {
                for (at, column) in view.columns.iter().enumerate() {
                    rows.push(
                        Attribute {
                            has_default: view.default_at(at).is_some(),
                            collation: column.collation,
                            ..Attribute::plain(oid, &column.name, at + 1, &column.ty)
                        }
                        .row(table, catalog),
                    );
                }
            }
            Relation::Index(stored, index) => {
                let included = index.include.iter().filter_map(|id| stored.column(*id));
                let columns = stored
                    .index_keys(index)
                    .into_iter()
                    .chain(included.map(|c| (c.name.as_str(), &c.ty)));
                rows.extend(columns.zip(1..).map(|((name, ty), n)| {
                    Attribute {
                        collation: key_collation(stored, index, n - 1),
                        ..Attribute::plain(oid, name, n, ty)
                    }
                    .row(table, catalog)
                }));
            }
            Relation::Sequence(_) => {
                let columns = [
                    ("last_value", SqlType::Int8),
                    ("log_cnt", SqlType::Int8),
                    ("is_called", SqlType::Bool),
                ];
                for (at, (name, ty)) in columns.into_iter().enumerate() {
                    let ty = ColumnType::plain(ty);
                    let attribute = Attribute::plain(oid, name, at + 1, &ty);
                    rows.push(Attribute { not_null: true, ..attribute }.row(table, catalog));
                }
            }
            Relation::Virtual(system) => {
                for (at, column) in system.columns.iter().enumerate() {
                    let ty = ColumnType::plain(column.ty.clone());
                    rows.push(Attribute::plain(oid, column.name, at + 1, &ty).row(table, catalog));
                }
            }
        }
    }
    rows.extend(context.tables(catalog).flat_map(|of| dropped_columns(table, catalog, of)));
    for ty in context.defined_types(catalog) {
        let attributes = ty.attributes().iter().zip(1..);
        rows.extend(attributes.map(|(own, n)| {
            Attribute {
                collation: own.collation,
                ..Attribute::plain(ty.oid, &own.name, n, &own.ty)
            }
            .row(table, catalog)
        }));
    }
    rows
}

fn pg_attrdef(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let of_tables = context.tables(catalog).flat_map(|stored| {
        stored.columns.iter().filter_map(|own| {
            Some((
                stored.oid,
                own.id,
                &own.ty,
                own.default.as_ref().or(own.generated.as_ref().map(|it| &it.sql))?,
            ))
        })
    });
    let of_views = context.views(catalog).flat_map(|view| {
        view.defaults.iter().filter_map(|(id, sql)| {
            Some((view.oid, *id, &view.columns.get(usize::from(id.0) - 1)?.ty, sql))
        })
    });
    let rows = of_tables.chain(of_views).map(|(relation, column, ty, sql)| {
        let definition = Definition { sql, context: Context::Default(ty) };
        Row::new(table)
            .put("oid", default_oid(relation, column))
            .put("adrelid", relation)
            .put("adnum", column.0 as i16)
            .put("adbin", deparse::typed_default(catalog, context.database, definition))
            .done()
    });
    rows.collect()
}

fn pg_index(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for stored in context.tables(catalog) {
        for index in &stored.indexes {
            rows.push(index_row(table, stored, index));
        }
    }
    rows
}

/// The row of `table`, which is `pg_index`, for an index of `stored`.
pub fn index_row(
    table: &VirtualTable,
    stored: &TableDescriptor,
    index: &IndexDescriptor,
) -> Vec<Datum> {
    let keys = index.columns.iter().map(|c| c.column).chain(index.include.iter().copied());
    let keys: Vec<Datum> = keys.map(|c| Datum::Int2(c.0 as i16)).collect();
    let types = stored.index_keys(index);
    let collations = types.iter().enumerate().map(|(at, (_, ty))| {
        Datum::Oid(column_collation(ty, key_collation(stored, index, at)).unwrap_or(0))
    });
    let classes = types.iter().enumerate().map(|(at, (_, ty))| {
        if let Some(class) = class_of_key(stored, index, at) {
            return Datum::Oid(class.oid);
        }
        let declared = index.operator_classes.iter().find(|(own, _)| *own == at);
        let declared = declared.and_then(|(_, name)| btree_classes::btree_class_named(name));
        Datum::Oid(declared.unwrap_or_else(|| btree_classes::btree_class(&ty.ty)))
    });
    let expressions: Vec<&str> = index.expressions.iter().map(|key| key.sql.as_str()).collect();
    let options = index
        .columns
        .iter()
        .map(|c| Datum::Int2(i16::from(c.descending) | (i16::from(c.nulls_first) << 1)));
    let constraint = stored.constraint_of_index(index.oid);
    Row::new(table)
        .put("indexrelid", index.oid)
        .put("indrelid", stored.oid)
        .put("indnatts", keys.len() as i16)
        .put("indnkeyatts", index.columns.len() as i16)
        .put("indisunique", index.is_declared_unique())
        .put("indnullsnotdistinct", index.nulls_not_distinct)
        .put("indisprimary", index.is_declared_primary())
        .put("indisexclusion", !index.exclusion.is_empty())
        .put("indimmediate", constraint.is_none_or(|c| !c.deferrable))
        .put("indisclustered", false)
        .put("indisvalid", index.is_valid() && !index.lacks_partitions)
        .put("indcheckxmin", false)
        .put("indisready", index.state != IndexState::DeleteOnly)
        .put("indislive", true)
        .put("indisreplident", stored.publishing.identity == ReplicaIdentity::Index(index.oid))
        .put("indkey", vector(SqlType::Int2, keys))
        .put("indcollation", vector(SqlType::Oid, collations.collect()))
        .put("indclass", vector(SqlType::Oid, classes.collect()))
        .put("indoption", vector(SqlType::Int2, options.collect()))
        .put("indexprs", (!expressions.is_empty()).then(|| expressions.join(", ")))
        .put("indpred", index.predicate.as_deref())
        .done()
}

/// What the key at this position, or its column, has declared.
fn key_collation(table: &TableDescriptor, index: &IndexDescriptor, at: usize) -> Option<Oid> {
    let of_column = || table.column(index.columns.get(at)?.column)?.collation;
    index.key_collation(at).and_then(|own| own.collation).or_else(of_column)
}

fn pg_namespace(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let system = SystemSchema::listed().map(|s| (s.oid(), s.name(), BOOTSTRAP_ROLE));
    let stored = catalog.schemas_of(context.database).map(|s| (s.oid, s.name.as_str(), s.owner));
    let row = |(oid, name, owner): (Oid, &str, Oid)| {
        Row::new(table)
            .put("oid", oid)
            .put("nspname", name)
            .put("nspowner", owner)
            .put("nspacl", acl_column(Securable::Schema(oid), catalog))
            .done()
    };
    system.chain(stored).map(row).collect()
}

fn pg_sequence(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.sequences_in(catalog).map(|s| {
        Row::new(table)
            .put("seqrelid", s.oid)
            .put("seqtypid", s.type_oid)
            .put("seqstart", s.start)
            .put("seqincrement", s.increment)
            .put("seqmax", s.max)
            .put("seqmin", s.min)
            .put("seqcache", s.cache)
            .put("seqcycle", s.cycle)
            .done()
    });
    rows.collect()
}

fn pg_rewrite(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let materialized = context.tables(catalog).filter_map(|own| catalog.as_view(own.oid));
    let rows = context.views(catalog).cloned().chain(materialized).map(|view| {
        Row::new(table)
            .put("oid", rule_oid(view.oid))
            .put("rulename", "_RETURN")
            .put("ev_class", view.oid)
            .put("ev_type", b'1')
            .put("ev_enabled", b'O')
            .put("is_instead", true)
            .put(
                "ev_action",
                context
                    .view_inspector
                    .and_then(|inspect| Some(inspect(catalog, view.oid)?.node_tree())),
            )
            .done()
    });
    rows.collect()
}

/// Comments on databases, roles and tablespaces are shared.
fn is_shared(of: Oid) -> bool {
    matches!(of, class::DATABASE | class::AUTHID | 1213)
}

fn pg_description(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |class: Oid, object: Oid, sub: i32, text: &str| {
        Row::new(table)
            .put("objoid", object)
            .put("classoid", class)
            .put("objsubid", sub)
            .put("description", text)
            .done()
    };
    let comments = context.comments(catalog).into_iter().filter(|(key, _)| !is_shared(key.class));
    let initial = catalog.initial_comment(context.database);
    let comments = comments.chain(initial.iter().map(|(key, text)| (key, *text)));
    let comments =
        comments.map(|(key, text)| (catalog::derived_oids::shown_comment_key(*key), text));
    let comments = comments.map(|(key, text)| row(key.class, key.object, key.sub, text));
    let functions = context
        .functions
        .iter()
        .filter(|own| own.description.is_some() && context.seeks(own.oid, ""));
    let functions =
        functions.filter_map(|f| Some(row(class::PROC, f.oid, 0, f.description.as_ref()?)));
    let types = type_comments::type_comments()
        .filter(|(oid, _)| context.seeks(*oid, ""))
        .map(|(oid, text)| row(class::TYPE, oid, 0, text));
    comments.chain(functions).chain(types).collect()
}

fn pg_shdescription(
    table: &VirtualTable,
    catalog: &Catalog,
    _context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let comments = catalog.comments().filter(|(key, _)| is_shared(key.class));
    let row = |(key, text): (&CommentKey, &str)| {
        Row::new(table)
            .put("objoid", key.object)
            .put("classoid", key.class)
            .put("description", text)
            .done()
    };
    comments.map(row).collect()
}
