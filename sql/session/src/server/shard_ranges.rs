//! Gives the shards of a table's keys ranges of their own while the table is written, so that different nodes can lead them.
//!
//! ```text
//! this node writes 1,000 rows within a minute     split at the start of each shard; again each minute while that lasts
//! then ten minutes pass without such a minute     release the boundaries, so that small and cold ranges merge
//! ```
//!
//! After its first split, the node deals the leaders out in turn. Placement would move them only at a high rate of requests, which
//! large inserts never reach. From then on, placement alone moves them.
//!
//! Nothing is stored, so new storage after TRUNCATE, a rewrite or a restore needs no special care. Each node decides alone: if one
//! releases what another needs, that one takes it again within a minute. A node that starts assumes that it holds all boundaries,
//! so a crash leaves none behind.

use super::Server;
use catalog::keys::IndexKeys;
use catalog::temporary::is_temporary;
use catalog::{Catalog, Oid, TableDescriptor};
use core_domain::services::{Service, Tracker};
use core_domain::{Key, NodeId, RangeId, Span};
use sql_error::SqlResult;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(2);
/// A table is busy if this node inserts or updates so many rows within one window.
const BUSY_ROWS: u64 = 1000;
const WINDOW: Duration = Duration::from_secs(60);
const RELEASE_DELAY: Duration = Duration::from_secs(600);

/// What this node knows of one table with sharded keys.
struct Sharded {
    boundaries: Vec<Key>,
    /// When the window began, and the table's count of written rows then.
    window: (Instant, u64),
    has_split_in_window: bool,
    has_dealt_leaders: bool,
    /// `None` once the boundaries are released.
    held_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Split,
    Release,
}

pub(super) fn start(server: &Arc<Server>) {
    if tokio::runtime::Handle::try_current().is_ok() {
        let (server, mut tasks) = (Arc::downgrade(server), server.background_tasks.lock());
        tasks.spawn(Service::RangeSplits.task(|tracker| follow(server, tracker)));
    }
}

async fn follow(server: Weak<Server>, tracker: Tracker) {
    let (mut version, mut tables) = (None, BTreeMap::new());
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(server) = server.upgrade() else { return };
        let Some(catalog) = server.catalog.known() else { continue };
        if version.replace(catalog.version()) != Some(catalog.version()) {
            tables = sharded_tables(&catalog, tables);
        }
        for (oid, table) in &mut tables {
            let written = server.shared.codes.usage.of(*oid).written_rows();
            let Some(action) = table.due(written, Instant::now()) else { continue };
            match tracker.long_step(carry_out(action, table, &server)).await {
                Ok(()) => table.note(action, Instant::now()),
                Err(error) => tracing::info!(
                    target: "sql::server::shard_ranges",
                    table = oid, ?action, %error, "failed to change the ranges of shards: will retry"
                ),
            }
        }
    }
}

fn sharded_tables(catalog: &Catalog, mut known: BTreeMap<Oid, Sharded>) -> BTreeMap<Oid, Sharded> {
    let stored = catalog.tables().filter(|own| !own.is_partitioned() && !is_temporary(own.oid));
    let state = |table: &Arc<TableDescriptor>| {
        let sharded = table.indexes.iter().filter(|index| index.shards.is_some());
        let keys = sharded.flat_map(|index| IndexKeys::new(table, index).shard_boundaries());
        let boundaries = Some(Vec::from_iter(keys)).filter(|own| !own.is_empty())?;
        let state = match known.remove(&table.oid) {
            Some(own) if own.boundaries == boundaries => own,
            Some(own) => Sharded { window: own.window, ..Sharded::new(boundaries, Instant::now()) },
            None => Sharded::new(boundaries, Instant::now()),
        };
        Some((table.oid, state))
    };
    stored.filter_map(state).collect()
}

