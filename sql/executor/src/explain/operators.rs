//! Describes a physical plan as a tree of [`Entry`], from the leaves up.
//!
//! A plan refers to columns by position. Each operator is therefore described together with the SQL
//! text of its columns, which the operator above substitutes into its own expressions.

use super::calls;
use super::entry::{Columns, Entry, Relationship, Run, with_stack};
use crate::execution::ExecContext;
use crate::profile::Profile;
use expr::Expr;
use expr::print::Printer;
use plan::physical::{Aggregate, DynamicAppend, Node, Op, Recursion, Sort, Step, WithQuery};
use plan::{CteId, Field, ProjectItem};
use sql_error::SqlResult;
use std::collections::HashMap;
use std::sync::Arc;

/// A longer computed column is cut short where it is referred to. Otherwise nested projections such
/// as `SELECT a + a AS a` would double the text at each level.
const REFERENCE_BYTES_MAX: usize = 500;

/// The width assumed for a value of variable length.
const VARIABLE_WIDTH_BYTES: usize = 32;

pub(super) struct Describer<'a> {
    pub ctx: &'a ExecContext,
    pub profile: Option<&'a Profile>,
    pub verbose: bool,
    /// Whether columns are written with their relation's name.
    pub qualifies: bool,
    /// The text of the correlation variables in scope.
    pub variables: Columns,
    /// Below `Op::Keyed`: the text of the columns of its key rows.
    pub key_row: Columns,
    /// The recursive queries whose step is being described.
    pub recursions: Vec<CteId>,
    /// The names of the WITH queries that have been read so far.
    pub with_names: HashMap<CteId, String>,
    /// The names given to relations so far, each with the last suffix that was tried on it.
    pub aliases: HashMap<String, usize>,
    /// Distributed plans, by the address of what each stands for.
    pub placed: HashMap<usize, Arc<Node>>,
    subplans: usize,
    is_vectorized: bool,
}

pub(super) struct Described {
    pub entry: Entry,
    pub columns: Columns,
}

impl<'a> Describer<'a> {
    pub fn new(ctx: &'a ExecContext, profile: Option<&'a Profile>, verbose: bool) -> Self {
        Self {
            ctx,
            profile,
            verbose,
            qualifies: verbose,
            variables: Vec::new(),
            key_row: Vec::new(),
            recursions: Vec::new(),
            with_names: HashMap::new(),
            aliases: HashMap::new(),
            placed: profile.map(Profile::placed).unwrap_or_default(),
            subplans: 0,
            is_vectorized: false,
        }
    }

    /// Describes a whole physical plan.
    pub fn query(&mut self, root: &Arc<Node>) -> SqlResult<Described> {
        self.qualifies = self.verbose || has_several_relations(root);
        self.node(root)
    }

    pub fn node(&mut self, node: &Arc<Node>) -> SqlResult<Described> {
        self.ctx.check_cancel()?;
        if let Some(placed) = self.placed.get(&Arc::as_ptr(node).addr()).cloned() {
            return self.node(&placed);
        }
        let described = with_stack(|| self.operator(node))?;
        Ok(self.finish(node, described))
    }

    /// Adds the figures of `node`. They replace those of an operator that it was folded into.
    pub fn finish(&self, node: &Arc<Node>, described: Described) -> Described {
        let Described { mut entry, columns } = described;
        entry.estimate = Some(node.estimate);
        entry.width = width(&node.fields);
        if !matches!(entry.run, Run::Measured(_)) || matches!(self.run(node), Run::Measured(_)) {
            entry.run = self.run(node);
        }
        if self.verbose {
            entry.output.clone_from(&columns);
        }
        Described { entry, columns: columns.into_iter().map(reference).collect() }
    }

    pub fn run(&self, node: &Arc<Node>) -> Run {
        match self.profile.map(|profile| profile.of(node)) {
            Some(Some(actual)) => Run::Measured(actual),
            Some(None) if !self.is_vectorized => Run::Never,
            _ => Run::Unmeasured,
        }
    }

