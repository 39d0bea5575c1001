//! The objects that a record refers to: by OID, or by a qualified name in stored SQL text.
//!
//! These are the edges of `dependency` in the other direction, and those to roles. A role must not come to lock
//! an object that it has only spelled in a string or an alias.

use catalog::acl::Acl;
use catalog::definitions::Definition;
use catalog::extension::Extension;
use catalog::snapshot::references::declared_types;
use catalog::sql_text::{QualifiedName, qualified_names, unqualified_constants};
use catalog::{
    Catalog, ColumnId, Dependency, ObjectKey, Oid, Relation, TableDescriptor, index_method,
};
use datum::ColumnType;
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reference {
    Object(Oid),
    /// A foreign key relies on more of its table than the names and types.
    WholeTable(Oid),
    /// A call relies on which routines have its name in a schema.
    Overloads(Oid, String),
}

/// The references of `object` in `after` that it did not have in `before`.
pub(super) fn new_references(
    object: ObjectKey,
    before: &Catalog,
    after: &Catalog,
) -> BTreeSet<Reference> {
    let (old, new) = (Record::of(object, before), Record::of(object, after));
    let mut references = BTreeSet::new();
    let mut open: Vec<Oid> = new.oids.difference(&old.oids).copied().collect();
    for (_, table, _) in new.foreign_keys.difference(&old.foreign_keys) {
        references.insert(Reference::WholeTable(*table));
    }
    open.extend(
        new.owning_column.filter(|_| new.owning_column != old.owning_column).map(|it| it.0),
    );
    // With other types, the same text may call other overloads.
    let is_retyped = object.holder().is_some_and(|oid| is_retyped(oid, before, after));
    for text in new.texts.iter().filter(|text| is_retyped || !old.texts.contains(*text)) {
        for name in unqualified_constants(text, "regnamespace") {
            open.extend(after.schema_oid(new.database, &name));
        }
        for name in unqualified_constants(text, "regrole") {
            open.extend(after.role_named(&name).map(|role| role.oid));
        }
        for QualifiedName { schema, name, is_certain } in qualified_names(text) {
            if schema == "pg_catalog" {
                open.extend(
                    after.casts_of(new.database).filter(|own| own.name == name).map(|own| own.oid),
                );
            }
            let Some(schema) = after.schema_named(new.database, &schema) else { continue };
            open.push(schema.oid);
            let relation = after.relation(schema.oid, &name).map(|own| match own {
                Relation::Index(table, _) => table.oid,
                own => own.oid(),
            });
            open.extend(relation.filter(|oid| is_certain || new.oids.contains(oid)));
            if !is_certain {
                continue;
            }
            open.extend(after.type_in(schema.oid, &name));
            open.extend(after.collation_in(schema.oid, &name).map(|own| own.oid));
            let searching = after
                .search_objects_of(new.database)
                .filter(|own| own.schema == schema.oid && own.name == name);
            open.extend(searching.map(|own| own.oid));
            let extension = Extension::with_type(&name).or(Extension::with_function(&name));
            let extension = extension.and_then(|own| after.extension_named(new.database, own.name));
            let callable = after.routines_named(schema.oid, &name).map(|own| own.oid);
            let callable: Vec<Oid> = callable.chain(extension.map(|own| own.oid)).collect();
            if !callable.is_empty() {
                references.insert(Reference::Overloads(schema.oid, name));
            }
            open.extend(callable);
        }
    }
    // A change of a type leaves the records of the types that contain it as they are.
    while let Some(oid) = open.pop() {
        if oid != 0 && references.insert(Reference::Object(oid)) {
            open.extend(declared_types(after, oid).filter_map(ColumnType::defined_oid));
        }
    }
    references
}

/// Whether a column, attribute or parameter that stays has another type or collation.
fn is_retyped(oid: Oid, before: &Catalog, after: &Catalog) -> bool {
    match before.table(oid).zip(after.table(oid)) {
        Some((old, new)) => old.columns.iter().any(|was| {
            new.column(was.id).is_some_and(|own| own.ty != was.ty || own.collation != was.collation)
        }),
        None => {
            declared_types(before, oid).zip(declared_types(after, oid)).any(|(old, new)| old != new)
        }
    }
}

/// What one record refers to. Empty if the catalog does not have it.
#[derive(Default)]
struct Record<'a> {
    database: Oid,
    oids: BTreeSet<Oid>,
    /// Each constraint with its referenced table.
    foreign_keys: BTreeSet<(Oid, Oid, bool)>,
    /// Of a sequence.
    owning_column: Option<(Oid, ColumnId)>,
    texts: BTreeSet<&'a str>,
}

impl<'a> Record<'a> {
    fn of(object: ObjectKey, catalog: &'a Catalog) -> Self {
        let mut record = Self::default();
        record.read(object, catalog);
        record
    }