async fn carry_out(action: Action, table: &mut Sharded, server: &Server) -> SqlResult<()> {
    match action {
        // One node would gain nothing, and would pay for commits over several ranges.
        Action::Split if server.config.cluster_view.nodes().len() < 2 => {}
        Action::Split => {
            for key in &table.boundaries {
                server.kv.split_at(key).await?;
            }
            if !table.has_dealt_leaders {
                table.has_dealt_leaders = deal_leaders(&table.boundaries, server).await?;
            }
        }
        Action::Release => {
            table.has_dealt_leaders = false;
            for key in &table.boundaries {
                server.kv.unsplit(&Span::point(key.clone())).await?;
            }
        }
    }
    Ok(())
}

/// Gives the ranges that begin at `boundaries` to the nodes in turn, after the leader of the first shard. So nodes that do this at
/// the same time agree. Returns whether it has placed them all.
async fn deal_leaders(boundaries: &[Key], server: &Server) -> SqlResult<bool> {
    let (rules, ranges) = (server.placement_rules().await?, server.ranges_of_all().await);
    let mut nodes = server.config.cluster_view.nodes();
    nodes.retain(|node| node.state == "live");
    nodes.sort_unstable_by_key(|node| node.id);
    let first = ranges.iter().find(|range| Some(&range.span.end) == boundaries.first());
    let (mut previous, mut has_placed_all) = (first.and_then(|range| range.leader), true);
    for key in boundaries {
        let Some(range) = ranges.iter().find(|range| range.span.start == *key) else {
            has_placed_all = false;
            continue;
        };
        let admits = |locality: &str| {
            rules.at(key).leader_localities.admit(&locality.parse().unwrap_or_default())
        };
        let fit =
            nodes.iter().filter(|own| range.voters.contains(&own.id) && admits(&own.locality));
        let fit = Vec::from_iter(fit.map(|node| node.id));
        let Some(next) = fit.iter().find(|id| Some(**id) > previous).or(fit.first()) else {
            continue;
        };
        previous = Some(*next);
        if range.leader != previous {
            has_placed_all &= server.kv.transfer_leader(RangeId(range.id), NodeId(*next)).await?;
        }
    }
    Ok(has_placed_all)
}

impl Sharded {
    fn new(boundaries: Vec<Key>, now: Instant) -> Self {
        Self {
            boundaries,
            window: (now, 0),
            has_split_in_window: false,
            has_dealt_leaders: false,
            held_since: Some(now),
        }
    }

    /// `written` counts the table's rows since the node started, or since its statistics were reset.
    fn due(&mut self, written: u64, now: Instant) -> Option<Action> {
        let (began, before) = self.window;
        let is_busy = written.saturating_sub(before) >= BUSY_ROWS;
        let is_due = is_busy && !self.has_split_in_window;
        if now - began >= WINDOW {
            (self.window, self.has_split_in_window) = ((now, written), false);
        }
        let is_over = self.held_since.is_some_and(|since| now - since >= RELEASE_DELAY);
        if is_due { Some(Action::Split) } else { is_over.then_some(Action::Release) }
    }

    fn note(&mut self, done: Action, now: Instant) {
        self.has_split_in_window = done == Action::Split;
        self.held_since = (done == Action::Split).then_some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The actions within an hour and their seconds, for a table that has had `written(second)` rows.
    fn actions(written: impl Fn(u64) -> u64) -> Vec<(u64, Action)> {
        let start = Instant::now();
        let mut table = Sharded::new(Vec::new(), start);
        let step = |second| {
            let now = start + Duration::from_secs(second);
            let action = table.due(written(second), now)?;
            table.note(action, now);
            Some((second, action))
        };
        (0..3600).step_by(2).filter_map(step).collect()
    }

    #[test]
    fn slowly_written_table_is_never_split_and_is_released_once() {
        assert_eq!(actions(|second| 10 * second), [(600, Action::Release)]);
    }

    #[test]
    fn busy_table_is_split_each_minute_and_released_ten_minutes_after_the_last() {
        let (split, release) = (Action::Split, Action::Release);
        let expected = [(10, split), (70, split), (130, split), (730, release)];
        assert_eq!(actions(|second| 100 * second.min(180)), expected);
    }
}
