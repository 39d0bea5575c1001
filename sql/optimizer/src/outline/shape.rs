//! A plan as a short tree in the words of EXPLAIN. It has no expression, so it shows no value of any statement.

use super::{Choices, ScanChoice};
use crate::decisions::{Decision, Decisions};
use plan::optimize::Methods;
use plan::physical::{JoinMethod, JoinType, Node, Op};

const LINES_MAX: usize = 60;
const DEPTH_MAX: usize = 24;

impl Choices<'_> {
    pub(super) fn shape(&self, root: &Node, decisions: &Decisions) -> String {
        let mut lines = self.lines(root, decisions, 0);
        if lines.len() > LINES_MAX {
            lines.truncate(LINES_MAX);
            lines.push((0, "...".to_owned()));
        }
        let indented = |(depth, title): (usize, String)| match depth {
            0 => title,
            _ => format!("{}->  {title}", " ".repeat(6 * depth - 4)),
        };
        Vec::from_iter(lines.into_iter().map(indented)).join("\n")
    }

    pub(super) fn scan_title(&self, at: usize) -> String {
        let (ScanChoice { method, indexes }, relation) =
            (&self.scans[&at], &self.guide.relations.list[at]);
        let target = match &relation.table {
            Some(table) if table.name != relation.name => {
                format!("{} {}", table.name, relation.name)
            }
            _ => relation.name.clone(),
        };
        let kind = match *method {
            Methods::SEQ_SCAN => return format!("Seq Scan on {target}"),
            Methods::INDEX_ONLY_SCAN => "Index Only Scan",
            Methods::BITMAP_SCAN => "Bitmap Scan",
            _ => "Index Scan",
        };
        format!("{kind} using {} on {target}", Vec::from_iter(indexes.iter().copied()).join(", "))
    }

    /// Each with its depth below `node`, which is at `depth`.
    fn lines<'n>(
        &self,
        mut node: &'n Node,
        decisions: &'n Decisions,
        depth: usize,
    ) -> Vec<(usize, String)> {
        if depth == DEPTH_MAX {
            return vec![(0, "...".to_owned())];
        }
        let mut is_vectorized = false;
        let title = loop {
            is_vectorized |= matches!(node.op, Op::Vectorized(_));
            match self.title(node, decisions) {
                Some(title) if is_vectorized => break format!("{title} (vectorized)"),
                Some(title) => break title,
                None => node = &**node.inputs()[0],
            }
        };
        let mut inputs = decisions.below(node);
        if matches!(&node.op, Op::Join(join) if join.method == JoinMethod::HashLeft) {
            inputs.reverse();
        }
        let is_union = matches!(node.op, Op::Append(_) | Op::DynamicAppend(_));
        let mut below: Vec<Vec<(usize, String)>> = Vec::new();
        for input in inputs {
            if below.iter().map(Vec::len).sum::<usize>() > LINES_MAX {
                break;
            }
            let own = self.lines(input, decisions, depth + 1);
            // The partitions of a table look alike.
            if !(is_union && below.last() == Some(&own)) {
                below.push(own);
            }
        }
        if is_union && below.len() == 1 {
            return below.remove(0);
        }
        let below = below.into_iter().flatten().map(|(depth, title)| (depth + 1, title));
        [(0, title)].into_iter().chain(below).collect()
    }

    /// `None` for an operator with one input that EXPLAIN does not show either.
    fn title(&self, node: &Node, decisions: &Decisions) -> Option<String> {
        let title = match &node.op {
            Op::Filter { .. }
            | Op::Gate { .. }
            | Op::Project { .. }
            | Op::Keyed { .. }
            | Op::Vectorized(_)
            | Op::Exchange(_) => return None,
            Op::Read(read) => {
                let named = decisions.at(node).iter().find_map(|decision| match decision {
                    Decision::Read(read) => Some(self.scan_title(read.relation)),
                    _ => None,
                });
                return Some(named.unwrap_or_else(|| format!("Scan on {}", read.table.name)));
            }
            Op::Join(join) => {
                let is_hashed = join.method != JoinMethod::Lookup && !join.on.is_empty();
                let method = if is_hashed { "Hash" } else { "Nested Loop" };
                return Some(match (join.kind, join.method == JoinMethod::HashLeft) {
                    (JoinType::Inner, _) if is_hashed => "Hash Join".to_owned(),
                    (JoinType::Inner, _) => method.to_owned(),
                    (JoinType::Left, true) => format!("{method} Right Join"),
                    (kind, true) => format!("{method} Right {kind:?} Join"),
                    (kind, false) => format!("{method} {kind:?} Join"),
                });
            }
            Op::Virtual { table, .. } => return Some(format!("Seq Scan on {}", table.0.name)),
            Op::WithRef { keys, .. } if !keys.is_empty() => "Transient Index",
            Op::WithRef { name, .. } if decisions.below(node).is_empty() => {
                return Some(format!("CTE Scan on {name}"));
            }
            Op::WithRef { .. } => "Materialize",
            Op::Values(_) => "Result",
            Op::Functions { .. } => "Function Scan",
            Op::ProjectSet { .. } => "ProjectSet",
            Op::Apply(apply) if apply.kind.is_lateral() => "Nested Loop",
            Op::Apply(_) => "SubPlan",
            Op::Aggregate(own) if own.groups.is_empty() => "Aggregate",
            Op::Aggregate(own) if own.presorted.is_empty() => "HashAggregate",
            Op::Aggregate(_) => "GroupAggregate",
            Op::Sort(sort) if sort.presorted > 0 && !sort.is_rough => "Incremental Sort",
            Op::Sort(_) => "Sort",
            Op::Limit(_) => "Limit",
            Op::DistinctOn { .. } => "Unique",
            Op::DynamicAppend(append) if !append.merge_keys.is_empty() => "Merge Append",
            Op::Append(_) | Op::DynamicAppend(_) => "Append",
            Op::Sample { .. } => "Sample",
            Op::Window { .. } => "WindowAgg",
            Op::SetOp { .. } => "SetOp",
            Op::With { .. } => "With",
            Op::Recursion(_) => "Recursive Union",
            Op::Lock(_) => "LockRows",
        };
        Some(title.to_owned())
    }
}
