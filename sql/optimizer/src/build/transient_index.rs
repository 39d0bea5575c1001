//! A hash table in place of a missing index, for a table that a correlated subquery would read whole at each of its runs.
//!
//! ```text
//! (SELECT ... FROM o WHERE o.amount > 9 AND o.c = outer.id AND f(o.x))
//!
//! once        the rows of o with amount > 9, hashed by c
//! each run    those with c = outer.id; then f(o.x)
//! ```
//!
//! Unlike a join, this serves subqueries of any shape, and evaluates what may fail only for the rows that a run asks for.

use super::builder::{Builder, Built};
use crate::conditions::{hash_keys, is_total, split_sides};
use crate::cost::{self, Wanted};
use crate::logical::{Col, Scan};
use crate::read::{self, Best};
use expr::{Comparison, Expr};
use plan::conditions::reads;
use plan::hints::Feature;
use plan::optimize::Methods;
use plan::physical::Estimate;

/// Estimates of runs are uncertain, and the table takes memory. So it must promise to be so many times as fast.
const GAIN_MIN: f64 = 4.0;

/// What a row and a value take in the hash table, beside their data.
const ROW_BYTES: f64 = 100.0;
const VALUE_BYTES: f64 = 32.0;

impl Builder<'_> {
    /// `None` unless it is much cheaper than `direct` or a hint asks for it, and the statistics say that it fits.
    pub fn transient_index(
        &mut self,
        scan: &Scan,
        direct: &Best,
        wanted: Wanted<'_>,
    ) -> Option<Built> {
        let guide = &self.estimator.guide;
        let hint = guide.feature_of(&scan.cols, Feature::TransientIndex);
        let may_pay = self.runs >= GAIN_MIN
            && direct.path.access.is_whole_table()
            && direct.penalty.hints == 0
            && !guide.is_disabled(Methods::MATERIAL);
        if !hint.unwrap_or(may_pay) || scan.conjuncts.iter().any(Expr::is_volatile) {
            return None;
        }
        let is_own = |col: Col| scan.cols.contains(&col);
        let (mut keys, mut early, mut late) = (Vec::new(), Vec::new(), Vec::new());
        for conjunct in &scan.conjuncts {
            let is_correlated = reads(conjunct, |col| !is_own(col));
            match split_sides(conjunct, Comparison::Eq, |col| !is_own(col), is_own) {
                _ if !is_total(conjunct) => late.push(conjunct.clone()),
                _ if !is_correlated => early.push(conjunct.clone()),
                Some((value, key)) if !reads(key, |col| !is_own(col)) => {
                    keys.push(hash_keys(key, value))
                }
                _ => late.push(conjunct.clone()),
            }
        }
        if keys.is_empty() {
            return None;
        }
        let read = keys.iter().map(|(key, _)| key).chain(&late).flat_map(Expr::columns);
        let mut output = scan.output.clone();
        output.extend(read.filter(|col| is_own(*col)).map(|col| col - scan.cols.start));
        output.sort_unstable();
        output.dedup();
        let all = Scan { conjuncts: early, output, ..scan.clone() };
        let best = read::best(&self.estimator, &read::Request::new(&all, Wanted::default()));
        let once = best.estimate.total + best.estimate.rows * cost::HASHED_ROW;
        let rows = best.estimate.rows
            / self.estimator.groups(keys.iter().map(|(key, _)| key), best.estimate.rows);
        let startup = once / self.runs + cost::PROBE;
        let estimate = Estimate { rows, startup, total: startup + rows * cost::ROW };
        let direct = wanted.price(direct.estimate, direct.path.sorted, direct.run_rows);
        let widths =
            all.output.iter().map(|ordinal| self.estimator.column_bytes(scan.cols.start + ordinal));
        let row_bytes =
            ROW_BYTES + widths.map(|bytes| Some(VALUE_BYTES + bytes?)).sum::<Option<f64>>()?;
        let bytes = self.transient_bytes + best.estimate.rows * row_bytes;
        if bytes > self.estimator.env.options.transient_bytes as f64
            || (hint.is_none() && GAIN_MIN * wanted.price(estimate, 0, 1.0) > direct)
        {
            return None;
        }
        self.transient_bytes = bytes;
        let Built { node, layout, .. } = self.read(&all, best, &[]);
        self.place(keys.iter_mut().map(|(key, _)| key), &layout);
        self.place(keys.iter_mut().map(|(_, value)| value), &[]);
        let (node, share) =
            (self.kept(node, keys.into(), estimate, 0.0), self.estimator.of_scan(scan, &late));
        self.note_feature(&node, &scan.cols, Feature::TransientIndex, true);
        Some(self.filter(Built { node, layout, sorted: 0 }, late, share))
    }
}
