//! A schema change's work on rows, as a list of steps. Each step works on all rows once. In an online change it then follows
//! what writers commit (`online/`).

use crate::definitions::code_of;
use crate::rewrite::Rewriting;
use crate::row_test::RowTest;
use crate::staging::Output;
use crate::{index_build, index_check};
use catalog::{Catalog, ConstraintKind, IndexId, Oid, TableDescriptor};
use executor::execution::ExecContext;
use executor::table_code::TableCode;
use executor::write::new_foreign_key::NewForeignKey;
use expr::Expr;
use schema_changes::{CatalogUpdate, Validation};
use sql_error::SqlResult;
use std::collections::HashMap;
use std::sync::Arc;
use system_tables::ChangeKind;

pub(crate) struct Step {
    pub work: Work,
    /// Has the catalog after the statement, and the role as which the step's expressions run.
    pub ctx: Arc<ExecContext>,
}

pub(crate) enum Work {
    Rewrite(Box<Rewriting>),
    /// `is_filled`: the rewrite before it has written the entries.
    Index {
        code: Arc<TableCode>,
        id: IndexId,
        is_filled: bool,
    },
    IndexCheck {
        code: Arc<TableCode>,
        id: IndexId,
    },
    Test(Box<RowTest>),
    ForeignKey(Box<NewForeignKey>),
}

/// In the order in which they must run. `ctx` has the catalog of `update`, and `old` is the one before.
pub(crate) fn steps_of(
    update: &CatalogUpdate,
    old: &Catalog,
    conversions: &HashMap<Oid, Vec<(String, Expr)>>,
    ctx: &Arc<ExecContext>,
) -> SqlResult<Vec<Step>> {
    let mut steps = Vec::new();
    let index = |code: &Arc<TableCode>, id, is_filled| Step {
        work: Work::Index { code: code.clone(), id, is_filled },
        ctx: ctx.maintaining(code.table.oid),
    };
    for rewrite in &update.rewrites {
        let rewriting = Rewriting::new(rewrite, old, conversions, ctx)?;
        let code = rewriting.to.clone();
        steps.push(Step { work: Work::Rewrite(Box::new(rewriting)), ctx: ctx.clone() });
        steps.extend(code.indexes.iter().map(|own| index(&code, own.index.id, true)));
        steps.extend(code.inverted.iter().map(|own| index(&code, own.index.id, false)));
    }
    for (table, id) in &update.new_indexes {
        let code = code_of(*table, ctx)?;
        // The same statement may have dropped it again.
        steps.extend(code.index(*id).is_ok().then(|| index(&code, *id, false)));
    }
    for validation in &update.validations {
        let ctx = match *validation {
            // The rewrite checks it.
            Validation::NotNull { table, .. }
                if update.rewrites.iter().any(|rewrite| rewrite.table == table) =>
            {
                continue;
            }
            Validation::Domain { domain, .. } => {
                let domain = ctx.catalog.defined_type(domain);
                ctx.maintaining_for(domain.map(|own| own.owner), domain.map(|own| own.schema))
            }
            Validation::Constraint { table, .. }
            | Validation::Partition { table, .. }
            | Validation::Index { table, .. }
            | Validation::NotNull { table, .. } => ctx.maintaining(table),
        };
        let work = work_of(validation, &ctx)?;
        steps.extend(work.into_iter().map(|work| Step { work, ctx: ctx.clone() }));
    }
    Ok(steps)
}

/// Checks the rows of a table against a new constraint.
///
/// # Errors
/// Those of class 23.
pub async fn validate(validation: &Validation, ctx: &Arc<ExecContext>) -> SqlResult<()> {
    for work in work_of(validation, ctx)? {
        work.run(&mut Output::default(), ctx).await?;
    }
    Ok(())
}

