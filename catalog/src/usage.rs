//! Which stored definitions a statement uses, and which objects a definition uses.

use crate::descriptor::definitions::{Definition, Place};
use crate::descriptor::extension::Extension;
use crate::snapshot::references::{self, Reference};
use crate::sql_text::qualified_calls;
use crate::{Catalog, Oid};

/// Binds a definition in a database, and returns the routines that it calls, the constraints that it relies on, and the
/// objects that its constants name. `None` if it does not bind.
pub type CallFinder = fn(&Catalog, Oid, Definition<'_>) -> Option<Vec<Oid>>;

/// The owner of a table, view, routine or domain, and the definitions that become part of a statement that uses it.
/// Triggers and the bodies of routines run apart from the statement, and are not among them.
pub fn definitions_in_statement(catalog: &Catalog, oid: Oid) -> Option<(Oid, Vec<Definition<'_>>)> {
    let table = catalog.table(oid);
    let (owner, mut all) = (table.map(|own| (own.owner, own.definitions())))
        .or_else(|| catalog.view(oid).map(|own| (own.owner, own.definitions())))
        .or_else(|| catalog.routine(oid).map(|own| (own.owner, own.definitions())))
        .or_else(|| catalog.defined_type(oid).map(|own| (own.owner, own.definitions())))?;
    all.retain(|(place, _)| match place {
        Place::When(_) | Place::Body | Place::Expiration => false,
        Place::Query => table.is_none(),
        _ => true,
    });
    Some((owner, all.into_iter().map(|(_, definition)| definition).collect()))
}

/// The routines that a definition calls. Without a `finder`, all overloads of each called name.
pub fn routines_called(
    catalog: &Catalog,
    database: Oid,
    definition: Definition<'_>,
    finder: Option<CallFinder>,
) -> Vec<Oid> {
    let (mut called, mut is_ambiguous) = (Vec::new(), false);
    for (schema, name) in qualified_calls(definition.sql) {
        let overloads = catalog.resolve_routines(database, &[], Some(&schema), &name);
        // An extension or a range type in the same schema may have a function of that name.
        is_ambiguous |= overloads.iter().any(|own| catalog.is_range_constructor(own.schema, &name));
        is_ambiguous |= overloads.len() > 1 || Extension::with_function(&name).is_some();
        called.extend(overloads.iter().map(|own| own.oid));
    }
    if is_ambiguous && let Some(bound) = finder.and_then(|find| find(catalog, database, definition))
    {
        called.retain(|oid| bound.contains(oid));
    }
    called.sort_unstable();
    called.dedup();
    called
}

/// The constraints that a definition names in ON CONFLICT, and the primary keys that its GROUP BY relies on.
pub fn constraints_used(
    catalog: &Catalog,
    database: Oid,
    definition: Definition<'_>,
    finder: Option<CallFinder>,
) -> Vec<Oid> {
    let sql = definition.sql.to_ascii_lowercase();
    let finder = finder.filter(|_| sql.contains("group") || sql.contains("constraint"));
    let mut used = finder.and_then(|find| find(catalog, database, definition)).unwrap_or_default();
    used.retain(|oid| references::referrers(catalog, Reference::Part(*oid)).next().is_some());
    used
}

/// What `finder` returns for a definition; nothing if it does not bind.
pub fn objects_used(
    catalog: &Catalog,
    database: Oid,
    definition: Definition<'_>,
    finder: Option<CallFinder>,
) -> Vec<Oid> {
    finder.and_then(|find| find(catalog, database, definition)).unwrap_or_default()
}

/// Every definition in a database, with the OID of its table, view, domain or routine.
pub fn definitions_of(catalog: &Catalog, database: Oid) -> Vec<(Oid, Place, Definition<'_>)> {
    references::all_holders(catalog, database).definitions()
}
