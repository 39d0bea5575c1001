//! The TEXT and JSON formats, laid out as PostgreSQL's.

use super::entry::{Child, Entry, Run, Value, conjunction, with_stack};
use super::hints::Remarks;
use crate::profile::Actual;
use core_domain::Guarantee;
use plan::ExplainOptions;
use std::time::Duration;

/// Lines are indented no further, or the output would grow with the square of the plan's depth.
const INDENT_MAX: usize = 600;

pub(super) struct Report {
    pub root: Entry,
    pub guarantee: Guarantee,
    pub remarks: Remarks,
    pub planning: Duration,
    /// `None` without ANALYZE.
    pub execution: Option<Duration>,
}

pub(super) fn text(report: &Report, options: ExplainOptions) -> Vec<String> {
    let mut lines = Vec::new();
    text_entry(&report.root, None, options, &mut lines);
    lines.extend(report.remarks.lines());
    lines.push(format!("Guarantee: {}", report.guarantee));
    for (name, time) in summary(report, options) {
        lines.push(format!("{name}: {time} ms"));
    }
    lines
}

/// Writes one of the structured formats. The document is a list with one group in it.
pub(super) trait Document {
    /// Opens a group or a list. `name` is `None` at the top, and for an item of a list.
    fn open(&mut self, name: Option<&str>, shape: Shape);
    fn close(&mut self, shape: Shape);
    /// A number.
    fn raw(&mut self, name: &str, value: &str);
    fn string(&mut self, name: &str, value: &str);
    fn strings<S: AsRef<str>>(&mut self, name: &str, values: &[S]);
    fn finish(self) -> String;
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Group,
    List,
}

pub(super) fn document(report: &Report, options: ExplainOptions, mut out: impl Document) -> String {
    out.open(None, Shape::List);
    out.open(None, Shape::Group);
    out.open(Some("Plan"), Shape::Group);
    properties(&report.root, None, options, &mut out);
    out.close(Shape::Group);
    remarks(&report.remarks, &mut out);
    out.string("Guarantee", &report.guarantee.to_string());
    for (name, time) in summary(report, options) {
        out.raw(name, &time);
    }
    out.close(Shape::Group);
    out.close(Shape::List);
    out.finish()
}

fn remarks(remarks: &Remarks, out: &mut impl Document) {
    if !remarks.used.is_empty() {
        out.strings("Used Hints", &remarks.used);
    }
    if !remarks.unused.is_empty() {
        out.open(Some("Unused Hints"), Shape::List);
        for (hint, reason) in &remarks.unused {
            out.open(None, Shape::Group);
            out.string("Hint", hint);
            out.string("Reason", reason);
            out.close(Shape::Group);
        }
        out.close(Shape::List);
    }
    remarks.texts.iter().for_each(|(name, text)| out.string(name, text));
    remarks.numbers.iter().for_each(|(name, number)| out.raw(name, &number.to_string()));
}

/// `arrow`: the column of the `->` before the title; `None` for the root.
fn text_entry(
    entry: &Entry,
    arrow: Option<usize>,
    options: ExplainOptions,
    lines: &mut Vec<String>,
) {
    let heading = heading(entry, options);
    lines.push(match arrow {
        Some(column) => format!("{}->  {heading}", blanks(column)),
        None => heading,
    });
    let column = arrow.map_or(2, |column| column + 6);
    let mut line = |name: &str, text: &str| lines.push(format!("{}{name}: {text}", blanks(column)));
    if !entry.output.is_empty() {
        line("Output", &entry.output.join(", "));
    }
    for (name, value) in &entry.details {
        match value {
            Value::Text(text) => line(name, text),
            Value::List(items) => line(name, &items.join(", ")),
        }
    }
    if let Some(filter) = conjunction(&entry.filters) {
        line("Filter", &filter);
    }
    if let Some(removed) = removed_per_loop(entry).filter(|_| entry.removed != Some(0)) {
        line("Rows Removed by Filter", &removed);
    }
    if let Some(reads) = entry.reads.map(|actual| actual.reads) {
        let remote =
            if reads.remote > 0 { format!(" remote={}", reads.remote) } else { String::new() };
        line("Store", &format!("keys={} requests={}{remote}", reads.keys, reads.requests));
        if reads.cached > 0 {
            line("Column Cache", &format!("rows={}", reads.cached));
        }
        if reads.partitions + reads.queued > 0 {
            line(
                "Vector Index",
                &format!("partitions={} queued={}", reads.partitions, reads.queued),
            );
        }
        if reads.screened > 0 {
            line("Runtime Filters", &format!("dropped={}", reads.screened));
        }
    }
    for child in children(entry) {
        let mut column = column;
        if let Some(name) = &child.name {
            lines.push(format!("{}{name}", blanks(column)));
            column += 2;
        }
        with_stack(|| text_entry(&child.entry, Some(column), options, lines));
    }
}