    fn read(&mut self, object: ObjectKey, catalog: &'a Catalog) -> Option<()> {
        match object {
            ObjectKey::Database(oid) => {
                self.oids.insert(catalog.database(oid)?.owner);
                let triggers = catalog.event_triggers_of(oid).iter();
                self.oids.extend(triggers.flat_map(|own| [own.owner, own.function]));
                for own in catalog.publications_of(oid) {
                    self.oids.extend(own.schemas.iter().map(|it| it.schema).chain([own.owner]));
                }
            }
            ObjectKey::Schema(oid) => {
                let own = catalog.schema(oid)?;
                self.oids.extend([own.database, own.owner]);
            }
            ObjectKey::Role(oid) => {
                self.oids.extend(catalog.memberships(oid).iter().map(|it| it.role))
            }
            ObjectKey::Table(oid) => self.read_table(catalog.table(oid)?, catalog),
            ObjectKey::View(oid) => {
                let own = catalog.view(oid)?;
                self.place(own.database, own.schema, own.owner);
                self.typed(oid, own.definitions(), catalog);
                self.oids.extend(own.columns.iter().filter_map(|column| column.collation));
                self.reads(&own.dependencies);
            }
            ObjectKey::Sequence(oid) => {
                let own = catalog.sequence(oid)?;
                self.place(own.database, own.schema, own.owner);
                self.owning_column = own.owned_by;
            }
            ObjectKey::Type(oid) => {
                let own = catalog.defined_type(oid)?;
                self.place(own.database, own.schema, own.owner);
                self.typed(oid, own.definitions(), catalog);
                self.oids.extend(own.attributes().iter().filter_map(|column| column.collation));
                self.oids.extend(own.domain().and_then(|domain| domain.collation));
            }
            ObjectKey::Extension(oid) => {
                let own = catalog.extension(oid)?;
                self.place(own.database, own.schema, own.owner);
            }
            ObjectKey::TextSearch(oid) => {
                let own = catalog.search_object(oid)?;
                self.oids.extend(own.dictionaries());
                self.place(own.database, own.schema, own.owner);
            }
            ObjectKey::Collation(oid) => {
                let own = catalog.collations.get(&oid)?;
                self.place(own.database, own.schema, own.owner);
            }
            ObjectKey::Routine(oid) => {
                let own = catalog.routine(oid)?;
                self.place(own.database, own.schema, own.owner);
                self.typed(oid, own.definitions(), catalog);
                self.oids.extend(own.routines_used());
                self.reads(own.standard_body.iter().flat_map(|body| &body.dependencies));
            }
            ObjectKey::Comment(key) => self.oids.extend(catalog.comment(key).map(|_| key.object)),
            ObjectKey::Setting(scope) => {
                catalog.settings.get(&scope)?;
                self.oids.extend([scope.0, scope.1]);
            }
            ObjectKey::Acl(securable) => self.grants(catalog.acls.get(&securable)?),
            ObjectKey::DefaultAcl(oid) => {
                let own = catalog.default_acls.get(&oid)?;
                self.place(own.database, own.schema, own.role);
                self.grants(&own.acl);
            }
        }
        Some(())
    }

    fn read_table(&mut self, table: &'a TableDescriptor, catalog: &'a Catalog) {
        self.place(table.database, table.schema, table.owner);
        self.typed(table.oid, table.definitions(), catalog);
        for column in &table.columns {
            self.oids.extend(column.collation.iter().chain(&column.default_sequences));
        }
        for index in &table.indexes {
            self.oids.extend(index.collations.iter().filter_map(|key| key.collation));
            for name in index_method::extensions_of_index(table, index) {
                self.oids.extend(catalog.extension_named(table.database, name).map(|own| own.oid));
            }
        }
        self.oids.extend(table.partition_key_parts().iter().filter_map(|part| part.collation));
        self.foreign_keys.extend(
            table
                .foreign_keys()
                .map(|(own, key)| (own.oid, key.referenced_table, key.not_enforced)),
        );
        self.oids.extend(table.statistics.iter().map(|own| own.schema));
        self.oids.extend(table.publishing.listings.iter().map(|own| own.publication));
        for policy in &table.row_security.policies {
            self.oids.extend(&policy.roles);
            self.reads(policy.dependencies());
        }
        self.reads(table.materialized.iter().flat_map(|view| &view.dependencies));
    }

    fn place(&mut self, database: Oid, schema: Oid, owner: Oid) {
        self.database = database;
        self.oids.extend([database, schema, owner]);
    }

    /// The types, triggers and stored texts of the relation, type or routine `oid`.
    fn typed<P>(&mut self, oid: Oid, definitions: Vec<(P, Definition<'a>)>, catalog: &'a Catalog) {
        for ty in declared_types(catalog, oid) {
            let element = ty.element();
            let extension = Extension::with_type(element.as_ref().unwrap_or(ty).ty.sql_name());
            let extension =
                extension.and_then(|own| catalog.extension_named(self.database, own.name));
            self.oids.extend(ty.defined_oid().or(extension.map(|own| own.oid)));
        }
        for trigger in catalog.triggers_on(oid) {
            self.oids.extend(trigger.function.routine());
            self.oids.extend(trigger.constraint.and_then(|own| own.referenced_table));
        }
        self.texts.extend(definitions.iter().map(|(_, own)| own.sql));
    }

    fn reads<'d>(&mut self, dependencies: impl IntoIterator<Item = &'d Dependency>) {
        self.oids.extend(dependencies.into_iter().map(|used| used.relation));
    }

    fn grants(&mut self, acl: &Acl) {
        self.oids.extend(acl.items().iter().flat_map(|item| [item.grantee, item.grantor]));
    }
}
