//! Collations: those that every database has in `pg_catalog`, those of CREATE COLLATION, and a database's default.
//!
//! Columns and indexes name a collation by OID. A predefined one is stored by its name ([`reference`]), so its OID
//! may change between releases.

mod predefined;

use crate::deparse::{Names, qualified};
use crate::virtual_tables::SystemSchema;
use crate::{Catalog, CatalogError, ColumnDescriptor, Oid, Result, TableDescriptor};
use datum::keywords::quote_identifier;
use datum::{Collator, ColumnType, SqlType};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Stands for the locale of the database.
pub const DEFAULT_COLLATION: Oid = 100;
pub const C_COLLATION: Oid = 950;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CollationDescriptor {
    pub oid: Oid,
    /// Zero for a predefined one.
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub locale: Locale,
}

/// What a collation or a database was created with. Its provider is ICU if it has `icu`, and otherwise libc.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Locale {
    pub lc_collate: Option<String>,
    pub lc_ctype: Option<String>,
    pub icu: Option<String>,
    /// ICU serves both providers. `None`: text is ordered by its bytes.
    pub collator: Option<Collator>,
}

/// The collation of one key of an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyCollation {
    /// The key's position in the index.
    pub at: usize,
    #[serde(with = "reference")]
    pub collation: Option<Oid>,
    /// It is not the one that the column or expression has.
    pub is_declared: bool,
    /// Entries hold its sort keys. `None`: they hold the text.
    pub collator: Option<Collator>,
}

impl Locale {
    /// # Errors
    /// Those of [`Collator::new`].
    pub fn icu(name: &str) -> Result<Self> {
        let collator = Collator::new(name).map_err(|e| CatalogError::new(e.sqlstate, e.message))?;
        Ok(Self { icu: Some(name.to_owned()), collator: Some(collator), ..Self::default() })
    }

    /// The same locale, in which texts are equal if ICU cannot tell them apart.
    ///
    /// # Errors
    /// 0A000 unless its provider is ICU.
    pub fn nondeterministic(self) -> Result<Self> {
        let Some(name) = &self.icu else {
            let message = "nondeterministic collations not supported with this provider";
            return Err(CatalogError::new("0A000", message));
        };
        let collator = Collator::nondeterministic(name)
            .map_err(|e| CatalogError::new(e.sqlstate, e.message))?;
        Ok(Self { collator: Some(collator), ..self })
    }

    pub fn is_deterministic(&self) -> bool {
        self.collator.as_ref().is_none_or(Collator::is_deterministic)
    }

    /// The C library's names: `C`, `POSIX`, `C.UTF-8`, and those like `de_DE` and `de_DE.UTF-8`.
    ///
    /// # Errors
    /// 22023 for other names.
    pub fn libc(lc_collate: &str, lc_ctype: &str) -> Result<Self> {
        libc_collator(lc_ctype)?;
        Ok(Self {
            lc_collate: Some(lc_collate.to_owned()),
            lc_ctype: Some(lc_ctype.to_owned()),
            icu: None,
            collator: libc_collator(lc_collate)?,
        })
    }

    /// `pg_collation.collprovider`.
    pub fn provider(&self) -> u8 {
        if self.icu.is_some() { b'i' } else { b'c' }
    }

    pub fn version(&self) -> Option<&'static str> {
        self.collator.as_ref().map(|_| datum::COLLATION_VERSION)
    }
}

fn libc_collator(name: &str) -> Result<Option<Collator>> {
    let (base, encoding) = name.split_once('.').unwrap_or((name, "utf8"));
    let is_utf8 = encoding.replace('-', "").eq_ignore_ascii_case("utf8");
    let known = || base.split_once('_').filter(|(language, _)| predefined::has_language(language));
    match base {
        "C" | "POSIX" if is_utf8 => Ok(None),
        _ if let Some(Ok(collator)) = known().filter(|_| is_utf8).map(|_| Collator::new(base)) => {
            Ok(Some(collator))
        }
        _ => Err(CatalogError::new("22023", format!("could not create locale \"{name}\""))
            .detail("Names have the form de_DE or de_DE.UTF-8.")),
    }
}

/// The collation of a column of this type that has declared this one; `None` if the type has none.
pub fn column_collation(ty: &ColumnType, declared: Option<Oid>) -> Option<Oid> {
    let of_type = match &ty.ty {
        SqlType::Name => C_COLLATION,
        SqlType::Array(element) if **element == SqlType::Name => C_COLLATION,
        other if other.is_collatable() && *other != SqlType::Unknown => DEFAULT_COLLATION,
        _ => return None,
    };
    declared.or_else(|| ty.domain.as_ref()?.collation).or(Some(of_type))
}