    pub fn printer<'p>(&'p self, columns: &'p [Arc<str>]) -> Printer<'p> {
        Printer { ctx: self.ctx.eval(), columns, variables: &self.variables }
    }

    pub fn texts(&self, exprs: &[Expr], columns: &[Arc<str>]) -> Vec<String> {
        let printer = self.printer(columns);
        exprs.iter().map(|expr| printer.print(expr)).collect()
    }

    /// The terms of a condition, if there is one.
    pub fn terms(&self, condition: Option<&Expr>, columns: &[Arc<str>]) -> Vec<String> {
        match condition {
            Some(Expr::And(terms)) => self.texts(terms, columns),
            Some(term) => vec![self.printer(columns).print(term)],
            None => Vec::new(),
        }
    }

    pub fn next_subplan(&mut self) -> usize {
        self.subplans += 1;
        self.subplans
    }

    fn operator(&mut self, node: &Arc<Node>) -> SqlResult<Described> {
        match &node.op {
            Op::Read(read) => Ok(self.read(read, self.run(node), &self.key_row.clone())),
            Op::Virtual { table, key, .. } => {
                let Described { entry, columns } = self.system_table(table.0.name, &node.fields);
                let key = key.iter().map(|key| table.0.columns[key.ordinal].name.to_owned());
                Ok(Described { entry: entry.list("Lookup Key", key.collect()), columns })
            }
            Op::Values(rows) => Ok(self.values(rows, &node.fields)),
            Op::Functions { functions, .. } => Ok(self.functions(functions, &node.fields)),
            Op::WithRef { id, name, keys } => {
                let Described { entry, columns } = self.with_ref(*id, name, &node.fields);
                let printer = self.printer(&columns);
                let equality = |(own, value): &(Expr, Expr)| {
                    format!("({} = {})", printer.print(own), printer.print(value))
                };
                let entry =
                    entry.condition("Hash Cond", &Vec::from_iter(keys.iter().map(equality)));
                Ok(Described { entry, columns })
            }
            Op::Sample { input, sample } => self.sample(input, sample),
            Op::Filter { input, predicate } => self.filter(node, input, predicate),
            Op::Gate { input, condition } => self.over(input, "Result", |this, entry, _| {
                entry.condition("One-Time Filter", &this.terms(Some(&**condition), &[]))
            }),
            Op::Project { input, exprs } => {
                let Described { entry, columns } = self.node(input)?;
                Ok(Described { entry, columns: shared(self.texts(exprs, &columns)) })
            }
            Op::ProjectSet { input, items } => self.project_set(input, items),
            Op::Join(join) => self.join(join),
            Op::Apply(apply) => self.apply(apply),
            Op::Aggregate(aggregate) => self.aggregate(aggregate),
            Op::Window { input, calls: windows } => {
                let Described { entry, mut columns } = self.node(input)?;
                let printer = self.printer(&columns);
                let added = windows.iter().map(|call| calls::window(call, printer)).collect();
                columns.extend(shared(added));
                let entry = Entry::new("WindowAgg").child(Relationship::Outer, entry);
                Ok(Described { entry, columns })
            }
            Op::Sort(sort) => self.sort(sort),
            Op::Limit(limit) => self.over(&limit.input, "Limit", |_, entry, _| entry),
            Op::DistinctOn { input, .. } => self.over(input, "Unique", |_, entry, _| entry),
            Op::Lock(lock) => self.over(&lock.input, "LockRows", |_, entry, _| entry),
            Op::Append(inputs) => self.append("Append", inputs),
            Op::Keyed { input, .. } => self.node(input),
            Op::DynamicAppend(append) => self.dynamic_append(append),
            Op::SetOp { intersect, all, left, right } => self.set_op(*intersect, *all, left, right),
            Op::With { queries, body } => self.with(queries, body),
            Op::Recursion(recursion) => self.recursion(recursion),
            Op::Vectorized(input) => self.vectorized(input),
            Op::Exchange(exchange) => self.exchange(node, exchange),
        }
    }