fn work_of(validation: &Validation, ctx: &ExecContext) -> SqlResult<Vec<Work>> {
    let test = |test| Work::Test(Box::new(test));
    let work = match *validation {
        Validation::NotNull { table, column } => {
            RowTest::not_null(code_of(table, ctx)?, column).map(test)
        }
        Validation::Index { table, index } => {
            Some(Work::IndexCheck { code: code_of(table, ctx)?, id: index })
        }
        Validation::Domain { table, column, domain, check } => {
            let code = code_of(table, ctx)?;
            let of = |at| RowTest::domain(code.clone(), at, (domain, check), ctx).map(test);
            code.table.ordinal(column).map(of).transpose()?
        }
        Validation::Partition { table, is_default } => {
            let named = code_of(table, ctx)?;
            let of = |leaf| Ok(test(RowTest::partition(ctx.code(leaf)?, &named, is_default)));
            return ctx.catalog.leaf_partitions(table).into_iter().map(of).collect();
        }
        Validation::Constraint { table, constraint } => {
            let code = code_of(table, ctx)?;
            let found = code.table.constraint(constraint).filter(|own| own.kind.is_enforced());
            match found.map(|own| (own, &own.kind)) {
                Some((own, ConstraintKind::Check(_))) => {
                    Some(test(RowTest::check(code.clone(), &own.name, ctx)?))
                }
                Some((own, ConstraintKind::ForeignKey(key))) => {
                    let key = NewForeignKey::new(code.clone(), own, key, ctx)?;
                    Some(Work::ForeignKey(Box::new(key)))
                }
                // Their indexes check them.
                Some(_) | None => None,
            }
        }
    };
    Ok(Vec::from_iter(work))
}

impl Work {
    /// Does the work on all rows.
    pub async fn run(&self, output: &mut Output, ctx: &Arc<ExecContext>) -> SqlResult<()> {
        match self {
            Self::Rewrite(rewriting) => Box::pin(rewriting.copy_all(output, ctx)).await,
            Self::Index { is_filled: true, .. } => Ok(()),
            Self::Index { code, id, .. } => {
                Box::pin(index_build::fill_index(code, *id, output, ctx)).await
            }
            Self::IndexCheck { code, id } => Box::pin(index_check::check(code, *id, ctx)).await,
            Self::Test(test) => test.test_all(ctx).await,
            Self::ForeignKey(key) => Box::pin(key.check_all(ctx)).await,
        }
    }

    /// In place of [`run`](Self::run), if an earlier attempt has staged the whole result.
    pub async fn adopt(&self, ctx: &ExecContext) -> SqlResult<()> {
        match self {
            Self::Rewrite(rewriting) => Box::pin(rewriting.adopt(ctx)).await,
            Self::Index { .. } | Self::IndexCheck { .. } | Self::Test(_) | Self::ForeignKey(_) => {
                Ok(())
            }
        }
    }

    /// The table that [`run`](Self::run) reads.
    pub fn scanned(&self) -> &Arc<TableCode> {
        match self {
            Self::Rewrite(rewriting) => &rewriting.from,
            Self::Index { code, .. } | Self::IndexCheck { code, .. } => code,
            Self::Test(test) => &test.code,
            Self::ForeignKey(key) => key.child(),
        }
    }

    pub fn calls_routine(&self) -> bool {
        match self {
            Self::Rewrite(rewriting) => rewriting.calls_routine(),
            Self::Index { code, id, .. } | Self::IndexCheck { code, id } => {
                code.index(*id).is_ok_and(|index| index.calls_routine())
            }
            Self::Test(test) => test.calls_routine(),
            Self::ForeignKey(_) => false,
        }
    }

    /// `None` if [`run`](Self::run) does nothing. `old` is the catalog before the statement.
    pub fn kind(&self, old: &Catalog) -> Option<ChangeKind> {
        match self {
            Self::Rewrite(_) => Some(ChangeKind::Rewrite),
            Self::Index { is_filled: true, .. } => None,
            Self::Index { code, id, .. } => code.index(*id).ok().map(|own| match own.index.oid {
                oid if old.index(oid).is_some() => ChangeKind::Reindex(oid),
                oid => ChangeKind::Index(oid),
            }),
            Self::IndexCheck { .. } | Self::Test(_) | Self::ForeignKey(_) => {
                Some(ChangeKind::Validation)
            }
        }
    }
}

impl Step {
    /// The tables whose changes can affect its result.
    pub fn inputs(&self) -> Vec<&Arc<TableDescriptor>> {
        let mut inputs = match &self.work {
            Work::ForeignKey(key) => self.ctx.catalog.leaf_partitions(key.parent().oid),
            _ => Vec::new(),
        };
        inputs.push(&self.work.scanned().table);
        inputs
    }
}

/// By the table's statistics. Zero if it has none.
pub(crate) fn estimated_rows(table: &TableDescriptor, ctx: &ExecContext) -> u64 {
    let statistics = ctx.host.uncommitted().lock().visible(&ctx.host.shared().statistics, table.id);
    statistics.map_or(0, |own| own.statistics.rows as u64)
}
