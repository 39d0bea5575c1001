//! The tree that the optimizer rewrites.
//!
//! Unlike in a `Rel`, `Expr::Column` is a [`Col`]: a number that is unique in the whole query. An expression therefore
//! means the same wherever it is moved, and an outer query's column needs no form of its own. Every node passes on the
//! columns of its input, except those that group or combine rows.
//!
//! Columns are numbered as the tree is imported, inputs first, so the columns that a subtree defines are a range.

use crate::partition_pruning::Pruning;
use crate::relations::Relations;
use crate::switches::Switch;
use catalog::{Oid, TableDescriptor};
use datum::{ColumnType, SqlType};
use expr::Expr;
use plan::conditions::reads;
use plan::optimize::Environment;
use plan::physical::JoinType;
use plan::{
    AggregateCall, ApplyKind, CteId, Field, PartitionTree, Rel, RowSource, Sample, SetCall,
    SortKey, TableFunctionCall, VirtualTableRef, WindowCall,
};
use sql_error::{SqlError, sqlstate};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use syntax::Result;

/// Grouping sets and partitions multiply the columns of a query.
const COLUMNS_MAX: usize = 4_000_000;

pub(crate) type Col = usize;

pub(crate) struct Query {
    pub root: Output,
    /// How many subqueries it was written with, apart from those below a lock.
    pub subqueries: usize,
    pub fields: Vec<Field>,
    pub columns: Columns,
    /// Scans, as far as their estimates depend on parameters or the time.
    pub variable_scans: Vec<Scan>,
    /// LIMITs and OFFSETs that do.
    pub variable_counts: Vec<Expr>,
    /// It is the query only for parameters for which all of these hold.
    pub switches: Vec<Switch>,
    pub prunings: Vec<Pruning>,
}

impl Query {
    /// Whether its switches and its choice of partitions are right for this execution.
    pub fn fits(&self, env: Environment<'_>) -> bool {
        self.switches.iter().all(|switch| switch.holds(env.eval))
            && self.prunings.iter().all(|pruning| pruning.holds(env))
    }
}

/// What is known of each column.
#[derive(Default)]
pub(crate) struct Columns {
    pub fields: Vec<Field>,
    /// The stored column whose values it has: an index into `tables`, and the ordinal.
    pub origins: Vec<Option<(usize, usize)>>,
    /// One entry for each scan.
    pub tables: Vec<Arc<TableDescriptor>>,
    /// By index into `tables`: the partitioned tables whose scans are not expanded yet.
    pub partitions: HashMap<usize, Arc<PartitionTree>>,
    /// The query has a security barrier, so statistics may hold values that its role must not see.
    pub hides_rows: bool,
    pub relations: Relations,
}

pub(crate) struct Tree {
    pub node: Box<Logical>,
    /// The columns that it defines; any other that it reads is an outer query's.
    pub own: Range<Col>,
}

/// A tree with a select list.
pub(crate) struct Output {
    pub tree: Tree,
    /// None is volatile.
    pub exprs: Vec<Expr>,
}

