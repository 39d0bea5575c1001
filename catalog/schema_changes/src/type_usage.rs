//! The privilege USAGE on types. It guards no values: it only limits which roles can make objects depend on a type.
//!
//! So the test compares the objects before and after a change, whatever its statement was.

use catalog::snapshot::references;
use catalog::sql_text::mentions;
use catalog::{Catalog, Oid, Privileges, Result, Rights, Securable, difference};

/// # Errors
/// 42501 if an object has gained a use of a type on which `rights` lack USAGE.
pub fn check_new_uses(before: &Catalog, after: &Catalog, rights: &Rights) -> Result<()> {
    let restricted =
        before.acls.range(Securable::Type(0)..=Securable::Type(Oid::MAX)).map(|(ty, _)| *ty);
    for ty in restricted.filter(|ty| !rights.has(Privileges::USAGE, *ty, before)) {
        let mut changed =
            difference::changed_objects(before, after).filter_map(|object| object.holder());
        if changed.any(|holder| uses(after, holder, ty) > uses(before, holder, ty)) {
            return Err(catalog::permission_denied(ty, before));
        }
    }
    Ok(())
}

/// How many columns, parameters and definitions of a table, view, type or routine name `ty`.
fn uses(catalog: &Catalog, holder: Oid, ty: Securable) -> usize {
    let declared = references::declared_types(catalog, holder)
        .filter(|own| catalog.type_securable(own.oid()) == Some(ty));
    let place = catalog.type_place(0, ty.address().1);
    let name = place.and_then(|own| Some((catalog.schema_name(own.schema)?, own.name)));
    let mut texts = references::holders(catalog, [holder]).definitions();
    texts.retain(|(.., text)| name.is_some_and(|(schema, name)| mentions(text.sql, schema, name)));
    declared.count() + texts.len()
}
