//! The bundled extensions, one in each module. Their functions are registered whether or not a database has created them.

pub(crate) mod citext;
pub(crate) mod cube;
pub(crate) mod double_metaphone;
pub(crate) mod fuzzy;
pub(crate) mod hstore;
pub(crate) mod hypopg;
pub(crate) mod intarray;
pub(crate) mod ltree;
pub(crate) mod trigram;
pub(crate) mod unaccent;
pub(crate) mod vectors;
