//! The collations of `pg_catalog`.
//!
//! Each line of `locales.txt` has a language of CLDR, then its scripts and regions. `de AT` gives `de-x-icu`,
//! `de-AT-x-icu`, `de_AT` and `de_AT.utf8`. Stored columns name them, so none may be removed.

use super::{C_COLLATION, CollationDescriptor, DEFAULT_COLLATION, Locale};
use crate::builtin::BOOTSTRAP_ROLE;
use crate::{FIRST_NORMAL_OID, Oid, Result, SystemSchema};
use std::collections::HashMap;
use std::sync::LazyLock;

const LOCALES: &str = include_str!("locales.txt");

/// OID, name and locale of those that order by bytes.
const BY_BYTES: [(Oid, &str, &str); 5] = [
    (C_COLLATION, "C", "C"),
    (951, "POSIX", "POSIX"),
    (12_547, "ucs_basic", "C"),
    (12_548, "C.utf8", "C.utf8"),
    (12_549, "C.UTF-8", "C.UTF-8"),
];
const FIRST_LANGUAGE_OID: Oid = 14_500;

/// In the order of their OIDs.
static ALL: LazyLock<Vec<CollationDescriptor>> = LazyLock::new(|| {
    let schema = SystemSchema::PgCatalog.oid();
    let descriptor = |oid, name, locale: Result<Locale>| {
        let locale = locale.expect("predefined locales are valid");
        CollationDescriptor { oid, database: 0, schema, name, owner: BOOTSTRAP_ROLE, locale }
    };
    let mut all = vec![descriptor(DEFAULT_COLLATION, "default".to_owned(), Ok(Locale::default()))];
    all.extend(
        BY_BYTES.map(|(oid, name, own)| descriptor(oid, name.into(), Locale::libc(own, own))),
    );
    let languages = LOCALES.lines().flat_map(of_language).zip(FIRST_LANGUAGE_OID..FIRST_NORMAL_OID);
    all.extend(languages.map(|((name, locale), oid)| descriptor(oid, name, locale)));
    all
});

static BY_NAME: LazyLock<HashMap<&str, &CollationDescriptor>> =
    LazyLock::new(|| ALL.iter().map(|own| (own.name.as_str(), own)).collect());

fn of_language(line: &str) -> Vec<(String, Result<Locale>)> {
    let mut words = line.split(' ');
    let language = words.next().unwrap_or_default();
    let icu = |tag: &str| (format!("{tag}-x-icu"), Locale::icu(tag));
    let (mut all, mut regions) = (vec![icu(language)], Vec::new());
    for variety in words {
        all.push(icu(&format!("{language}-{variety}")));
        regions.extend(variety.rsplit('-').next().filter(|region| region.len() == 2));
    }
    regions.sort_unstable();
    regions.dedup();
    for region in regions {
        let name = format!("{language}_{region}.utf8");
        let locale = Locale::libc(&name, &name);
        all.extend([(format!("{language}_{region}"), locale.clone()), (name, locale)]);
    }
    all
}

pub(super) fn has_language(language: &str) -> bool {
    LOCALES.lines().any(|line| line.split(' ').next() == Some(language))
}

pub(crate) fn all() -> &'static [CollationDescriptor] {
    &ALL
}

pub(crate) fn by_oid(oid: Oid) -> Option<&'static CollationDescriptor> {
    ALL.binary_search_by_key(&oid, |own| own.oid).ok().map(|at| &ALL[at])
}

pub(crate) fn by_name(name: &str) -> Option<&'static CollationDescriptor> {
    BY_NAME.get(name).copied()
}
