//! Kernels behind names, by noun.

mod arrays;
mod assignment;
pub(crate) mod bit_strings;
mod bytes;
mod catalog;
mod citext;
mod crypt;
mod crypto;
mod cube;
mod degrees;
mod encodings;
mod format;
mod fuzzy;
pub(crate) mod geometry;
pub(crate) mod hstore;
mod intarray;
mod json;
mod json_records;
mod jsonb_edit;
mod jsonpath;
mod ltree;
mod math;
pub(crate) mod money;
mod monitoring;
pub(crate) mod multiranges;
pub(crate) mod network;
mod operator_names;
mod privileges;
pub(crate) mod ranges;
mod regex;
pub mod search;
mod sequences;
mod session;
pub(crate) mod sets;
mod template;
mod text;
mod times;
mod to_char;
mod to_number;
pub(crate) mod to_timestamp;
pub mod trigram;
mod unaccent;
mod unicode;
mod xml;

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
    geometry::register(r);
    network::register_macaddr8(r);
    xml::register(r);
    ltree::register(r);
    cube::register(r);
    intarray::register(r);
    fuzzy::register(r);
    catalog::register_measures(r);
    privileges::register_parameters(r);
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
