//! Kernels behind names, by noun.

mod array_order;
mod arrays;
mod assignment;
pub(crate) mod bit_strings;
mod built_in_routines;
mod bytes;
pub(crate) mod catalog;
mod citext;
mod crypt;
mod crypto;
mod cube;
mod degrees;
mod des_crypt;
mod double_metaphone;
mod encodings;
mod format;
mod fuzzy;
pub(crate) mod geometry;
pub(crate) mod hstore;
mod images;
mod intarray;
mod json;
mod json_records;
mod jsonb_edit;
mod jsonpath;
pub(crate) mod lsn;
mod ltree;
mod math;
pub(crate) mod money;
mod monitoring;
pub(crate) mod multiranges;
pub(crate) mod network;
mod operator_names;
mod pgcrypto;
mod privileges;
mod random;
pub(crate) mod ranges;
mod regex;
pub(crate) mod replication;
pub mod search;
mod sequences;
mod session;
pub(crate) mod sets;
mod sha_crypt;
mod template;
mod text;
mod times;
mod to_char;
mod to_number;
pub(crate) mod to_timestamp;
pub mod trigram;
mod unaccent;
mod unicode;
mod uuids;
pub(crate) mod vectors;
mod xml;
mod xml_build;

pub(crate) use json_records::jsonb_as;

use crate::context::EvalContext;
use crate::error::{ExprError, Result};
use crate::registry::{FunctionDef, Registry, Volatility};

pub(crate) fn register(r: &mut Registry) {
    math::register(r);
    text::register(r);
    format::register(r);
    regex::register(r);
    bytes::register(r);
    encodings::register(r);
    unicode::register(r);
    crypto::register(r);
    crypt::register(r);
    assignment::register(r);
    times::register(r);
    to_char::register(r);
    to_number::register(r);
    to_timestamp::register(r);
    arrays::register(r);
    json::register(r);
    jsonb_edit::register(r);
    sets::register(r);
    json_records::register(r);
    jsonpath::register(r);
    network::register(r);
    bit_strings::register(r);
    money::register(r);
    ranges::register(r);
    citext::register(r);
    search::register(r);
    trigram::register(r);
    hstore::register(r);
    unaccent::register(r);
    operator_names::register(r);
    r.reads_session = true;
    session::register(r);
    sequences::register(r);
    catalog::register(r);
    monitoring::register(r);
    privileges::register(r);
    r.reads_session = false;
}

/// Those that came with format 8.
pub(crate) fn register_late(r: &mut Registry) {
    multiranges::register(r);
    // `ctid`, from the values of a row's key.
    r.strict("tid_of_key(any...) tid", |args, _| Ok(datum::tid::of_key(args)));
    geometry::register(r);
    network::register_macaddr8(r);
    xml::register(r);
    ltree::register(r);
    cube::register(r);
    intarray::register(r);
    fuzzy::register(r);
    catalog::register_measures(r);
    privileges::register_parameters(r);
    session::register_system_user(r);
    r.volatility(Volatility::Immutable);
    math::register_late(r);
    random::register(r);
    uuids::register(r);
    array_order::register(r);
    bytes::register_late(r);
    unicode::register_late(r);
    times::register_late(r);
    sets::register_late(r);
    json::register_late(r);
    json_records::register_late(r);
    operator_names::register_late(r);
    xml_build::register(r);
    pgcrypto::register(r);
    double_metaphone::register(r);
    built_in_routines::register(r);
    r.volatility(Volatility::Immutable);
    images::register(r);
    crate::operators::times::register_late(r);
}

/// Marks an overload whose kernel calls [`setting`].
fn reads_setting(def: &mut FunctionDef) {
    (def.volatility, def.reads_session) = (Volatility::Stable, true);
}

fn setting(name: &str, ctx: &EvalContext<'_>) -> Result<String> {
    ctx.facts
        .setting(name)?
        .ok_or_else(|| ExprError::unsupported(format!("reading {name} outside a session")))
}
