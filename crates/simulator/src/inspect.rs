//! Looks into the nodes, as no client can. A finding is `Err` with what is amiss, for a condition that may yet come to hold.

use crate::timeline::{self, now_ms};
use crate::world::{Machine, Process, Serving, World, sleep_ms};
use admin::status::Health;
use core_domain::placement::REPLICAS_DEFAULT;
use core_domain::{Key, NodeId, Timestamp};
use replication::RangeDescriptor;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::Cf;

/// The bound on every recovery. Accidents go on for at most a third of it.
const SETTLE_MS_MAX: u64 = 150_000;
const POLL_INTERVAL_MS: u64 = 500;

pub type Finding<T = ()> = Result<T, String>;

/// Waits until `condition` holds. If it never does, the run fails as `kind`, and this does not return.
pub async fn eventually<T>(kind: &str, mut condition: impl AsyncFnMut() -> Finding<T>) -> T {
    let deadline_ms = now_ms() + SETTLE_MS_MAX;
    loop {
        match condition().await {
            Ok(value) => return value,
            Err(amiss) if now_ms() >= deadline_ms => {
                timeline::fail(kind, format!("still after {} s: {amiss}", SETTLE_MS_MAX / 1000));
                return std::future::pending().await;
            }
            Err(amiss) => tracing::debug!("waiting for {kind}: {amiss}"),
        }
        sleep_ms(POLL_INTERVAL_MS).await;
    }
}

pub fn is_serving(machine: &Machine) -> Finding<&'static Process> {
    let process = machine.process().filter(|process| process.serving().is_some());
    process.ok_or_else(|| format!("m{} does not serve", machine.index))
}

/// The node of each machine, if all serve.
pub fn nodes(world: &World) -> Finding<Vec<&'static Serving>> {
    let serving = |machine| Ok(is_serving(machine)?.serving().expect("it was just asked"));
    world.machines().into_iter().map(serving).collect()
}

pub async fn health(machine: &Machine) -> Finding<Health> {
    let process = is_serving(machine)?;
    let status = process.serving().expect("it was just asked").status.clone();
    let health = process.run(async move { status.health().await }).await;
    health.ok_or_else(|| format!("m{} has stopped", machine.index))
}

/// A line for each replica that has `key`.
fn replicas_at(nodes: &[&Serving], key: &Key) -> String {
    let replicas = nodes.iter().filter_map(|node| node.components.store.group_at(key));
    let lines = replicas.map(|own| {
        let (state, applied) = (own.leadership(), own.applied_index());
        format!(
            "\n  on {}: {state:?} in term {}, at {applied:?}, {:?}",
            own.node(),
            own.current_term(),
            own.descriptor()
        )
    });
    lines.collect::<Vec<_>>().concat()
}

/// The led ranges cover the keyspace, and each has as many intact, current voters as the machines allow. Its
/// non-voters are intact too.
pub fn replicas_are_complete(world: &World) -> Finding {
    if let Some(machine) = world.machines().iter().find(|it| it.disk().has_damaged_file()) {
        return Err(format!("m{} has a damaged file", machine.index));
    }
    let nodes = nodes(world)?;
    let by_id: BTreeMap<NodeId, &Serving> =
        nodes.iter().map(|node| (node.components.identity.node, *node)).collect();
    let mut leaders: Vec<_> =
        nodes.iter().flat_map(|node| node.components.store.led_here()).collect();
    leaders.sort_by_key(|leader| leader.descriptor().span.start.clone());
    let voters_min = if nodes.len() >= REPLICAS_DEFAULT { REPLICAS_DEFAULT } else { 1 };
    let mut next = Some(Key::MIN);
    for leader in leaders {
        let descriptor = leader.descriptor();
        if next.as_ref() != Some(&descriptor.span.start) {
            let replicas = next.map(|key| replicas_at(&nodes, &key)).unwrap_or_default();
            return Err(format!(
                "the keys before {} have no leader, or two{replicas}",
                descriptor.range
            ));
        }
        next = Some(descriptor.span.end.clone()).filter(|end| !end.is_empty());
        let is_current = |node| node == leader.node() || leader.has_caught_up(node);
        if descriptor.voters().count() < voters_min
            || !are_intact(&descriptor, &by_id)
            || !descriptor.voters().all(|voter| is_current(voter.node))
        {
            return Err(format!("a replica is missing, behind or being rebuilt: {descriptor:?}"));
        }
    }
    next.map_or(Ok(()), |start| Err(format!("the keys from {start} on have no leader")))
}

fn are_intact(descriptor: &Arc<RangeDescriptor>, nodes: &BTreeMap<NodeId, &Serving>) -> bool {
    descriptor.replicas.iter().all(|place| {
        let replica =
            nodes.get(&place.node).and_then(|node| node.components.store.group(descriptor.range));
        place.role.serves_reads()
            && replica.is_some_and(|it| {
                it.descriptor() == *descriptor && !it.is_rebuilding() && !it.is_stopped()
            })
    })
}

pub fn has_only_its_three_founders(world: &World) -> bool {
    let addresses: Vec<String> = world.machines().iter().map(|machine| machine.address()).collect();
    let is_founder = |node: &&Serving| {
        let identity = &node.components.identity;
        identity.founders == addresses && identity.node.0 <= 3
    };
    addresses.len() == 3 && nodes(world).is_ok_and(|nodes| nodes.iter().all(is_founder))
}

/// No lock, intent, uncommitted version or unmerged provisional write is left, and nothing holds garbage collection at or below `ended`.
pub fn nothing_is_held(world: &World, ended: Timestamp) -> Finding {
    let nodes: Vec<_> = world.machines().into_iter().zip(nodes(world)?).collect();
    for (machine, node) in &nodes {
        let (index, node) = (machine.index, &node.components);
        let counts = [
            ("locked keys", node.evaluator.locked_keys()),
            ("intents", machine.disk().keys(Cf::Lock).len()),
            ("provisional writes", node.server.provisional_counts().0),
        ];
        if let Some((what, count)) = counts.into_iter().find(|(_, count)| *count > 0) {
            return Err(format!("m{index} has {what}: {count}"));
        }
    }
    for (machine, node) in nodes {
        let (index, threshold) = (machine.index, node.components.evaluator.marks().threshold);
        if threshold <= ended {
            return Err(format!(
                "m{index} has collected garbage up to {threshold}, not past {ended}"
            ));
        }
        if let count @ 1.. = machine.disk().uncommitted_versions() {
            return Err(format!("m{index} has uncommitted versions: {count}"));
        }
    }
    Ok(())
}
