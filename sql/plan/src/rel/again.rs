//! A query asked again of rows that have changed since it found them, as READ COMMITTED does.
//!
//! As in PostgreSQL, what is a join goes on with the partner that it had found: IN and EXISTS with theirs, or one of
//! theirs, and NOT EXISTS with none. Other subqueries are asked anew, and so is that of IN if it depends on the row.
//!
//! ```text
//! DELETE FROM t WHERE n IN (SELECT m FROM r)      r: 20, 30
//! found t: n = 20, which is 30 by now             30 is another partner: the row stays
//!
//! Semi join (t) (r) on n = m                  ─▶  Semi join (t, new) (t, old) on n = n
//! Semi join (t) (r) on n = m, filter          ─▶  Semi join (t, new) (r join (t, old) on m = n, filter) on n = m, filter
//! ```

use super::{JoinKind, Rel, RelNode, SourceId};
use datum::Datum;
use expr::Expr;
use std::collections::HashMap;

/// Rows that stand in for sources: of each as much as its source is wide.
pub type SourceRows = HashMap<SourceId, Vec<Vec<Datum>>>;

impl Rel {
    /// The same query where `rows` stand in for sources.
    pub fn over_rows(&self, rows: &SourceRows) -> Self {
        let mut again = self.clone();
        again.walk_mut(0, &mut |node, _| {
            let Some(rows) = node.source.and_then(|source| rows.get(&source)) else { return };
            let constants = |row: &Vec<Datum>| {
                let values = row.iter().zip(&node.fields);
                values.map(|(value, field)| Expr::Const(value.clone(), field.ty.clone())).collect()
            };
            node.node = RelNode::Values { rows: rows.iter().map(constants).collect() };
        });
        again
    }

    /// The same query, asked again of rows that it had found when they were `old`. `keys`: the columns that say which
    /// old row is which new one, in all nodes above them; none if there is one of each only.
    pub fn over_changed_rows(&self, old: &SourceRows, new: &SourceRows, keys: &[usize]) -> Self {
        let mut again = self.clone();
        again.keep_partners(old, keys);
        again.over_rows(new)
    }

    /// The query that finds the rows of an UPDATE or DELETE, with the `width` columns of such a row after its own.
    pub fn with_target_row(&self, width: usize) -> Self {
        let mut wider = self.clone();
        match &mut wider.node {
            RelNode::With { body, .. } => {
                **body = body.with_target_row(width);
                wider.fields.clone_from(&body.fields);
            }
            // FROM begins with the target.
            RelNode::Project { input, exprs } => {
                let row = &input.fields[..width];
                exprs.extend(
                    row.iter().enumerate().map(|(at, field)| Expr::column(at, field.ty.clone())),
                );
                wider.fields.extend_from_slice(row);
            }
            _ => unreachable!("the binder projects the keys of targets last"),
        }
        wider
    }

    /// Whether it matters to a join which of the rows of `source` it had found.
    pub fn keeps_partners(&self, source: SourceId) -> bool {
        let source = SourceRows::from([(source, Vec::new())]);
        let mut found = false;
        self.clone().walk_mut(0, &mut |node, _| {
            if let RelNode::Join { kind, left, .. } = &mut node.node
                && kind.keeps_partner()
            {
                found |= left.gives(&source);
            }
        });
        found
    }

    fn keep_partners(&mut self, old: &SourceRows, keys: &[usize]) {
        if self.source.is_some_and(|source| old.contains_key(&source)) {
            return;
        }
        if let RelNode::Join { kind, left, right, on, filter } = &mut self.node
            && kind.keeps_partner()
            && left.gives(old)
        {
            if *kind == JoinKind::Anti {
                *self = take(left);
                return self.keep_partners(old, keys);
            }
            let found = left.as_found(old);
            let start = match filter {
                // Who has the values that it had has its partner.
                None => {
                    on.iter_mut().for_each(|(left, right)| right.clone_from(left));
                    **right = found;
                    0
                }
                Some(filter) => {
                    let (width, start) = (left.width(), right.width());
                    let mut filter = filter.clone();
                    filter.map_columns(&|i| if i < width { i + start } else { i - width });
                    **right = Rel {
                        label: None,
                        fields: [&right.fields[..], &found.fields].concat(),
                        node: RelNode::Join {
                            kind: JoinKind::Inner,
                            left: Box::new(take(right)),
                            right: Box::new(found),
                            on: on
                                .iter()
                                .map(|(left, right)| (right.clone(), left.clone()))
                                .collect(),
                            filter: Some(filter),
                        },
                        source: None,
                    };
                    start
                }
            };
            on.extend(keys.iter().map(|key| {
                let column = |at| Expr::column(at, left.fields[*key].ty.clone());
                (column(*key), column(start + key))
            }));
        }
        for (input, _) in self.inputs_mut() {
            input.keep_partners(old, keys);
        }
    }

    /// Whether one of the sources of `rows` is in it.
    fn gives(&mut self, rows: &SourceRows) -> bool {
        let mut found = false;
        self.walk_mut(0, &mut |node, _| {
            found |= node.source.is_some_and(|source| rows.contains_key(&source));
        });
        found
    }

    /// What it gave of the rows that have been found, when they were `old`.
    fn as_found(&self, old: &SourceRows) -> Self {
        let mut found = self.over_rows(old);
        found.walk_mut(0, &mut |node, _| {
            // They have passed these.
            while let RelNode::Join {
                kind: JoinKind::Semi { .. } | JoinKind::Anti,
                left: input,
                ..
            }
            | RelNode::Filter { input, .. } = &mut node.node
                && input.gives(old)
            {
                *node = take(input);
            }
        });
        found.walk_mut(0, &mut |node, _| node.source = None);
        found
    }
}

impl JoinKind {
    fn keeps_partner(self) -> bool {
        matches!(self, JoinKind::Semi { keeps_partner: true } | JoinKind::Anti)
    }
}

fn take(rel: &mut Rel) -> Rel {
    std::mem::replace(rel, super::one_row())
}