    /// An operator that has the columns of its one input. `complete` adds its properties.
    fn over(
        &mut self,
        input: &Arc<Node>,
        node_type: &'static str,
        complete: impl FnOnce(&Self, Entry, &[Arc<str>]) -> Entry,
    ) -> SqlResult<Described> {
        let Described { entry, columns } = self.node(input)?;
        let entry = Entry::new(node_type).child(Relationship::Outer, entry);
        Ok(Described { entry: complete(self, entry, &columns), columns })
    }

    fn filter(
        &mut self,
        node: &Arc<Node>,
        input: &Arc<Node>,
        predicate: &Expr,
    ) -> SqlResult<Described> {
        let Described { entry, columns } = self.node(input)?;
        let mut entry = entry.able_to_filter();
        entry.filters.extend(self.terms(Some(predicate), &columns));
        if let (Run::Measured(before), Run::Measured(after)) = (entry.run, self.run(node)) {
            *entry.removed.get_or_insert(0) += before.rows.saturating_sub(after.rows);
        }
        Ok(Described { entry, columns })
    }

    fn project_set(&mut self, input: &Arc<Node>, items: &[ProjectItem]) -> SqlResult<Described> {
        let Described { entry, columns } = self.node(input)?;
        let printer = self.printer(&columns);
        let text = |item: &ProjectItem| match item {
            ProjectItem::Scalar(expr) => printer.print(expr),
            ProjectItem::Set(call) => calls::set_call(call, printer),
        };
        let entry = Entry::new("ProjectSet").child(Relationship::Outer, entry);
        Ok(Described { entry, columns: shared(items.iter().map(text).collect()) })
    }

    fn aggregate(&mut self, aggregate: &Aggregate) -> SqlResult<Described> {
        let input = self.node(&aggregate.input)?;
        let groups = self.texts(&aggregate.groups, &input.columns);
        let mut presorted: Vec<String> =
            aggregate.presorted.iter().filter_map(|at| groups.get(*at).cloned()).collect();
        let (title, strategy) = if groups.is_empty() {
            ("Aggregate", "Plain")
        } else if presorted.len() >= groups.len() {
            presorted.clear();
            ("GroupAggregate", "Sorted")
        } else {
            ("HashAggregate", "Hashed")
        };
        let printer = self.printer(&input.columns);
        let results = aggregate.calls.iter().map(|call| match (aggregate.step, &call.args[..]) {
            (Step::Final, [state]) if !call.distinct => printer.print(state),
            _ => calls::aggregate(call, printer),
        });
        let columns = shared(groups.iter().cloned().chain(results).collect());
        let entry = match aggregate.step {
            Step::Whole => Entry::titled("Aggregate", title),
            step => {
                let mode = if step == Step::Partial { "Partial" } else { "Finalize" };
                Entry::titled("Aggregate", format!("{mode} {title}"))
                    .identified("Partial Mode", mode)
            }
        };
        let entry = entry
            .identified("Strategy", strategy)
            .list("Group Key", groups)
            .list("Presorted Key", presorted)
            .child(Relationship::Outer, input.entry);
        Ok(Described { entry, columns })
    }

    fn sort(&mut self, sort: &Sort) -> SqlResult<Described> {
        let node_type = if sort.presorted > 0 { "Incremental Sort" } else { "Sort" };
        self.over(&sort.input, node_type, |this, entry, columns| {
            let printer = this.printer(columns);
            let presorted = sort.keys.iter().take(sort.presorted);
            entry
                .list("Sort Key", calls::sort_keys(&sort.keys, printer))
                .list("Presorted Key", presorted.map(|key| printer.print(&key.expr)).collect())
        })
    }

    /// The columns are called as those of the first input.
    fn append(&mut self, node_type: &'static str, inputs: &[Arc<Node>]) -> SqlResult<Described> {
        let mut entry = Entry::new(node_type);
        let mut columns = None;
        for input in inputs {
            let input = self.node(input)?;
            columns.get_or_insert(input.columns);
            entry = entry.child(Relationship::Member, input.entry);
        }
        Ok(Described { entry, columns: columns.unwrap_or_default() })
    }