impl Catalog {
    pub fn collation(&self, oid: Oid) -> Option<&CollationDescriptor> {
        self.collations.get(&oid).map(Arc::as_ref).or_else(|| predefined::by_oid(oid))
    }

    /// Those of CREATE COLLATION.
    pub fn collations_of(&self, database: Oid) -> impl Iterator<Item = &CollationDescriptor> {
        self.collations.values().map(Arc::as_ref).filter(move |own| own.database == database)
    }

    /// The predefined ones too.
    pub(crate) fn all_collations(
        &self,
        database: Oid,
    ) -> impl Iterator<Item = &CollationDescriptor> {
        predefined::all().iter().chain(self.collations_of(database))
    }

    pub fn collation_in(&self, schema: Oid, name: &str) -> Option<&CollationDescriptor> {
        if schema == SystemSchema::PgCatalog.oid() {
            return predefined::by_name(name);
        }
        self.collations
            .values()
            .map(Arc::as_ref)
            .find(|own| own.schema == schema && own.name == name)
    }

    /// What a name without a schema means in a session.
    pub fn resolve_collation(
        &self,
        database: Oid,
        search_path: &[String],
        name: &str,
    ) -> Option<&CollationDescriptor> {
        let mut schemas = self.search_schemas(database, search_path).into_iter();
        schemas.find_map(|schema| self.collation_in(schema, name))
    }

    /// `None` for the default collation of a database that was created without a locale.
    pub fn locale(&self, database: Oid, collation: Oid) -> Option<&Locale> {
        match collation {
            DEFAULT_COLLATION => self.database(database)?.locale.as_ref(),
            other => Some(&self.collation(other)?.locale),
        }
    }

    /// `None` if the collation orders by bytes.
    pub fn collator(&self, database: Oid, collation: Oid) -> Option<&Collator> {
        self.locale(database, collation)?.collator.as_ref()
    }

    /// `None` if only equal bytes are equal in the collation. No database has another one as its default.
    pub fn nondeterministic_collator(&self, collation: Oid) -> Option<&Collator> {
        let collator = self.collations.get(&collation)?.locale.collator.as_ref();
        collator.filter(|own| !own.is_deterministic())
    }

    /// The same for the collation of a column.
    pub fn column_equality(&self, column: &ColumnDescriptor) -> Option<&Collator> {
        self.nondeterministic_collator(column_collation(&column.ty, column.collation)?)
    }

    /// In any database.
    pub fn has_nondeterministic_collation(&self) -> bool {
        self.collations.values().any(|own| !own.locale.is_deterministic())
    }

    /// What a field of a composite type or of a row type has declared.
    pub fn field_collation(&self, ty: Oid, at: usize) -> Option<Oid> {
        if let Some(table) = self.table(ty) {
            return table.columns.get(at)?.collation;
        }
        let of_view = self.view(ty).map(|view| view.columns.as_slice());
        of_view.or_else(|| Some(self.defined_type(ty)?.attributes()))?.get(at)?.collation
    }
}

impl TableDescriptor {
    /// Whether some index holds keys of this column that have lost the spelling of its texts.
    pub fn has_nondeterministic_key(&self, column: &ColumnDescriptor) -> bool {
        self.indexes.iter().any(|index| {
            index.collations.iter().any(|key| {
                key.collator.as_ref().is_some_and(|own| !own.is_deterministic())
                    && index.columns.get(key.at).is_some_and(|own| own.column == column.id)
            })
        })
    }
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

    /// pg_collation_is_visible.
    pub fn finds_collation(&self, catalog: &Catalog, oid: Oid) -> Option<bool> {
        let name = &catalog.collation(oid)?.name;
        let found = catalog.resolve_collation(self.database, self.search_path, name);
        Some(found.is_some_and(|found| found.oid == oid))
    }
}

/// How descriptors store a collation: a predefined one as its name, any other as its OID.
pub(crate) mod reference {
    use super::{Deserialize, Oid, Serialize, predefined};
    use serde::{Deserializer, Serializer, de::Error};

    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Stored {
        Predefined(String),
        Created(Oid),
    }

    #[allow(clippy::ref_option, clippy::trivially_copy_pass_by_ref, reason = "serde's signature")]
    pub fn serialize<S: Serializer>(oid: &Option<Oid>, to: S) -> Result<S::Ok, S::Error> {
        let stored = |oid| match predefined::by_oid(oid) {
            Some(own) => Stored::Predefined(own.name.clone()),
            None => Stored::Created(oid),
        };
        oid.map(stored).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Oid>, D::Error> {
        let oid = |stored| match stored {
            Stored::Created(oid) => Ok(oid),
            Stored::Predefined(name) => predefined::by_name(&name)
                .map(|own| own.oid)
                .ok_or_else(|| D::Error::custom(format_args!("unknown collation \"{name}\""))),
        };
        Option::deserialize(from)?.map(oid).transpose()
    }
}
