//! Brings nested joins into one list of members, and distributes their conditions.
//!
//! ```text
//! (a LEFT JOIN b ON a.id = b.a) JOIN c ON c.a = a.id WHERE a.id = 5 AND b.x > 0
//!
//! members     a [id = 5], b [x > 0, a = 5], c [a = 5]      b is inner now: `b.x > 0` rejects its NULLs
//! conjuncts   a.id = b.a, c.a = a.id                       implied: b.a = c.a
//! ```

use crate::conditions::{comparison, equal_dates, equality, factored, is_hashable, terms_of};
use crate::logical::{Apply, Col, Joins, Logical, Member};
use expr::{Comparison, EvalContext, Expr};
use plan::conditions::{never_holds, reads, rejects_nulls};
use plan::physical::JoinType;
use syntax::Result;

/// Members that are ordered together; further joins are planned by themselves, as one member.
pub(super) const MEMBERS_MAX: usize = 24;

/// Equalities are derived among at most this many columns.
const CLASS_COLUMNS_MAX: usize = 8;

/// Larger conditions are not copied to other members.
const COPIED_NODES_MAX: usize = 2000;

/// Conditions are derived from at most this many others.
const CONJUNCTS_MAX: usize = 500;

/// As `rewrite::push`; none of `conjuncts` is volatile. Answers the subqueries that were taken out of members, and are
/// to run on the result: the last one first.
pub(super) fn push(
    joins: &mut Joins,
    mut conjuncts: Vec<Expr>,
    eval: &EvalContext<'_>,
) -> Result<Vec<Apply>> {
    joins.conjuncts.append(&mut conjuncts);
    for member in &mut joins.members {
        member.on = std::mem::take(&mut member.on).into_iter().flat_map(factored).collect();
    }
    let mut lifted = Vec::new();
    while absorb_member(joins) || reduce_outer_join(joins) || lift_subquery(joins, &mut lifted) {
        eval.charge(expr::work::STEP * joins.conjuncts.len())?;
    }
    let lists = joins.members.iter_mut().map(|member| &mut member.on);
    lists.chain([&mut joins.conjuncts]).try_for_each(super::ctid::by_keys)?;
    if joins.conjuncts.len() <= CONJUNCTS_MAX {
        derive_from_equalities(joins)?;
        derive_from_ors(joins);
        let lists = joins.members.iter_mut().map(|member| &mut member.on);
        for conditions in lists.chain([&mut joins.conjuncts]) {
            let derived = conditions.iter().filter_map(equal_dates);
            conditions.extend(Vec::from_iter(derived.filter(|own| !conditions.contains(own))));
        }
    }
    let Joins { members, conjuncts, .. } = joins;
    for at in 0..members.len() {
        let is_own = |conjunct: &Expr| {
            let mut readers = (0..members.len()).filter(|m| members[*m].tree.is_read_by(conjunct));
            readers.next() == Some(at) && readers.next().is_none() && !conjunct.is_volatile()
        };
        let (own, rest): (Vec<Expr>, Vec<Expr>) = match members[at].kind {
            JoinType::Inner => std::mem::take(conjuncts).into_iter().partition(is_own),
            _ => members[at].on.iter().cloned().partition(|own| is_own(own) || never_holds(own)),
        };
        let member = &mut members[at];
        *if member.kind == JoinType::Inner { &mut *conjuncts } else { &mut member.on } = rest;
        super::push(&mut member.tree, own, eval)?;
    }
    Ok(lifted)
}

/// Takes the filter or the joins of one inner member into `joins`. False if there are none.
fn absorb_member(joins: &mut Joins) -> bool {
    let has_room = joins.members.len() < MEMBERS_MAX;
    for at in 0..joins.members.len() {
        let Member { tree, kind: JoinType::Inner, .. } = &mut joins.members[at] else { continue };
        match &mut *tree.node {
            Logical::Filter { input, conjuncts } if !conjuncts.iter().any(Expr::is_volatile) => {
                joins
                    .conjuncts
                    .splice(..0, std::mem::take(conjuncts).into_iter().flat_map(factored));
                *tree = input.take();
            }
            Logical::Joins(inner) if has_room => {
                let mut members = std::mem::take(&mut inner.members);
                for member in &mut members {
                    member.on =
                        std::mem::take(&mut member.on).into_iter().flat_map(factored).collect();
                }
                joins.members.splice(at..=at, members);
            }
            _ => continue,
        }
        return true;
    }
    false
}