fn heading(entry: &Entry, options: ExplainOptions) -> String {
    let mut text = entry.title.clone();
    if let Some(estimate) = entry.estimate.filter(|_| options.costs != Some(false)) {
        text.push_str(&format!(
            "  (cost={}..{} rows={} width={})",
            cost(estimate.startup),
            cost(estimate.total),
            estimated_rows(estimate.rows),
            entry.width
        ));
    }
    match entry.run {
        Run::Unmeasured => {}
        Run::Never => text.push_str(" (never executed)"),
        Run::Measured(actual) => {
            let loops = actual.loops;
            text.push_str(" (actual ");
            if shows_time(actual, options) {
                let (startup, total) = (millis(actual.startup, loops), millis(actual.total, loops));
                text.push_str(&format!("time={startup}..{total} "));
            }
            text.push_str(&format!("rows={} loops={loops})", per_loop(actual.rows, loops)));
        }
    }
    text
}

/// Writes the members of the object for `entry`. `place`: how its parent holds it.
fn properties(
    entry: &Entry,
    place: Option<&Child>,
    options: ExplainOptions,
    out: &mut impl Document,
) {
    out.string("Node Type", entry.node_type);
    if let Some(place) = place {
        out.string("Parent Relationship", &format!("{:?}", place.relationship));
        if let Some(name) = &place.name {
            out.string("Subplan Name", name);
        }
    }
    for (name, value) in &entry.identity {
        out.string(name, value);
    }
    figures(entry, options, out);
    if !entry.output.is_empty() {
        out.strings("Output", &entry.output);
    }
    for (name, value) in &entry.details {
        match value {
            Value::Text(text) => out.string(name, text),
            Value::List(items) => out.strings(name, items),
        }
    }
    if let Some(filter) = conjunction(&entry.filters) {
        out.string("Filter", &filter);
    }
    if let Some(removed) = removed_per_loop(entry) {
        out.raw("Rows Removed by Filter", &removed);
    }
    if let Some(reads) = entry.reads.map(|actual| actual.reads) {
        out.raw("Store Keys", &reads.keys.to_string());
        out.raw("Store Requests", &reads.requests.to_string());
        out.raw("Store Remote Calls", &reads.remote.to_string());
        if reads.cached > 0 {
            out.raw("Column Cache Rows", &reads.cached.to_string());
        }
        if reads.partitions + reads.queued > 0 {
            out.raw("Vector Partitions", &reads.partitions.to_string());
            out.raw("Vector Queue Entries", &reads.queued.to_string());
        }
        if reads.screened > 0 {
            out.raw("Rows Dropped by Runtime Filters", &reads.screened.to_string());
        }
    }
    if !entry.children.is_empty() {
        out.open(Some("Plans"), Shape::List);
        for child in children(entry) {
            out.open(None, Shape::Group);
            with_stack(|| properties(&child.entry, Some(child), options, out));
            out.close(Shape::Group);
        }
        out.close(Shape::List);
    }
}

fn figures(entry: &Entry, options: ExplainOptions, out: &mut impl Document) {
    if let Some(estimate) = entry.estimate.filter(|_| options.costs != Some(false)) {
        out.raw("Startup Cost", &cost(estimate.startup));
        out.raw("Total Cost", &cost(estimate.total));
        out.raw("Plan Rows", &estimated_rows(estimate.rows));
        out.raw("Plan Width", &entry.width.to_string());
    }
    let actual = match entry.run {
        Run::Unmeasured => return,
        Run::Never => Default::default(),
        Run::Measured(actual) => actual,
    };
    if shows_time(actual, options) {
        out.raw("Actual Startup Time", &millis(actual.startup, actual.loops));
        out.raw("Actual Total Time", &millis(actual.total, actual.loops));
    }
    out.raw("Actual Rows", &per_loop(actual.rows, actual.loops));
    out.raw("Actual Loops", &actual.loops.to_string());
}

