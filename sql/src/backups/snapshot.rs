//! The system keys that a backup has, and their values at one moment.
//!
//! Left out is what belongs to one cluster's life: its nodes, ranges, jobs and notifications, and statistics, which are gathered anew.

use crate::handoff::record;
use backup::{Chain, Destination, Link, Manifest, Part, Rows};
use catalog::Catalog;
use core_domain::standby::data_spans;
use core_domain::{Key, Span, Timestamp, Value};
use executor::number_blocks;
use futures::{StreamExt, TryStreamExt, stream};
use settings::system::ClusterSettings;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;

const FILES_AT_ONCE: usize = 8;

/// In key order.
pub(super) fn spans() -> Vec<Span> {
    // A standby has its own of these.
    let settings = [ClusterSettings::key(), ClusterSettings::rules_key()].map(Span::point);
    let others = [record::span(), record::sides_span()].into_iter().chain(settings);
    let mut spans: Vec<Span> = data_spans().into_iter().chain(others).collect();
    spans.sort_by(|a, b| a.start.cmp(&b.start));
    spans
}

pub(super) struct Snapshot {
    pub catalog: Catalog,
    /// All but the catalog's.
    pub rows: BTreeMap<Key, Value>,
    pub are_privileges_enforced: bool,
    pub follows_postgresql_18: bool,
    /// As the manifest has it.
    pub cluster: String,
    pub data_format: u32,
}

impl Snapshot {
    pub async fn read(
        destination: &Destination,
        chain: &Chain,
        parts: &[Part],
        at: Timestamp,
    ) -> SqlResult<Self> {
        let spans = spans();
        let reads: Vec<_> = parts
            .iter()
            .filter(|part| spans.iter().any(|span| part.overlaps(span)))
            .map(|part| Rows::read(destination, part, at))
            .collect();
        let (mut files, mut rows) = (stream::iter(reads).buffered(FILES_AT_ONCE), BTreeMap::new());
        while let Some(file) = files.try_next().await? {
            for page in file {
                // Copies, since a slice would keep its whole page in memory.
                for (key, value) in page? {
                    match value {
                        Some(value) => {
                            rows.insert(Key::from(key.as_slice()), Value::copy_from_slice(&value))
                        }
                        None => rows.remove(&key),
                    };
                }
            }
        }
        let (of_catalog, rows): (BTreeMap<Key, Value>, _) =
            rows.into_iter().partition(|(key, _)| key.is_catalog());
        let catalog = Catalog::load(of_catalog)?
            .ok_or_else(|| SqlError::new(sqlstate::DATA_CORRUPTED, "the backup has no catalog"))?;
        let last = chain
            .links
            .iter()
            .copied()
            .find(|link| link.end >= at)
            .unwrap_or(Link::full(chain.start));
        let Manifest {
            are_privileges_enforced, follows_postgresql_18, cluster, data_format, ..
        } = Manifest::read(destination, last).await?;
        Ok(Self {
            catalog,
            rows,
            are_privileges_enforced,
            follows_postgresql_18,
            cluster,
            data_format,
        })
    }

    pub fn next_row_id(&self) -> SqlResult<i64> {
        number_blocks::decode(self.rows.get(&number_blocks::key()))
    }
}