/// Takes one subquery that no condition reads off an inner member, so that it runs only for rows that the joins keep.
fn lift_subquery(joins: &mut Joins, lifted: &mut Vec<Apply>) -> bool {
    for at in 0..joins.members.len() {
        let Member { tree, kind: JoinType::Inner, .. } = &joins.members[at] else { continue };
        let Logical::Apply(apply) = &*tree.node else { continue };
        let mut conditions =
            joins.members.iter().flat_map(|member| &member.on).chain(&joins.conjuncts);
        if apply.kind.is_lateral() || conditions.any(|c| reads(c, |col| apply.added.contains(&col)))
        {
            continue;
        }
        let tree = &mut joins.members[at].tree;
        let Logical::Apply(apply) = &mut *tree.node else { continue };
        if !apply.is_pure() {
            continue;
        }
        let left = apply.left.take();
        if let Logical::Apply(apply) = *std::mem::replace(tree, left).node {
            lifted.push(apply);
        }
        return true;
    }
    false
}

/// Makes one left join an inner one, if a condition removes the rows that it would fill with NULLs.
fn reduce_outer_join(joins: &mut Joins) -> bool {
    let semi = joins.members.iter().filter(|member| member.kind == JoinType::Semi);
    let conditions = joins.conjuncts.iter().chain(semi.flat_map(|member| &member.on));
    let is_reducible = |member: &Member| {
        let is_own = |col: Col| member.tree.own.contains(&col);
        member.kind == JoinType::Left
            && !member.on.iter().any(Expr::is_volatile)
            && conditions.clone().any(|condition| rejects_nulls(condition, &is_own))
    };
    let Some(at) = joins.members.iter().position(is_reducible) else { return false };
    let member = &mut joins.members[at];
    member.kind = JoinType::Inner;
    joins.conjuncts.splice(..0, std::mem::take(&mut member.on));
    true
}

/// The two columns of `a = b`, if what holds for one holds for the other.
pub(crate) fn equal_columns(condition: &Expr) -> Option<[&Expr; 2]> {
    match condition.as_comparison()? {
        (Comparison::Eq, a @ Expr::Column { .. }, b @ Expr::Column { .. }) if is_hashable(a, b) => {
            Some([a, b])
        }
        _ => None,
    }
}

/// The sets of columns that the conditions make equal.
pub(crate) fn classes<'e>(conditions: impl Iterator<Item = &'e Expr>) -> Vec<Vec<&'e Expr>> {
    let mut classes: Vec<Vec<&Expr>> = Vec::new();
    for pair in conditions.filter_map(equal_columns) {
        let mut class = Vec::new();
        for column in pair {
            match classes.iter().position(|known| known.contains(&column)) {
                Some(at) => class.append(&mut classes.remove(at)),
                None if !class.contains(&column) => class.push(column),
                None => {}
            }
        }
        classes.push(class);
    }
    classes
}