/// Writes a document whose members keep their order, one on a line.
#[derive(Default)]
pub(super) struct Json {
    out: String,
    depth: usize,
    /// Whether the innermost open object or array has a member.
    has_member: bool,
}

impl Document for Json {
    fn open(&mut self, name: Option<&str>, shape: Shape) {
        self.member(name);
        self.out.push(if shape == Shape::List { '[' } else { '{' });
        self.depth += 1;
        self.has_member = false;
    }

    fn close(&mut self, shape: Shape) {
        self.depth -= 1;
        self.new_line();
        self.out.push(if shape == Shape::List { ']' } else { '}' });
        self.has_member = true;
    }

    fn raw(&mut self, name: &str, value: &str) {
        self.member(Some(name));
        self.out.push_str(value);
    }

    fn string(&mut self, name: &str, value: &str) {
        self.member(Some(name));
        datum::json::escape(value, &mut self.out);
    }

    fn strings<S: AsRef<str>>(&mut self, name: &str, values: &[S]) {
        self.raw(name, "[");
        for (at, value) in values.iter().enumerate() {
            if at > 0 {
                self.out.push_str(", ");
            }
            datum::json::escape(value.as_ref(), &mut self.out);
        }
        self.out.push(']');
    }

    fn finish(self) -> String {
        self.out
    }
}

impl Json {
    fn member(&mut self, name: Option<&str>) {
        if self.has_member {
            self.out.push(',');
        }
        if self.depth > 0 {
            self.new_line();
        }
        if let Some(name) = name {
            datum::json::escape(name, &mut self.out);
            self.out.push_str(": ");
        }
        self.has_member = true;
    }

    fn new_line(&mut self) {
        self.out.push('\n');
        self.out.push_str(&blanks(2 * self.depth));
    }
}

/// Reads inside a lookup join or DataFusion count their rows, but are not timed.
fn shows_time(actual: Actual, options: ExplainOptions) -> bool {
    options.timing != Some(false) && (actual.loops == 0 || !actual.total.is_zero())
}

fn summary(report: &Report, options: ExplainOptions) -> Vec<(&'static str, String)> {
    let mut times = Vec::new();
    if options.summary.unwrap_or(options.analyze) {
        times.push(("Planning Time", millis(report.planning, 1)));
        times.extend(report.execution.map(|time| ("Execution Time", millis(time, 1))));
    }
    times
}

fn children(entry: &Entry) -> Vec<&Child> {
    let mut children: Vec<&Child> = entry.children.iter().collect();
    children.sort_by_key(|child| child.relationship);
    children
}

fn removed_per_loop(entry: &Entry) -> Option<String> {
    match entry.run {
        Run::Measured(actual) if !entry.filters.is_empty() => {
            Some(per_loop(entry.removed?, actual.loops))
        }
        _ => None,
    }
}

fn per_loop(count: u64, loops: u64) -> String {
    ((count + loops / 2) / loops.max(1)).to_string()
}

fn millis(time: Duration, loops: u64) -> String {
    format!("{:.3}", time.as_secs_f64() * 1000.0 / loops.max(1) as f64)
}

fn cost(value: f64) -> String {
    format!("{:.2}", finite(value))
}

/// As in PostgreSQL, only a node that is known to be empty shows no rows.
fn estimated_rows(rows: f64) -> String {
    format!("{:.0}", if rows > 0.0 { finite(rows).max(1.0) } else { 0.0 })
}

/// The estimate of a product of many tables can overflow, and JSON has no infinity.
fn finite(value: f64) -> f64 {
    if value < 1e100 { value } else { 1e100 }
}

pub(super) fn blanks(count: usize) -> String {
    " ".repeat(count.min(INDENT_MAX))
}
