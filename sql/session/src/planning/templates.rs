//! Plans that simple queries share if they differ only in their literals.
//!
//! ```text
//! text ─▶ most values lifted ─▶ a template? ─▶ run it, with the literals as parameters
//!            └─ none ─▶ fewer lifted ─▶ a template? ─▶ the same
//!                          └─ none ─▶ parse and plan the text, then try to make a template of it
//! ```
//!
//! The cache also remembers the texts of which no template can be made.

use super::interrupt::before_scanning;
use super::literals::{Lifted, Literal, Reach, lift};
use super::{cache_key, describe, is_current, versioned};
use crate::prepared::{Prepared, VersionedPlan};
use crate::state::Session;
use catalog::partition::KeySource;
use catalog::{Catalog, TableDescriptor};
use datum::{ColumnType, Datum, SqlType};
use expr::ParamModifier;
use plan::Plan;
use sql_error::SqlResult;
use std::sync::Arc;

impl Session {
    /// The plan and the parameters of a simple query that differs only in its literals from one that was planned before.
    ///
    /// # Errors
    /// Whatever has become wrong with the statement.
    pub async fn plan_lifted(
        &mut self,
        sql: &str,
    ) -> SqlResult<Option<(Arc<Prepared>, Vec<Datum>)>> {
        if self.has_private_catalog() {
            return Ok(None);
        }
        self.follow_system_settings();
        before_scanning(sql);
        let find = |lifted: Lifted<'_>| {
            let key = cache_key(self, lifted.text.as_str().into(), &lifted.types());
            let template = self.server.templates.get(&key)??;
            Some((values_of(self, &lifted, &template)?, template, lifted.is_wide))
        };
        let Some((values, template, is_wide)) = liftings(sql).find_map(find) else {
            return Ok(None);
        };
        let version = self.server.catalog.known_version();
        let is_known_current = version.is_some_and(|version| {
            template.plan().is_for((version, 0), self.database.oid, &self.effective)
        });
        if !is_known_current && !matches!(is_current(self, &template).await, Ok(true)) {
            return Ok(None);
        }
        // A template is planned again if the schema changes while it runs.
        if template.plan().planned.depends_on_literals {
            return Ok(None);
        }
        let sql = self.shown_text.insert(sql.into());
        let prepared =
            if is_wide { Arc::new(template.standing_for(sql.clone())) } else { template };
        Ok(Some((prepared, values)))
    }
}

/// `None` if a string is no value of its type, or too long for it. Planning the text then reports that, even if no row
/// would have got the value.
fn values_of(session: &Session, lifted: &Lifted<'_>, template: &Prepared) -> Option<Vec<Datum>> {
    let types = &template.param_types;
    let context = session.input_context(types);
    let value = |(literal, ty): (&Literal<'_>, &SqlType)| match literal {
        Literal::Number(value) => Some(value.clone()),
        Literal::String(text) if is_temporal(ty) && may_read_clock(text) => None,
        Literal::String(text) => {
            datum::text::parse(&ColumnType::plain(ty.clone()), text, &context).ok()
        }
    };
    let values: Vec<Datum> = lifted.literals.iter().zip(types).map(value).collect::<Option<_>>()?;
    let fits = |modifier: &ParamModifier| {
        values.get(modifier.index).is_none_or(|value| {
            datum::typmod::apply(value.clone(), &modifier.to, modifier.is_explicit).is_ok()
        })
    };
    let all_fit = template.plan().planned.param_modifiers.iter().all(fits);
    all_fit.then_some(values)
}

/// Makes a template of `sql`, if `planned`, its plan, is of a kind that comes often, and parameters change nothing but the values.
pub(super) fn learn_template(session: &mut Session, sql: &str, planned: &Prepared) {
    let plan = planned.plan();
    if !matches!(plan.planned.plan, Plan::Oltp(_) | Plan::Query(_) | Plan::Write(_))
        || plan.planned.depends_on_literals
        || needs_integers(&plan)
        // A template would show the text as it was sent, with its password.
        || planned.public_text != planned.text
    {
        return;
    }
    // A string that depends on the session, such as a time with a zone, keeps only the text's own plan from being shared.
    let may_serve = |lifted: &Lifted<'_>| {
        if lifted.is_wide { !needs_values(&plan) } else { plan.planned.cacheable }
    };
    for lifted in liftings(sql).filter(may_serve) {
        let (text, types): (Arc<str>, _) = (lifted.text.as_str().into(), lifted.types());
        let key = cache_key(session, text.clone(), &types);
        let is_outdated =
            |known: &Arc<Prepared>| known.plan().made_for.catalog < plan.made_for.catalog;
        let known = session.server.templates.get(&key);
        let known = known.filter(|known| !known.as_ref().is_some_and(is_outdated));
        if known.is_none() && lifted.keeps_values && !session.server.sightings.repeats(&text) {
            continue;
        }
        let template = known.unwrap_or_else(|| {
            let template = bind_template(session, &plan.catalog, &text, &types, planned);
            session.server.templates.put(key, template.clone());
            template
        });
        if template.is_some() {
            return;
        }
    }
}