pub(crate) enum Logical {
    Scan(Scan),
    Sample {
        input: Tree,
        sample: Sample,
    },
    Virtual {
        table: VirtualTableRef,
        ordinals: Vec<usize>,
        cols: Vec<Col>,
    },
    Values {
        rows: Vec<Vec<Expr>>,
        cols: Vec<Col>,
    },
    Functions {
        functions: Vec<TableFunctionCall>,
        ordinality: bool,
        cols: Vec<Col>,
    },
    WithRef {
        id: CteId,
        name: String,
        cols: Vec<Col>,
    },
    Filter {
        input: Tree,
        conjuncts: Vec<Expr>,
    },
    /// As `RelNode::Barrier`.
    Barrier {
        input: Tree,
    },
    /// Adds columns that must be computed here, in this order.
    Map {
        input: Tree,
        computed: Vec<(Col, Expr)>,
    },
    /// Adds the values of set-returning functions.
    Sets {
        input: Tree,
        calls: Vec<(Col, SetCall)>,
    },
    Joins(Joins),
    FullJoin {
        left: Tree,
        right: Tree,
        on: Vec<Expr>,
    },
    Apply(Apply),
    Aggregate {
        input: Tree,
        groups: Vec<(Col, Expr)>,
        calls: Vec<(Col, AggregateCall)>,
    },
    /// All calls have the same partition and order.
    Window {
        input: Tree,
        calls: Vec<(Col, WindowCall)>,
    },
    Sort {
        input: Tree,
        keys: Vec<SortKey>,
    },
    Limit {
        input: Tree,
        limit: Option<Expr>,
        offset: Option<Expr>,
        ties: Option<Vec<SortKey>>,
    },
    DistinctOn {
        input: Tree,
        keys: Vec<Expr>,
    },
    Append {
        arms: Vec<Output>,
        cols: Vec<Col>,
        partitions: Option<Box<Partitions>>,
    },
    SetOp {
        intersect: bool,
        all: bool,
        sides: [Output; 2],
        cols: Vec<Col>,
    },
    With {
        queries: Vec<WithQuery>,
        body: Tree,
    },
    /// `terms`: the base and the step.
    Recursion {
        id: CteId,
        name: String,
        all: bool,
        terms: [Output; 2],
        cols: Vec<Col>,
    },
    Lock(Lock),
}

#[derive(Clone)]
pub(crate) struct Scan {
    /// An index into `Columns::tables`.
    pub table: usize,
    /// The columns by ordinal, then the hidden row id, and for a partitioned table the partition's OID.
    pub cols: Range<Col>,
    pub conjuncts: Vec<Expr>,
    /// The ordinals that nodes above read.
    pub output: Vec<usize>,
    /// The columns that expressions in its indexes or its partition key read.
    pub in_key_expressions: Vec<Col>,
}

/// The partitioned table whose partitions the arms of an Append scan.
pub(crate) struct Partitions {
    pub tree: Arc<PartitionTree>,
    /// One for each arm, in the order of their bounds.
    pub leaves: Vec<Oid>,
    /// What the Append has replaced. The arms test its conditions.
    pub scan: Scan,
}

/// Joins that may run in any order in which each member comes after those that its `on` reads.
pub(crate) struct Joins {
    pub members: Vec<Member>,
    /// Conditions on the result; none is volatile.
    pub conjuncts: Vec<Expr>,
    /// Equalities that follow from `conjuncts`, and need not be tested.
    pub implied: Vec<Expr>,
}

pub(crate) struct Member {
    pub tree: Tree,
    /// How it is joined to the members before it; never `Full`.
    pub kind: JoinType,
    /// Empty for `Inner`.
    pub on: Vec<Expr>,
}

pub(crate) struct Apply {
    pub kind: ApplyKind,
    pub left: Tree,
    pub right: Output,
    /// The columns of `right`'s select list, which the test of `kind` reads.
    pub right_cols: Vec<Col>,
    /// Those, or the one that `kind` computes from them.
    pub added: Vec<Col>,
    pub guard: Option<Expr>,
}

pub(crate) struct WithQuery {
    pub id: CteId,
    pub name: String,
    pub output: Output,
    pub is_read_in_part: bool,
}

/// As `physical::Lock`.
pub(crate) struct Lock {
    pub input: Output,
    pub cols: Vec<Col>,
    pub sources: Vec<RowSource>,
    pub query: Arc<Rel>,
    pub outer: Vec<((usize, usize), Expr)>,
}

impl Columns {
    pub fn len(&self) -> usize {
        self.fields.len()
    }

