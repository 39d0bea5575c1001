//! Compares what a standby has with the versions of its primary.

use super::WATCH;
use super::model::{up_to, within};
use super::reads::shown;
use core_domain::{Key, Span, Timestamp, Value};
use std::collections::BTreeMap;

/// Describes the first key in which `rows` are not the first cluster's `span` at `at`. Without the model it finds none.
pub fn first_difference(span: &Span, at: Timestamp, rows: &[(Key, Value)]) -> Option<String> {
    let copied: BTreeMap<&Key, &[u8]> = rows.iter().map(|(key, value)| (key, &value[..])).collect();
    WATCH.with_borrow(|watch| {
        let model = &watch.as_ref()?.first;
        let written = within(&model.versions, span).map(|(key, _)| key);
        written.chain(copied.keys().copied()).find_map(|key| {
            let version = up_to(model.versions_of(key), at).last();
            let expected = version.and_then(|version| version.value.as_deref());
            let found = copied.get(key).copied();
            (found != expected && !model.is_erased(key, at)).then(|| {
                let (found, expected) = (shown(found), shown(expected));
                format!(
                    "{key} is {found} on the standby, but was {expected} on the primary at {at}"
                )
            })
        })
    })
}