    fn dynamic_append(&mut self, append: &DynamicAppend) -> SqlResult<Described> {
        let node_type = if append.merge_keys.is_empty() { "Append" } else { "Merge Append" };
        let Described { entry, columns } = self.append(node_type, &append.arms)?;
        let keys = calls::sort_keys(&append.merge_keys, self.printer(&columns));
        Ok(Described { entry: entry.list("Sort Key", keys), columns })
    }

    fn set_op(
        &mut self,
        intersect: bool,
        all: bool,
        left: &Arc<Node>,
        right: &Arc<Node>,
    ) -> SqlResult<Described> {
        let command = match (intersect, all) {
            (true, false) => "Intersect",
            (true, true) => "Intersect All",
            (false, false) => "Except",
            (false, true) => "Except All",
        };
        let (left, right) = (self.node(left)?, self.node(right)?);
        let entry = Entry::titled("SetOp", format!("HashSetOp {command}"))
            .identified("Strategy", "Hashed")
            .identified("Command", command)
            .child(Relationship::Outer, left.entry)
            .child(Relationship::Inner, right.entry);
        Ok(Described { entry, columns: left.columns })
    }

    fn with(&mut self, queries: &[WithQuery], body: &Arc<Node>) -> SqlResult<Described> {
        let Described { mut entry, columns } = self.node(body)?;
        for query in queries {
            let name = format!("CTE {}", query.name);
            entry = entry.subplan(Relationship::InitPlan, name, self.node(&query.node)?.entry);
        }
        Ok(Described { entry, columns })
    }

    fn recursion(&mut self, recursion: &Recursion) -> SqlResult<Described> {
        let base = self.node(&recursion.base)?;
        self.recursions.push(recursion.id);
        let step = self.node(&recursion.step)?;
        self.recursions.pop();
        let entry = Entry::new("Recursive Union")
            .child(Relationship::Outer, base.entry)
            .child(Relationship::Inner, step.entry);
        Ok(Described { entry, columns: base.columns })
    }

    /// DataFusion's operators have no counters.
    pub fn node_on_datafusion(&mut self, node: &Arc<Node>) -> SqlResult<Described> {
        let outer = std::mem::replace(&mut self.is_vectorized, true);
        let described = self.node(node);
        self.is_vectorized = outer;
        described
    }

    fn vectorized(&mut self, input: &Arc<Node>) -> SqlResult<Described> {
        if self.is_vectorized {
            return self.node(input);
        }
        let Described { entry, columns } = self.node_on_datafusion(input)?;
        let entry = Entry::titled("Custom Scan", "Custom Scan (DataFusion)")
            .identified("Custom Plan Provider", "DataFusion")
            .child(Relationship::Outer, entry);
        Ok(Described { entry, columns })
    }
}

pub(super) fn shared(texts: Vec<String>) -> Columns {
    texts.into_iter().map(Arc::from).collect()
}

/// The text by which other operators refer to a column.
pub(super) fn reference(text: Arc<str>) -> Arc<str> {
    if text.len() <= REFERENCE_BYTES_MAX {
        return text;
    }
    let start = 0..=REFERENCE_BYTES_MAX - "...".len();
    let end = start.rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
    Arc::from(format!("{}...", &text[..end]))
}

pub(super) fn width(fields: &[Field]) -> usize {
    let bytes = |field: &Field| usize::try_from(field.ty.ty.typlen());
    fields.iter().map(|field| bytes(field).unwrap_or(VARIABLE_WIDTH_BYTES)).sum()
}

fn has_several_relations(root: &Arc<Node>) -> bool {
    let mut relations = 0;
    let mut pending = vec![root];
    while let Some(node) = pending.pop() {
        let inputs = node.inputs();
        let is_one_row = matches!(&node.op, Op::Values(rows) if rows.len() <= 1);
        if (inputs.is_empty() && !is_one_row) || matches!(node.op, Op::Apply(_)) {
            relations += 1;
        }
        pending.extend(inputs);
    }
    relations > 1
}