    pub fn check_size(&self) -> Result<()> {
        if self.len() > COLUMNS_MAX {
            return Err(SqlError::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                "the query's plan is too large",
            ));
        }
        Ok(())
    }

    pub fn add(&mut self, field: Field) -> Col {
        self.fields.push(field);
        self.origins.push(None);
        self.len() - 1
    }

    /// A column for the values of `expr`.
    pub fn add_for(&mut self, expr: &Expr) -> Col {
        let Expr::Column { index, .. } = expr else {
            return self.add(Field::new("?column?", expr.ty().clone()));
        };
        let col = self.add(self.fields[*index].clone());
        self.origins[col] = self.origins[*index];
        col
    }

    /// `named`: the fields as the query has them, if it does.
    pub fn add_table(&mut self, table: &Arc<TableDescriptor>, named: &[Field]) -> Scan {
        let (slot, start) = (self.tables.len(), self.len());
        self.tables.push(table.clone());
        let qualifier = named.first().and_then(|field| field.qualifier.as_ref());
        for (ordinal, column) in table.columns.iter().enumerate() {
            let field = Field::new(column.name.clone(), column.ty.clone());
            self.fields.push(Field { qualifier: qualifier.cloned(), ..field });
            self.origins.push(Some((slot, ordinal)));
        }
        self.add(Field::new("rowid", ColumnType::plain(SqlType::Int8)));
        let indexed = table.secondary_indexes().flat_map(|index| &index.expressions);
        let mut ids: Vec<_> = indexed.flat_map(|key| key.columns.iter().copied()).collect();
        for part in table.partition_key_parts() {
            ids.extend(part.columns().iter().copied());
        }
        let columns = (start..).zip(&table.columns).filter(|(_, column)| ids.contains(&column.id));
        Scan {
            table: slot,
            cols: start..self.len(),
            conjuncts: Vec::new(),
            output: Vec::new(),
            in_key_expressions: columns.map(|(col, _)| col).collect(),
        }
    }

    pub fn expr(&self, col: Col) -> Expr {
        Expr::column(col, self.fields[col].ty.clone())
    }

    pub fn exprs(&self, cols: &[Col]) -> Vec<Expr> {
        cols.iter().map(|col| self.expr(*col)).collect()
    }
}

impl Tree {
    pub fn new(node: Logical, own: Range<Col>) -> Self {
        Self { node: Box::new(node), own }
    }

    /// Leaves an empty table in its place.
    pub fn take(&mut self) -> Self {
        let nothing = Logical::Values { rows: Vec::new(), cols: Vec::new() };
        let own = self.own.clone();
        std::mem::replace(self, Self::new(nothing, own))
    }

    /// Whether `expr` reads one of its columns.
    pub fn is_read_by(&self, expr: &Expr) -> bool {
        reads(expr, |col| self.own.contains(&col))
    }

    /// Whether running it has no effect: it calls no volatile function and locks no row.
    pub fn is_pure(&mut self) -> bool {
        let mut open = vec![self];
        while let Some(tree) = open.pop() {
            let is_volatile =
                |call: &SetCall| call.function.def.volatility == expr::Volatility::Volatile;
            let acts = match &*tree.node {
                Logical::Lock(_) => true,
                Logical::Sets { calls, .. } => calls.iter().any(|(_, call)| is_volatile(call)),
                _ => false,
            };
            if acts || tree.node.exprs_mut().iter().any(|expr| expr.is_volatile()) {
                return false;
            }
            open.extend(tree.node.inputs_mut());
        }
        true
    }
}

impl Apply {
    /// Whether it does not matter for which rows the subquery runs.
    pub fn is_pure(&mut self) -> bool {
        !self.kind.test_mut().is_some_and(|test| test.is_volatile()) && self.right.tree.is_pure()
    }
}

