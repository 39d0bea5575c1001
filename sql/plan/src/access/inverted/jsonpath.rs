//! The terms that a document must have to satisfy `@?` or `@@`. As in PostgreSQL, they come from the tests `path == literal`.
//!
//! Lax mode may unwrap an array at each step, so one test can match any of several terms:
//!
//! ```text
//! $.a == 1      p.a␃#1    p.a␃[#1    p[.a␃#1    p[.a␃[#1
//! ```

use super::jsonb::{ROOT, deeper, element_path, member_path, scalar_term};
use super::terms::Term;
use super::{TermKeys, TermQuery};
use datum::jsonpath::{Comparison, JsonPath, Node, Predicate, Step};
use expr::work::STEP;
use expr::{EvalContext, Result};

/// An item that may be at more paths than this counts as being anywhere.
const PATHS_MAX: usize = 128;

/// Every path at which an item may be; `None` if that is unknown.
type Paths = Option<Vec<Term>>;

/// `operator` is `@?` or `@@`. The scan must recheck the rows.
pub(super) fn query(
    operator: &str,
    path: &JsonPath,
    keys: &TermKeys,
    eval: &EvalContext<'_>,
) -> Result<TermQuery> {
    let finder = Finder { is_lax: !path.is_strict, keys, eval };
    let query = match (operator, &path.root) {
        ("@?", node) => finder.follow(node, &None)?.1,
        (_, Node::Predicate(predicate)) => finder.holding(predicate, &None)?,
        _ => TermQuery::EVERYTHING,
    };
    Ok(query.inexact())
}

struct Finder<'a, 'e> {
    is_lax: bool,
    keys: &'a TermKeys,
    eval: &'a EvalContext<'e>,
}

impl Finder<'_, '_> {
    /// The documents for which `predicate` may be true. `current` is where `@` is.
    fn holding(&self, predicate: &Predicate, current: &Paths) -> Result<TermQuery> {
        let each = |parts: &[Predicate]| -> Result<Vec<TermQuery>> {
            parts.iter().map(|part| deeper(|| self.holding(part, current))).collect()
        };
        Ok(match predicate {
            Predicate::And(terms) => TermQuery::all(each(terms)?),
            Predicate::Or(branches) => TermQuery::any(each(branches)?),
            Predicate::Exists(node) => self.follow(node, current)?.1,
            Predicate::Compare(Comparison::Equal, node, Node::Literal(value))
            | Predicate::Compare(Comparison::Equal, Node::Literal(value), node) => {
                let (paths, filters) = self.follow(node, current)?;
                let Some(paths) = self.unwrapped(paths) else { return Ok(filters) };
                let mut terms = Vec::with_capacity(paths.len());
                for path in &paths {
                    let Some(term) = scalar_term(value, path)? else { return Ok(filters) };
                    self.eval.charge(STEP + term.len())?;
                    terms.push(self.keys.term(&term));
                }
                TermQuery::all([filters, TermQuery::any(terms)])
            }
            _ => TermQuery::EVERYTHING,
        })
    }

    /// Where the items of `node` are, and the documents in which it may have any.
    fn follow(&self, node: &Node, current: &Paths) -> Result<(Paths, TermQuery)> {
        let (start, steps) = match node {
            Node::Path(start, steps) => (&**start, steps.as_slice()),
            other => (other, &[][..]),
        };
        let mut paths = match start {
            Node::Root => Some(vec![ROOT.to_vec()]),
            Node::Current => current.clone(),
            _ => None,
        };
        let mut filters = Vec::new();
        for step in steps {
            self.eval.charge(STEP * paths.as_ref().map_or(1, Vec::len))?;
            paths = match step {
                Step::Key(name) => self
                    .unwrapped(paths)
                    .map(|all| all.iter().map(|path| member_path(path, name)).collect()),
                // Lax mode takes any other item as an array of one.
                Step::AnyElement | Step::Subscripts(_) if self.is_lax => self.unwrapped(paths),
                Step::AnyElement | Step::Subscripts(_) => {
                    paths.map(|all| all.iter().map(|path| element_path(path)).collect())
                }
                Step::Filter(predicate) => {
                    let tested = self.unwrapped(paths);
                    filters.push(deeper(|| self.holding(predicate, &tested))?);
                    tested
                }
                _ => None,
            };
        }
        Ok((paths, TermQuery::all(filters)))
    }

    /// In lax mode, adds the paths of the elements.
    fn unwrapped(&self, paths: Paths) -> Paths {
        let mut paths = paths?;
        if self.is_lax {
            let elements = Vec::from_iter(paths.iter().map(|path| element_path(path)));
            paths.extend(elements);
            paths.sort_unstable();
            paths.dedup();
        }
        (paths.len() <= PATHS_MAX).then_some(paths)
    }
}
