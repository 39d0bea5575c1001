//! Reads the limits from what ALTER ROLE and ALTER DATABASE have stored.

use catalog::Catalog;
use sql_base::resources::{AllLimits, GroupId, GroupLimits, Limit};

/// What ALTER ROLE ALL has set holds for each role that has no value of its own.
pub(crate) fn limits_of(catalog: &Catalog) -> AllLimits {
    let of_all = catalog.settings().find(|(scope, _)| **scope == (0, 0));
    let of_all = of_all.map(|(_, stored)| with_stored(GroupLimits::default(), stored));
    let (of_all, mut all) = (of_all.unwrap_or_default(), AllLimits::new());
    if of_all != GroupLimits::default() {
        let roles = catalog.roles().map(|role| (role.oid, role.name.clone()));
        // Under trust, users without a role share the OID zero.
        let roles = roles.chain([(0, String::new())]);
        all.extend(roles.map(|(oid, name)| (GroupId::Role(oid), (name, of_all))));
    }
    for (scope, stored) in catalog.settings() {
        let (id, name, inherited) = match *scope {
            (0, oid) if let Some(role) = catalog.role(oid) => {
                (GroupId::Role(oid), &role.name, of_all)
            }
            (oid, 0) if let Some(database) = catalog.database(oid) => {
                (GroupId::Database(oid), &database.name, GroupLimits::default())
            }
            _ => continue,
        };
        let limits = with_stored(inherited, stored);
        if limits == GroupLimits::default() {
            all.remove(&id);
        } else {
            all.insert(id, (name.clone(), limits));
        }
    }
    all
}

fn with_stored(mut limits: GroupLimits, stored: &[(String, String)]) -> GroupLimits {
    for (name, value) in stored {
        if let Some(limit) = Limit::ALL.into_iter().find(|limit| limit.setting() == name)
            && let Ok(value) = value.parse()
        {
            limits.set(limit, value);
        }
    }
    limits
}
