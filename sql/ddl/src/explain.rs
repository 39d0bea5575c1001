//! What EXPLAIN says of a schema change's work on rows.

use crate::SchemaChange;
use crate::steps::{self, Work};
use executor::execution::ExecContext;
use executor::explain::Action;
use sql_error::SqlResult;
use std::sync::Arc;

impl SchemaChange {
    /// In the order in which they would run.
    ///
    /// # Errors
    /// Those of the stored expressions that no longer bind.
    pub fn actions(&self, ctx: &ExecContext) -> SqlResult<Vec<Action>> {
        let after = Arc::new(ctx.with_catalog(self.catalog().clone(), &[]));
        let steps = steps::steps_of(&self.update, &ctx.catalog, &self.more.conversions, &after)?;
        let action = |work: &Work| -> SqlResult<Action> {
            let (kind, mut details) = match work {
                Work::Rewrite(_) => ("Rewrite", Vec::new()),
                Work::Index { code, id, .. } => {
                    ("Build Index", vec![("Index Name", code.index(*id)?.index.name.clone())])
                }
                Work::IndexCheck { code, id } => {
                    ("Check Index", vec![("Index Name", code.index(*id)?.index.name.clone())])
                }
                Work::Test(test) => ("Validate", vec![("Constraint", test.describe())]),
                Work::ForeignKey(key) => (
                    "Validate",
                    vec![("Constraint", format!("FOREIGN KEY to {}", key.parent().name))],
                ),
            };
            let table = &work.scanned().table;
            let rows = ctx.catalog.table(table.oid).map(|old| steps::estimated_rows(old, ctx));
            details.extend(rows.filter(|rows| *rows > 0).map(|rows| ("Rows", rows.to_string())));
            Ok(Action { kind, relation: table.name.clone(), details })
        };
        steps.iter().map(|step| action(&step.work)).collect()
    }
}
