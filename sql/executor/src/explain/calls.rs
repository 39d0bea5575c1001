//! The SQL text of the parts of a plan that are not plain expressions: sort keys, and calls of
//! aggregate, window and set-returning functions.

use datum::keywords::quote_identifier;
use expr::print::Printer;
use plan::{AggregateCall, Frame, FrameBound, SetCall, SortKey, WindowCall, WindowFunction};
use syntax::options::{FrameExclude, FrameMode};

pub(super) fn sort_keys(keys: &[SortKey], printer: Printer<'_>) -> Vec<String> {
    let text = |key: &SortKey| {
        let order = match (key.descending, key.nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        };
        printer.print(&key.expr) + order
    };
    keys.iter().map(text).collect()
}

pub(super) fn set_call(call: &SetCall, printer: Printer<'_>) -> String {
    format!("{}({})", quote_identifier(call.function.name()), printer.list(&call.args))
}

pub(super) fn aggregate(call: &AggregateCall, printer: Printer<'_>) -> String {
    let name = quote_identifier(call.function.name());
    let order = sort_keys(&call.order, printer).join(", ");
    let is_ordered_set = matches!(
        &call.function.def.kind,
        expr::FunctionKind::Aggregate(def) if def.ordered_set_direct.is_some()
    );
    let distinct = if call.distinct { "DISTINCT " } else { "" };
    let text = if is_ordered_set {
        let direct = printer.list(call.args.iter().take(call.direct));
        format!("{name}({direct}) WITHIN GROUP (ORDER BY {order})")
    } else if call.args.is_empty() {
        format!("{name}(*)")
    } else if order.is_empty() {
        format!("{name}({distinct}{})", printer.list(&call.args))
    } else {
        format!("{name}({distinct}{} ORDER BY {order})", printer.list(&call.args))
    };
    match &call.filter {
        Some(filter) => format!("{text} FILTER (WHERE {})", printer.print(filter)),
        None => text,
    }
}

pub(super) fn window(call: &WindowCall, printer: Printer<'_>) -> String {
    let function = match &call.function {
        WindowFunction::Window { function, args } => {
            format!("{}({})", quote_identifier(function.name()), printer.list(args))
        }
        WindowFunction::Aggregate(call) => aggregate(call, printer),
    };
    let mut clauses = Vec::new();
    if !call.partition.is_empty() {
        clauses.push(format!("PARTITION BY {}", printer.list(&call.partition)));
    }
    if !call.order.is_empty() {
        clauses.push(format!("ORDER BY {}", sort_keys(&call.order, printer).join(", ")));
    }
    clauses.extend(frame(&call.frame, printer));
    format!("{function} OVER ({})", clauses.join(" "))
}

/// `None` for the default frame.
fn frame(frame: &Frame, printer: Printer<'_>) -> Option<String> {
    let mode = match frame.mode {
        FrameMode::Rows => "ROWS",
        FrameMode::Range => "RANGE",
        FrameMode::Groups => "GROUPS",
    };
    let bound = |bound: &FrameBound| match bound {
        FrameBound::UnboundedPreceding => "UNBOUNDED PRECEDING".to_owned(),
        FrameBound::Preceding(offset) => printer.print(offset) + " PRECEDING",
        FrameBound::CurrentRow => "CURRENT ROW".to_owned(),
        FrameBound::Following(offset) => printer.print(offset) + " FOLLOWING",
        FrameBound::UnboundedFollowing => "UNBOUNDED FOLLOWING".to_owned(),
    };
    let exclude = match frame.exclude {
        FrameExclude::NoOthers => "",
        FrameExclude::CurrentRow => " EXCLUDE CURRENT ROW",
        FrameExclude::Group => " EXCLUDE GROUP",
        FrameExclude::Ties => " EXCLUDE TIES",
    };
    let text = format!("{mode} BETWEEN {} AND {}{exclude}", bound(&frame.start), bound(&frame.end));
    (text != "RANGE BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW").then_some(text)
}
