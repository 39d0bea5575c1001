//! Collations: those that every database has in `pg_catalog`, those of CREATE COLLATION, and a database's default.
//!
//! Columns and indexes name a collation by OID. A predefined one is stored by its name ([`reference`]), so its OID
//! may change between releases.

pub(crate) mod predefined;

use crate::{ColumnDescriptor, Oid, Result, TableDescriptor};
use datum::{Collator, ColumnType, SqlType};
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, sqlstate};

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
        let collator = Collator::new(name).map_err(|e| SqlError::new(&e.sqlstate, &e.message))?;
        Ok(Self { icu: Some(name.to_owned()), collator: Some(collator), ..Self::default() })
    }

    /// For CREATE COLLATION. ICU takes the C library's `C` and `C.UTF-8` for an unknown language, which has the root order.
    ///
    /// # Errors
    /// Those of [`Collator::new`].
    pub fn icu_or_root(name: &str) -> Result<Self> {
        let is_c = name.split('.').next().is_some_and(|base| base.eq_ignore_ascii_case("c"));
        Ok(Self { icu: Some(name.to_owned()), ..Self::icu(if is_c { "und" } else { name })? })
    }

    /// The same locale, in which texts are equal if ICU cannot tell them apart.
    ///
    /// # Errors
    /// 0A000 unless its provider is ICU.
    pub fn nondeterministic(self) -> Result<Self> {
        let Some(name) = self.icu.as_ref().and(self.collator.as_ref()).map(Collator::tag) else {
            let message = "nondeterministic collations not supported with this provider";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        };
        let collator =
            Collator::nondeterministic(name).map_err(|e| SqlError::new(&e.sqlstate, &e.message))?;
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
        _ => Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("could not create locale \"{name}\""),
        )
        .with_detail("Names have the form de_DE or de_DE.UTF-8.")),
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

impl KeyCollation {
    /// Still without its collator.
    pub fn new(at: usize, collation: Option<Oid>, is_declared: bool) -> Self {
        Self { at, collation, is_declared, collator: None }
    }
}
