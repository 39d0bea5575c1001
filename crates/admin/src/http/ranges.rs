//! `/api/v1/ranges`: each range with its replicas, size and load.

use super::api::{Answer, Asker, Running};
use crate::status::{ClusterStatus, RangeReport, ReplicaDetail};
use axum::Json;
use axum::extract::Query;
use serde::{Deserialize, Serialize};
use sql::console::{SpanName, Viewer};

#[derive(Deserialize)]
pub(super) struct Filter {
    /// Part of a table's name.
    #[serde(default)]
    table: String,
}

#[derive(Serialize)]
pub(crate) struct Ranges {
    nodes: Vec<u64>,
    /// In the order of their keys.
    ranges: Vec<Range>,
    /// Those that the filter leaves out count too.
    count: usize,
    unheard: Vec<u64>,
}

#[derive(Serialize)]
struct Range {
    id: u64,
    /// Absent if no replica answers.
    #[serde(flatten)]
    name: Option<SpanName>,
    size_bytes: Option<u64>,
    requests_per_second: Option<f64>,
    has_quorum: bool,
    /// One for each of `nodes`.
    replicas: Vec<Option<Role>>,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Role {
    Leader,
    Follower,
    Learner,
    NonVoter,
    /// The range has a replica there that does not answer.
    Missing,
}

pub(super) async fn list(
    Running(status): Running,
    Asker(viewer): Asker,
    Query(filter): Query<Filter>,
) -> Answer<Ranges> {
    Ok(Json(of(&status, &viewer, &filter.table).await?))
}

/// The ranges that hold a table with `filter` in its name.
pub(crate) async fn of(
    status: &ClusterStatus,
    viewer: &Viewer,
    filter: &str,
) -> Result<Ranges, sql::SqlError> {
    let names = sql::console::span_names(&status.node.server, viewer, filter).await?;
    let survey = status.survey(true).await;
    let nodes: Vec<u64> = survey.members().map(|node| node.id).collect();
    let mut by_key: Vec<_> = survey.ranges.iter().collect();
    by_key.sort_by_key(|range| range.report.detail.as_ref().map(|detail| &detail.span.start));
    let ranges = by_key.into_iter().filter_map(|range| {
        let RangeReport { id, voters, learners, detail, .. } = &range.report;
        let name = match detail {
            Some(ReplicaDetail { span, .. }) => Some(names.of(span)?),
            None => None,
        };
        let role = |node: &u64| match (voters.contains(node), learners.contains(node)) {
            (false, false) => None,
            _ if range.leader == Some(*node) => Some(Role::Leader),
            (true, _) if range.present.contains(node) => Some(Role::Follower),
            (false, true) if survey.is_heard(*node) => match range.nonvoters.contains(node) {
                true => Some(Role::NonVoter),
                false => Some(Role::Learner),
            },
            _ => Some(Role::Missing),
        };
        Some(Range {
            id: *id,
            name,
            size_bytes: detail.as_ref().and_then(|detail| detail.bytes),
            requests_per_second: detail.as_ref().map(|detail| detail.requests_per_second),
            has_quorum: range.has_quorum(),
            replicas: nodes.iter().map(role).collect(),
        })
    });
    let ranges = ranges.collect();
    Ok(Ranges { nodes, ranges, count: survey.ranges.len(), unheard: survey.unheard() })
}
