//! Finds the conditions that a table's inverted indexes can answer. Columns are numbered as in `access::terms`.

use super::path::Request;
use super::terms::is_free;
use catalog::index_method::TermClass;
use catalog::{IndexDescriptor, IndexState};
use datum::SqlType;
use expr::BoundFunction;
use expr::Expr;
use plan::access::inverted::{Match, Search, serves};
use plan::conditions::is_same;
use plan::implies;
use plan::keys::key_column;

/// A search for one conjunct.
pub(crate) struct Found {
    pub conjunct: usize,
    pub search: Search,
    /// The search is all of the conjunct, and not only a consequence of it.
    pub is_whole: bool,
}

/// One key of an index that the statement may use.
struct IndexedKey<'a> {
    index: &'a IndexDescriptor,
    at: usize,
    class: TermClass,
    expr: Expr,
    predicate: Option<Expr>,
}

struct Finder<'a> {
    keys: Vec<IndexedKey<'a>>,
    /// The column that stands for the value in a test.
    value_column: usize,
}

pub(crate) fn searches(request: &Request<'_>) -> Vec<Found> {
    let indexes = request.table.secondary_indexes();
    let usable =
        indexes.filter(|index| index.kind.is_inverted() && index.state == IndexState::Public);
    let mut keys: Vec<_> = usable.filter_map(|index| keys_of(index, request)).flatten().collect();
    if keys.is_empty() {
        return Vec::new();
    }
    // A partial index has fewer entries.
    keys.sort_by_key(|key| key.predicate.is_none());
    let finder = Finder { keys, value_column: request.table.first_expression() };
    let found = request.conjuncts.iter().enumerate().filter_map(|(conjunct, condition)| {
        let mut is_whole = true;
        let search = finder.search(condition, &mut is_whole)?;
        Some(Found { conjunct, search, is_whole })
    });
    found.collect()
}

fn keys_of<'a>(index: &'a IndexDescriptor, request: &Request<'_>) -> Option<Vec<IndexedKey<'a>>> {
    let table = request.table;
    let predicate = match index.predicate {
        Some(_) => {
            Some((request.predicate_of)(index).filter(|own| implies(request.conjuncts, own))?)
        }
        None => None,
    };
    let expressions =
        if index.expressions.is_empty() { Vec::new() } else { (request.expressions_of)(index)? };
    let keys = table.index_ordinals(index).into_iter().zip(index.kind.term_classes()).enumerate();
    let keys = keys.map(|(at, (ordinal, class))| {
        let expr = match ordinal.checked_sub(table.first_expression()) {
            Some(number) => expressions[number].clone(),
            None => Expr::column(ordinal, table.columns[ordinal].ty.clone()),
        };
        IndexedKey { index, at, class: *class, expr, predicate: predicate.clone() }
    });
    Some(keys.collect())
}

impl Finder<'_> {
    fn search(&self, condition: &Expr, is_whole: &mut bool) -> Option<Search> {
        let mut of = |part: &Expr| plan::stack::with_stack(|| self.search(part, is_whole));
        match condition {
            Expr::Or(branches) => branches.iter().map(of).collect::<Option<_>>().map(Search::Any),
            Expr::And(terms) => {
                let parts: Vec<Search> = terms.iter().filter_map(of).collect();
                *is_whole &= parts.len() == terms.len();
                (!parts.is_empty()).then_some(Search::All(parts))
            }
            Expr::InList { equal, arg, list, negated: false, .. } => {
                let each = list.iter().map(|item| {
                    let args = vec![(**arg).clone(), item.clone()];
                    of(&Expr::Call { func: equal.clone(), args, position: Default::default() })
                });
                each.collect::<Option<_>>().map(Search::Any)
            }
            Expr::AnyAll { op, all: false, .. } => self.matching(condition, op, op.def.name, 1),
            Expr::Call { func, args, .. } if args.len() == 2 && func.def.is_operator => self
                .matching(condition, func, func.def.name, 1)
                .or_else(|| self.matching(condition, func, commutator(func.def.name)?, 0)),
            _ => None,
        }
    }

    /// `value_at`: which of the two operands is the value.
    fn matching(
        &self,
        condition: &Expr,
        func: &BoundFunction,
        operator: &'static str,
        value_at: usize,
    ) -> Option<Search> {
        let operands = condition.children();
        let (operand, value) = (operands[1 - value_at], operands[value_at]);
        let is_list = matches!(condition, Expr::AnyAll { .. });
        let ty = if is_list { value.sql_type().element_type()? } else { value.sql_type().clone() };
        // Terms are in the order of their bytes, and trigrams fold the letter I as most languages do.
        let is_collated = operator != "=" && (func.order.is_some() || func.ctype.has_own_cases());
        let fits = |key: &&IndexedKey<'_>| {
            serves(key.class, operator, key.expr.sql_type(), &ty) && key.is(operand)
        };
        let key = self.keys.iter().find(fits).filter(|_| !is_collated && is_free(value))?;
        let mut test = condition.clone();
        *test.children_mut()[value_at] = Expr::column(self.value_column, value.ty().clone());
        Some(Search::Match(Box::new(Match {
            index: key.index.id,
            key: key.at,
            class: key.class,
            key_type: key.expr.sql_type().clone(),
            operator,
            value: value.clone(),
            is_list,
            test,
            predicate: key.predicate.clone(),
            is_computed: key_column(&key.expr).is_none(),
        })))
    }
}

impl IndexedKey<'_> {
    fn is(&self, operand: &Expr) -> bool {
        if let Expr::Cast { arg, .. } = operand
            && self.class == TermClass::Trigrams
            && (arg.sql_type(), operand.sql_type()) == (&SqlType::Citext, &SqlType::Text)
            && self.is(arg)
        {
            return true;
        }
        match self.expr {
            Expr::Column { index, .. } => key_column(operand) == Some(index),
            _ => is_same(&self.expr, operand),
        }
    }
}

/// The operator that gives the same result with its operands exchanged.
fn commutator(operator: &'static str) -> Option<&'static str> {
    const PAIRS: [[&str; 2]; 7] = [
        ["@>", "<@"],
        ["<", ">"],
        ["<=", ">="],
        ["<<", ">>"],
        ["<<=", ">>="],
        ["<%", "%>"],
        ["<<%", "%>>"],
    ];
    if matches!(operator, "=" | "&&" | "@@" | "@@@" | "%") {
        return Some(operator);
    }
    PAIRS.iter().find_map(|pair| Some(pair[1 - pair.iter().position(|own| *own == operator)?]))
}
