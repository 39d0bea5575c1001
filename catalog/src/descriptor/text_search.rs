//! Text search configurations and dictionaries: those that every database has in `pg_catalog`, and created ones.

use crate::builtin::{BOOTSTRAP_ROLE, class};
use crate::{Oid, SystemSchema};
use datum::SqlType;
use datum::search::{Config, Dictionary, Template, TokenKind};
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;
pub use syntax::schema::SearchClass;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchDescriptor {
    pub oid: Oid,
    /// Zero for a predefined one.
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub kind: SearchKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SearchKind {
    /// Pairs of a token type and a dictionary. Those of one token type are in the order in which they are tried.
    Configuration(Vec<(i32, Oid)>),
    Dictionary {
        template: Template,
        options: Vec<(String, String)>,
    },
}

impl SearchKind {
    pub fn class(&self) -> SearchClass {
        match self {
            Self::Configuration(_) => SearchClass::Configuration,
            Self::Dictionary { .. } => SearchClass::Dictionary,
        }
    }

    /// Empty for a dictionary.
    pub fn mappings(&self) -> &[(i32, Oid)] {
        match self {
            Self::Configuration(mappings) => mappings,
            Self::Dictionary { .. } => &[],
        }
    }
}

impl SearchDescriptor {
    /// The OID of the system catalog that lists it.
    pub fn catalog_oid(&self) -> Oid {
        match self.kind.class() {
            SearchClass::Configuration => class::TS_CONFIG,
            SearchClass::Dictionary => class::TS_DICT,
        }
    }

    pub fn dictionaries(&self) -> impl Iterator<Item = Oid> {
        self.kind.mappings().iter().map(|(_, dictionary)| *dictionary)
    }
}

/// What the values of `regconfig` or `regdictionary` name.
pub fn class_named_by(ty: &SqlType) -> SearchClass {
    if *ty == SqlType::Regconfig { SearchClass::Configuration } else { SearchClass::Dictionary }
}

pub(crate) static PREDEFINED: LazyLock<Vec<SearchDescriptor>> = LazyLock::new(|| {
    let (schema, owner) = (SystemSchema::PgCatalog.oid(), BOOTSTRAP_ROLE);
    let new = |oid, name, kind| SearchDescriptor { oid, database: 0, schema, name, owner, kind };
    let configurations = Config::all().map(|own| {
        let mappings =
            TokenKind::ALL.iter().filter_map(|kind| Some((kind.id(), kind.dictionary(own)?.oid())));
        new(own.oid, own.name.to_owned(), SearchKind::Configuration(mappings.collect()))
    });
    let dictionaries = Dictionary::all().map(|own| {
        let (template, options) = own.declaration();
        new(own.oid(), own.name(), SearchKind::Dictionary { template, options })
    });
    configurations.chain(dictionaries).collect()
});