impl Logical {
    /// A subquery comes before the input whose columns it may read.
    pub fn inputs_mut(&mut self) -> Vec<&mut Tree> {
        match self {
            Logical::Scan(_)
            | Logical::Virtual { .. }
            | Logical::Values { .. }
            | Logical::Functions { .. }
            | Logical::WithRef { .. } => Vec::new(),
            Logical::Sample { input, .. }
            | Logical::Filter { input, .. }
            | Logical::Barrier { input }
            | Logical::Map { input, .. }
            | Logical::Sets { input, .. }
            | Logical::Aggregate { input, .. }
            | Logical::Window { input, .. }
            | Logical::Sort { input, .. }
            | Logical::Limit { input, .. }
            | Logical::DistinctOn { input, .. } => vec![input],
            Logical::Joins(joins) => joins.members.iter_mut().map(|m| &mut m.tree).collect(),
            Logical::FullJoin { left, right, .. } => vec![left, right],
            Logical::Apply(apply) => vec![&mut apply.right.tree, &mut apply.left],
            Logical::Append { arms, .. } => arms.iter_mut().map(|arm| &mut arm.tree).collect(),
            Logical::SetOp { sides: both, .. } | Logical::Recursion { terms: both, .. } => {
                both.iter_mut().map(|side| &mut side.tree).collect()
            }
            Logical::With { queries, body } => {
                queries.iter_mut().map(|query| &mut query.output.tree).chain([body]).collect()
            }
            Logical::Lock(lock) => vec![&mut lock.input.tree],
        }
    }

    /// The expressions of this node itself, its inputs' select lists included.
    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match self {
            Logical::Virtual { .. } | Logical::WithRef { .. } | Logical::Barrier { .. } => {
                Vec::new()
            }
            Logical::Scan(Scan { conjuncts: all, .. })
            | Logical::Filter { conjuncts: all, .. }
            | Logical::FullJoin { on: all, .. }
            | Logical::DistinctOn { keys: all, .. } => all.iter_mut().collect(),
            Logical::Sample { sample, .. } => {
                std::iter::once(&mut sample.percent).chain(&mut sample.seed).collect()
            }
            Logical::Values { rows, .. } => rows.iter_mut().flatten().collect(),
            Logical::Functions { functions, .. } => {
                functions.iter_mut().flat_map(TableFunctionCall::exprs_mut).collect()
            }
            Logical::Map { computed, .. } => computed.iter_mut().map(|(_, expr)| expr).collect(),
            Logical::Sets { calls, .. } => {
                calls.iter_mut().flat_map(|(_, call)| &mut call.args).collect()
            }
            Logical::Joins(Joins { members, conjuncts, implied }) => {
                let on = members.iter_mut().flat_map(|member| &mut member.on);
                on.chain(conjuncts).chain(implied).collect()
            }
            Logical::Apply(Apply { kind, right, guard, .. }) => {
                right.exprs.iter_mut().chain(kind.test_mut()).chain(guard).collect()
            }
            Logical::Aggregate { groups, calls, .. } => {
                let calls = calls.iter_mut().flat_map(|(_, call)| call.exprs_mut());
                groups.iter_mut().map(|(_, expr)| expr).chain(calls).collect()
            }
            Logical::Window { calls, .. } => {
                calls.iter_mut().flat_map(|(_, call)| call.exprs_mut()).collect()
            }
            Logical::Sort { keys, .. } => keys.iter_mut().map(|key| &mut key.expr).collect(),
            Logical::Limit { limit, offset, ties, .. } => {
                let ties = ties.iter_mut().flatten().map(|key| &mut key.expr);
                ties.chain(limit).chain(offset).collect()
            }
            Logical::Append { arms, .. } => {
                arms.iter_mut().flat_map(|arm| &mut arm.exprs).collect()
            }
            Logical::SetOp { sides: both, .. } | Logical::Recursion { terms: both, .. } => {
                both.iter_mut().flat_map(|side| &mut side.exprs).collect()
            }
            Logical::With { queries, .. } => {
                queries.iter_mut().flat_map(|query| &mut query.output.exprs).collect()
            }
            Logical::Lock(Lock { input, outer, .. }) => {
                input.exprs.iter_mut().chain(outer.iter_mut().map(|(_, expr)| expr)).collect()
            }
        }
    }
}

/// `expr` with each of `cols`, which ascend, replaced by its expression.
pub(crate) fn substituted(expr: &Expr, cols: &[Col], exprs: &[Expr]) -> Expr {
    let mut copy = expr.clone();
    copy.transform(&mut |part| {
        if let Expr::Column { index, .. } = part
            && let Ok(at) = cols.binary_search(index)
        {
            *part = exprs[at].clone();
        }
    });
    copy
}