fn bind_template(
    session: &Session,
    catalog: &Arc<Catalog>,
    text: &Arc<str>,
    types: &[SqlType],
    like: &Prepared,
) -> Option<Arc<Prepared>> {
    let parsed = Arc::new(syntax::parse_one(text, catalog::TABLE_OPTIONS).ok()?);
    let planned = session.bind_on(catalog, &parsed, types).ok()?;
    let columns = planned.columns.as_deref().map(describe);
    let has_partial_index = predicates(&like.plan()).next().is_some();
    let fits = |(lifted, inferred): (&SqlType, &SqlType)| match lifted {
        // `a = 't'` implies the predicate `a`.
        SqlType::Unknown if *inferred == SqlType::Bool => {
            !has_partial_index || is_one_row(&like.plan())
        }
        SqlType::Unknown => is_read_as_parameter(inferred),
        _ => lifted == inferred,
    };
    let is_same = is_same_kind(&planned.plan, &like.plan().planned.plan)
        && planned.params.len() == types.len()
        && types.iter().zip(&planned.params).all(fits)
        && planned.cacheable
        && columns == like.columns;
    let plan = versioned(session, catalog, planned);
    is_same.then(|| Arc::new(Prepared::new(text.clone(), 0, parsed, columns, plan)))
}

/// The templates that `sql` may have, the more general ones first.
fn liftings(sql: &str) -> impl Iterator<Item = Lifted<'_>> {
    let mut last_count = usize::MAX;
    let all = [Reach::Wide, Reach::Strings, Reach::Integers]
        .into_iter()
        .filter_map(|reach| lift(sql, reach));
    all.filter(move |lifted| {
        std::mem::replace(&mut last_count, lifted.literals.len()) != lifted.literals.len()
    })
}

fn tables(plan: &VersionedPlan) -> impl Iterator<Item = &Arc<TableDescriptor>> {
    plan.planned.uses.iter().filter_map(|used| plan.catalog.table(used.relation))
}

/// Those of partial indexes. Only a constant can imply a comparison there.
fn predicates(plan: &VersionedPlan) -> impl Iterator<Item = &str> {
    tables(plan)
        .flat_map(|table| table.secondary_indexes())
        .filter_map(|index| index.predicate.as_deref())
}

/// Those of indexes. Only a constant can match one there.
fn expressions(plan: &VersionedPlan) -> impl Iterator<Item = &str> {
    let indexes = tables(plan).flat_map(|table| table.secondary_indexes());
    indexes.flat_map(|index| &index.expressions).map(|key| &*key.sql)
}

fn has_digit(text: &str) -> bool {
    text.contains(|c: char| c.is_ascii_digit())
}

fn is_one_row(plan: &VersionedPlan) -> bool {
    plan.point.is_some() || plan.point_write.is_some()
}

fn needs_integers(plan: &VersionedPlan) -> bool {
    let is_by_key = matches!(&plan.planned.plan, Plan::Oltp(_)) || plan.point_write.is_some();
    !is_by_key && predicates(plan).chain(expressions(plan)).any(has_digit)
}

/// Whether values other than integer operands may have chosen its indexes or partitions.
fn needs_values(plan: &VersionedPlan) -> bool {
    let would_change = |text| lift(&format!("select {text}"), Reach::Wide).is_some();
    !is_one_row(plan)
        && (predicates(plan).any(|text| text.contains('\'') || has_digit(text))
            || expressions(plan).any(|text| would_change(text) || text.contains("ARRAY["))
            || has_computed_partition_key(plan))
}

/// Only a constant can match one in the expression of a partition key. Parameters prune by a plain column as constants do.
fn has_computed_partition_key(plan: &VersionedPlan) -> bool {
    tables(plan)
        .flat_map(|table| plan.catalog.partition_tree(table.oid))
        .flat_map(|table| table.partition_key_parts())
        .any(|part| matches!(part.source, KeySource::Expression(_)))
}

/// Whether a string means the same as a parameter of this type. It does not for `regclass`, for example, which names a dependency, or
/// for `interval`, which reads it by its column's modifier.
fn is_read_as_parameter(ty: &SqlType) -> bool {
    use SqlType::*;
    let is_number = matches!(ty, Int2 | Int4 | Int8 | Float4 | Float8 | Numeric);
    is_number
        || is_temporal(ty)
        || matches!(ty, Text | Varchar | Bpchar | Bool | Bytea | Uuid | Json | Jsonb | Inet)
}

fn is_temporal(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Date | SqlType::Timestamp | SqlType::Timestamptz)
}

/// As `now` and `today` do. ISO 8601 has no letters but these two.
fn may_read_clock(text: &str) -> bool {
    text.bytes().any(|byte| byte.is_ascii_alphabetic() && !b"TZ".contains(&byte))
}

fn is_same_kind(template: &Plan, plan: &Plan) -> bool {
    match (template, plan) {
        (Plan::Oltp(template), Plan::Oltp(plan)) => {
            std::mem::discriminant(&template.access) == std::mem::discriminant(&plan.access)
        }
        (Plan::Query(_), Plan::Query(_)) | (Plan::Write(_), Plan::Write(_)) => true,
        _ => false,
    }
}
