//! The order in which the modules register their overloads.
//!
//! The overloads of one name keep this order, and a module starts with the volatility that the previous one left. So append new
//! modules at the end.

use crate::{
    aggregates, array_order, arrays, assignment, crypto, enums, extensions, formatting, geometry,
    hashes, images, json, lsn, markings, multiranges, network, numbers, operator_names, operators,
    pins, random, ranges, search, sets, strings, system, tids, times, type_io, uuids, window, xml,
};
use expr::Volatility;
use expr::registry::Registry;

pub(crate) fn registry() -> Registry {
    let mut registry = Registry::default();
    let r = &mut registry;
    operators::register(r);
    register(r);
    aggregates::register(r);
    window::register(r);
    enums::register(r);
    system::catalog::register_oidvectortypes(r);
    r.volatility(Volatility::Immutable);
    operators::compare::register_late(r);
    register_late(r);
    aggregates::register_late(r);
    r.volatility(Volatility::Immutable);
    lsn::register(r);
    system::catalog::register_regoper(r);
    system::replication::register(r);
    system::statement_rules::register(r);
    r.volatility(Volatility::Immutable);
    extensions::vectors::register(r);
    aggregates::vectors::register(r);
    type_io::register(r);
    r.volatility(Volatility::Immutable);
    hashes::register(r);
    system::counters::register(r);
    r.volatility(Volatility::Immutable);
    aggregates::steps::register(r);
    assignment::register_points(r);
    operators::compare::register_transaction_ids(r);
    system::privileges::register_aclitem(r);
    extensions::hypopg::register(r);
    markings::apply(r.definitions_mut());
    pins::apply(r.definitions_mut());
    registry
}

fn register(r: &mut Registry) {
    numbers::math::register(r);
    strings::text::register(r);
    strings::format::register(r);
    strings::regex::register(r);
    strings::bytes::register(r);
    strings::encodings::register(r);
    strings::unicode::register(r);
    crypto::register(r);
    crypto::crypt::register(r);
    assignment::register(r);
    times::register(r);
    formatting::to_char::register(r);
    formatting::to_number::register(r);
    formatting::to_timestamp::register(r);
    arrays::register(r);
    json::register(r);
    json::edit::register(r);
    sets::register(r);
    json::records::register(r);
    json::paths::register(r);
    network::register(r);
    strings::bit_strings::register(r);
    numbers::money::register(r);
    ranges::register(r);
    extensions::citext::register(r);
    search::register(r);
    extensions::trigram::register(r);
    extensions::hstore::register(r);
    extensions::unaccent::register(r);
    operator_names::register(r);
    r.reads_session = true;
    system::session::register(r);
    system::sequences::register(r);
    system::catalog::register(r);
    system::monitoring::register(r);
    system::privileges::register(r);
    r.reads_session = false;
}

/// Those that came with format 8.
fn register_late(r: &mut Registry) {
    multiranges::register(r);
    tids::register(r);
    geometry::register(r);
    network::register_macaddr8(r);
    xml::register(r);
    extensions::ltree::register(r);
    extensions::cube::register(r);
    extensions::intarray::register(r);
    extensions::fuzzy::register(r);
    system::catalog::register_measures(r);
    system::privileges::register_parameters(r);
    system::session::register_system_user(r);
    r.volatility(Volatility::Immutable);
    numbers::math::register_late(r);
    random::register(r);
    uuids::register(r);
    array_order::register(r);
    strings::bytes::register_late(r);
    strings::unicode::register_late(r);
    strings::collated::register(r);
    times::register_late(r);
    sets::register_late(r);
    json::register_late(r);
    json::records::register_late(r);
    operator_names::register_late(r);
    xml::build::register(r);
    crypto::pgcrypto::register(r);
    extensions::double_metaphone::register(r);
    system::built_in_routines::register(r);
    r.volatility(Volatility::Immutable);
    images::register(r);
    operators::times::register_late(r);
}
