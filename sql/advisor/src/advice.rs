//! Puts the findings together.

use crate::existing::Checker;
use crate::hot_keys::hot_keys;
use crate::input::{Budget, Database, Observed};
use crate::planner::Planner;
use crate::search::{Chosen, search};
use crate::sizes::index_bytes;
use crate::workload::{Workload, may_read};
use catalog::Rights;
use sql_base::memory::Kept;
use sql_error::SqlResult;
use std::collections::BTreeSet;
use system_tables::{AdviceInfo, AdviceKind};

pub struct Report {
    /// By kind, and then with the largest gain first.
    pub advice: Vec<AdviceInfo>,
    /// What the advice does not cover.
    pub warnings: Vec<String>,
}

/// The advice that `viewer` may see.
///
/// # Errors
/// That of `budget`; 53200.
pub fn advise(
    database: Database<'_>,
    observed: &Observed,
    viewer: &Rights,
    budget: &dyn Budget,
) -> SqlResult<Report> {
    let (planner, memory, catalog) = (&Planner { database, budget }, Kept::new(), database.catalog);
    let workload = Workload::read(&observed.statements, viewer, planner, &memory)?;
    let statements = &workload.statements[..];
    let outcome = search(statements, planner, &memory)?;
    let mut advice = Vec::from_iter(outcome.chosen.iter().map(|own| missing(own, database)));

    let mut indexes_read = outcome.indexes_read;
    indexes_read.extend(statements.iter().flat_map(|own| &own.current.indexes));
    let checker = Checker { planner, observed, statements, chosen: &outcome.chosen, indexes_read };
    let mut tables = Vec::from_iter(
        catalog.tables_of(database.oid).filter(|own| may_read(viewer, own.oid, catalog)),
    );
    tables.sort_by_cached_key(|own| catalog.ancestors(own.oid).count());
    let mut gone = BTreeSet::new();
    for table in tables {
        budget.check()?;
        let own = checker.check(table, &mut gone)?;
        let mut hot = hot_keys(table, statements, observed, database);
        // An index that goes needs no shards.
        hot.retain(|hot| own.iter().all(|other| other.index != hot.index));
        advice.extend(own.into_iter().chain(hot));
    }
    let gain = |own: &AdviceInfo| own.gain_ms.unwrap_or(0.0);
    advice.sort_by(|a, b| a.kind.cmp(&b.kind).then(gain(b).total_cmp(&gain(a))));

    let mut warnings = Vec::new();
    if workload.is_cut || outcome.is_cut || planner.is_out_of_time() {
        let text =
            "the index advice is incomplete: the workload is too large to be analyzed in full";
        warnings.push(text.to_owned());
    }
    if workload.unplanned > 0 {
        warnings.push(format!(
            "the index advice leaves out {} of the recorded statements: they cannot be planned without their values",
            workload.unplanned
        ));
    }
    Ok(Report { advice, warnings })
}

fn missing(chosen: &Chosen, database: Database<'_>) -> AdviceInfo {
    let Chosen { index, without, with, write_cost, query_ids } = chosen;
    let speedup = (without / with * 10.0).round() / 10.0;
    let mut reason = match query_ids.len() {
        1 => format!("One statement would be about {speedup} times as fast."),
        count => format!("{count} statements would be about {speedup} times as fast."),
    };
    let leaves = database.catalog.leaf_partitions(index.table());
    let is_analyzed = leaves.iter().any(|leaf| (database.statistics)(leaf).is_some());
    if !is_analyzed {
        reason += " That is a guess, since the table has no statistics yet.";
    }
    AdviceInfo {
        gain_ms: Some((without - with).round() / 1000.0),
        speedup: Some(speedup),
        write_cost_ms: Some(write_cost.round() / 1000.0),
        size_bytes: is_analyzed.then(|| index_bytes(index, database)),
        query_ids: query_ids.clone(),
        ..AdviceInfo::new(AdviceKind::Missing, index.table(), index.definition.clone(), reason)
    }
}
