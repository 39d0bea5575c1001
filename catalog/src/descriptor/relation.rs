//! Sequences, views, and what a relation name may mean.

use super::table::column_type_serde;
use super::trigger::TriggerDescriptor;
use crate::{
    BoundSql, ColumnId, IndexDescriptor, Oid, Result, TableDescriptor, VirtualTable, builtin,
};
use datum::{ColumnType, SqlType};
use serde::{Deserialize, Serialize};
use sql_error::SqlError;
use std::sync::Arc;
use syntax::schema::ViewOptions;

/// A sequence's definition. Its current value is data, not catalog: [`Self::key`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequenceDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    /// int2, int4 or int8, as a type OID.
    pub type_oid: Oid,
    pub start: i64,
    pub increment: i64,
    pub min: i64,
    pub max: i64,
    pub cache: i64,
    pub cycle: bool,
    /// OWNED BY: dropped with that column.
    pub owned_by: Option<(Oid, ColumnId)>,
    /// A temporary sequence keeps its value among the temporary rows.
    #[serde(skip)]
    pub storage: Option<core_domain::TableId>,
}

impl SequenceDescriptor {
    pub fn ty(&self) -> SqlType {
        SqlType::from_oid(self.type_oid).unwrap_or(SqlType::Int8)
    }

    /// # Errors
    /// 22023 if the value of `clause`, START or RESTART, is outside the sequence's bounds.
    pub fn check_bounds(&self, clause: &str, value: i64) -> Result<()> {
        let problem = if value < self.min {
            format!("less than MINVALUE ({})", self.min)
        } else if value > self.max {
            format!("greater than MAXVALUE ({})", self.max)
        } else {
            return Ok(());
        };
        Err(SqlError::new("22023", format!("{clause} value ({value}) cannot be {problem}")))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub columns: Vec<ViewColumn>,
    /// The SELECT, without a trailing semicolon.
    pub definition: BoundSql,
    /// The search path under which `definition` was bound; it is bound again under this one.
    pub search_path: Vec<String>,
    pub dependencies: Vec<Dependency>,
    pub version: u64,
    #[serde(default, skip_serializing_if = "ViewOptions::is_default")]
    pub options: ViewOptions,
    /// In the order of their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<TriggerDescriptor>,
    /// By the position of the column, from one. From format 9.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub defaults: Vec<(crate::ColumnId, BoundSql)>,
}

impl ViewDescriptor {
    /// Of the column at this position, from zero.
    pub fn default_at(&self, at: usize) -> Option<&BoundSql> {
        Some(&self.defaults.iter().find(|(id, _)| usize::from(id.0) == at + 1)?.1)
    }
}

/// What makes a table a materialized view. The fields are those of a view.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Materialized {
    pub definition: BoundSql,
    pub search_path: Vec<String>,
    pub dependencies: Vec<Dependency>,
    pub is_populated: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewColumn {
    pub name: String,
    #[serde(with = "column_type_serde")]
    pub ty: ColumnType,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(with = "crate::descriptor::collation::reference")]
    pub collation: Option<Oid>,
}

/// A table, view or sequence that a view reads, and which of its columns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    pub relation: Oid,
    pub columns: Vec<ColumnId>,
}

/// What a relation name resolves to. Tables, views, sequences and indexes share one namespace.
#[derive(Clone)]
pub enum Relation<'a> {
    Table(&'a Arc<TableDescriptor>),
    View(&'a Arc<ViewDescriptor>),
    Sequence(&'a Arc<SequenceDescriptor>),
    Index(&'a Arc<TableDescriptor>, &'a IndexDescriptor),
    /// pg_catalog, information_schema, shanghai.
    Virtual(&'static VirtualTable),
}

impl Relation<'_> {
    pub fn oid(&self) -> Oid {
        match self {
            Relation::Table(t) => t.oid,
            Relation::View(v) => v.oid,
            Relation::Sequence(s) => s.oid,
            Relation::Index(_, i) => i.oid,
            Relation::Virtual(v) => v.oid,
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Relation::Table(t) => &t.name,
            Relation::View(v) => &v.name,
            Relation::Sequence(s) => &s.name,
            Relation::Index(_, i) => &i.name,
            Relation::Virtual(v) => v.name,
        }
    }

    pub fn schema(&self) -> Oid {
        match self {
            Relation::Table(t) | Relation::Index(t, _) => t.schema,
            Relation::View(v) => v.schema,
            Relation::Sequence(s) => s.schema,
            Relation::Virtual(v) => v.schema.oid(),
        }
    }

    pub fn owner(&self) -> Oid {
        match self {
            Relation::Table(t) | Relation::Index(t, _) => t.owner,
            Relation::View(v) => v.owner,
            Relation::Sequence(s) => s.owner,
            Relation::Virtual(_) => builtin::BOOTSTRAP_ROLE,
        }
    }

    /// The number and the name of each column, by ordinal. An index has none.
    pub fn columns(&self) -> Vec<(ColumnId, &str)> {
        let numbers = (1..).map(ColumnId);
        match self {
            Relation::Table(t) => t.columns.iter().map(|c| (c.id, c.name.as_str())).collect(),
            Relation::View(v) => numbers.zip(v.columns.iter().map(|c| c.name.as_str())).collect(),
            Relation::Sequence(_) => numbers.zip(["last_value", "log_cnt", "is_called"]).collect(),
            Relation::Virtual(v) => numbers.zip(v.columns.iter().map(|c| c.name)).collect(),
            Relation::Index(..) => Vec::new(),
        }
    }

    /// The word PostgreSQL's messages use.
    pub fn kind(&self) -> &'static str {
        match self {
            Relation::Table(t) if t.materialized.is_some() => "materialized view",
            Relation::Table(_) => "table",
            Relation::View(_) => "view",
            Relation::Sequence(_) => "sequence",
            Relation::Index(..) => "index",
            Relation::Virtual(v) if v.is_view => "view",
            Relation::Virtual(_) => "table",
        }
    }

    /// pg_class.relkind.
    pub fn relkind(&self) -> u8 {
        match self {
            Relation::Table(t) if t.materialized.is_some() => b'm',
            Relation::Table(t) if t.is_partitioned() => b'p',
            Relation::Table(_) => b'r',
            Relation::View(_) => b'v',
            Relation::Sequence(_) => b'S',
            Relation::Index(t, _) if t.is_partitioned() => b'I',
            Relation::Index(..) => b'i',
            Relation::Virtual(v) if v.is_view => b'v',
            Relation::Virtual(_) => b'r',
        }
    }
}
