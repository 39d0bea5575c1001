//! Views whose INSTEAD OF triggers take the writes. A statement is planned as if such a view were a table without
//! keys, defaults or constraints.

use super::updatable::Command;
use catalog::table::ROWS_INDEX;
use catalog::{ColumnDescriptor, ColumnId, TableDescriptor, ViewColumn, ViewDescriptor};
use core_domain::TableId;
use syntax::schema::{TriggerEvent, TriggerTiming};

/// Whether the triggers of `view` do all that `command` does.
pub(crate) fn has_instead_trigger(view: &ViewDescriptor, command: Command) -> bool {
    command.events().all(|event| takes_event(view, event))
}

pub(super) fn takes_event(view: &ViewDescriptor, event: TriggerEvent) -> bool {
    view.triggers
        .iter()
        .any(|own| own.timing == TriggerTiming::InsteadOf && own.events.contains(&event))
}

/// A table with the view's OID, name, columns and triggers. It has no storage.
pub(crate) fn view_as_table(view: &ViewDescriptor) -> TableDescriptor {
    let column = |(column, id): (&ViewColumn, u16)| ColumnDescriptor {
        id: ColumnId(id),
        name: column.name.clone(),
        ty: column.ty.clone(),
        not_null: false,
        default: view.default_at(usize::from(id) - 1).cloned(),
        missing: None,
        generated: None,
        identity: None,
        default_sequences: Vec::new(),
        not_null_name: None,
        not_null_scope: catalog::NotNullScope::Plain,
        collation: column.collation,
    };
    let columns: Vec<ColumnDescriptor> = view.columns.iter().zip(1..).map(column).collect();
    TableDescriptor {
        oid: view.oid,
        database: view.database,
        schema: view.schema,
        name: view.name.clone(),
        owner: view.owner,
        id: TableId::new(0, 0),
        next_column: ColumnId(columns.last().map_or(1, |last| last.id.0 + 1)),
        columns,
        next_index: ROWS_INDEX,
        indexes: Vec::new(),
        constraints: Vec::new(),
        options: catalog::TableOptions::default(),
        version: view.version,
        row_id_min: 0,
        of_type: None,
        materialized: None,
        triggers: view.triggers.clone(),
        foreign_keys_disabled: false,
        row_security: catalog::policy::RowSecurity::default(),
        publishing: Default::default(),
        statistics: Vec::new(),
        partition_key: None,
        partition_of: None,
        inheritance: Default::default(),
    }
}