fn derive_from_equalities(joins: &mut Joins) -> Result<()> {
    let Joins { members, conjuncts, implied } = joins;
    let owns: Vec<_> = members.iter().map(|member| member.tree.own.clone()).collect();
    let member_of = |expr: &Expr| owns.iter().position(|own| reads(expr, |col| own.contains(&col)));
    let is_inner =
        |expr: &Expr| member_of(expr).is_some_and(|at| members[at].kind == JoinType::Inner);
    let among_inner =
        |c: &&Expr| equal_columns(c).is_some_and(|pair| pair.into_iter().all(is_inner));
    let mut classes = classes(conjuncts.iter().filter(among_inner));
    classes.retain(|class| class.len() <= CLASS_COLUMNS_MAX);
    let restrictions = |from: &Expr, to: &Expr, known: &[Expr]| -> Vec<Expr> {
        let is_free = |value: &Expr| member_of(value).is_none();
        known.iter().filter_map(|conjunct| restated(conjunct, from, to, &is_free)).collect()
    };
    let mut derived: Vec<Expr> = Vec::new();
    for class in &classes {
        for (at, a) in class.iter().enumerate() {
            for b in &class[at + 1..] {
                derived.extend(restrictions(a, b, conjuncts));
                derived.extend(restrictions(b, a, conjuncts));
                let is_stated = |c: &Expr| {
                    equal_columns(c).is_some_and(|own| own == [*a, *b] || own == [*b, *a])
                };
                if member_of(a) != member_of(b) && !conjuncts.iter().any(is_stated) {
                    implied.push(equality((*a).clone(), (*b).clone())?);
                }
            }
        }
    }
    for conjunct in derived {
        if !conjuncts.contains(&conjunct) {
            conjuncts.push(conjunct);
        }
    }
    // What is asked of a column limits the partners that an outer, semi or anti join can find for it.
    for at in 0..members.len() {
        let mut more = Vec::new();
        for [a, b] in members[at].on.iter().filter_map(equal_columns) {
            let (from, to) = if member_of(a) == Some(at) { (b, a) } else { (a, b) };
            let is_inner = member_of(from).is_some_and(|own| members[own].kind == JoinType::Inner);
            if is_inner && member_of(to) == Some(at) {
                more.extend(restrictions(from, to, conjuncts));
            }
        }
        members[at].on.append(&mut more);
    }
    Ok(())
}

/// `from <op> value` or `from IN (values)` as the same of `to`. These cannot fail for any row.
fn restated(
    conjunct: &Expr,
    from: &Expr,
    to: &Expr,
    is_free: &dyn Fn(&Expr) -> bool,
) -> Option<Expr> {
    if conjunct.size() > COPIED_NODES_MAX {
        return None;
    }
    if let Some((op, left, right)) = conjunct.as_comparison() {
        let (op, value) = match (left == from, right == from) {
            (true, false) => (op, right),
            (false, true) => (op.swapped(), left),
            _ => return None,
        };
        let is_alike = from.sql_type() == to.sql_type() || is_hashable(to, value);
        let is_useful = op != Comparison::Ne && is_alike && is_free(value);
        return is_useful.then(|| comparison(op, to.clone(), value.clone()).ok()).flatten();
    }
    let mut copy = conjunct.clone();
    let (column, values) = match &mut copy {
        Expr::InList { arg, list, negated: false, .. } => (arg, list.as_slice()),
        Expr::AnyAll { op, left, array, all: false } if op.def.name == "=" => {
            (left, std::slice::from_ref(&**array))
        }
        _ => return None,
    };
    if **column != *from || from.sql_type() != to.sql_type() || !values.iter().all(is_free) {
        return None;
    }
    **column = to.clone();
    Some(copy)
}

/// From `(a.x = 1 AND b.y = 2) OR (a.x = 3 AND b.y = 4)` follows `a.x = 1 OR a.x = 3`, which `a` can test alone.
fn derive_from_ors(joins: &mut Joins) {
    let mut derived = Vec::new();
    for conjunct in &joins.conjuncts {
        let Expr::Or(branches) = conjunct else { continue };
        let readers =
            |expr: &Expr| joins.members.iter().filter(|m| m.tree.is_read_by(expr)).count();
        if conjunct.size() > COPIED_NODES_MAX || readers(conjunct) < 2 {
            continue;
        }
        for member in joins.members.iter().filter(|member| member.kind == JoinType::Inner) {
            let own_part = |branch: &Expr| {
                let is_own = |term: &&Expr| member.tree.is_read_by(term) && readers(term) == 1;
                let own = terms_of(branch).iter().filter(is_own).filter(|term| cannot_fail(term));
                let own: Vec<Expr> = own.cloned().collect();
                (!own.is_empty()).then(|| Expr::conjunction(own))
            };
            derived
                .extend(branches.iter().map(own_part).collect::<Option<Vec<Expr>>>().map(Expr::Or));
        }
    }
    joins.conjuncts.append(&mut derived);
}

/// Whether it may be tested without the terms that stand before it.
fn cannot_fail(term: &Expr) -> bool {
    !term.any(&mut |part| match part {
        Expr::Call { .. } => part.as_comparison().is_none() && !part.columns().is_empty(),
        Expr::Cast { .. } => plan::keys::key_column(part).is_none() && !part.columns().is_empty(),
        _ => false,
    })
}
