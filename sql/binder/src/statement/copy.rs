//! COPY.

use super::bind_statement;
use crate::planned::{plan_query, planned};
use crate::query::from::{from_item, readable, stored_table};
use crate::query::scalar::bind_condition;
use crate::query::scalar::domains::{as_domain, domain_default};
use crate::query::select::project;
use crate::query::write::insert::whole_row_of;
use crate::query::write::instead::has_instead_trigger;
use crate::query::write::updatable::{Command, Target, write_target};
use crate::query::write::{bind_checks, bind_generated, default_expr, row_scope, target_column};
use crate::scope::Clause;
use crate::state::Binder;
use catalog::{Privileges, Relation, TableDescriptor};
use copy_format::{CopyFormat, CopyHeader, CopyOptions, LogVerbosity, OnError};
use expr::Expr;
use plan::{CopyDirection, CopyField, CopyFrom, CopyPlan, Plan, Planned, Tag};
use sql_error::SqlError;
use syntax::ast::{CopySource, CopyStmt, Ident, OptionValue, Stmt};
use syntax::{Result, option_is_on};

pub(super) fn bind_copy(binder: &mut Binder<'_>, copy: &CopyStmt) -> Result<Planned> {
    let mut direction = match (&copy.source, copy.from) {
        (CopySource::Table(name), true) => {
            if let Relation::View(view) = binder.relation(name)?
                && !has_instead_trigger(view, Command::Insert)
            {
                let message = format!("cannot copy to view \"{}\"", view.name);
                return Err(SqlError::new("42809", message).with_hint(
                    "To enable copying to a view, provide an INSTEAD OF INSERT trigger.",
                ));
            }
            let target = write_target(binder, name, Command::Insert)?;
            CopyDirection::From(copy_from(binder, copy, target)?)
        }
        (CopySource::Table(name), false) => {
            if let Relation::View(view) = binder.relation(name)? {
                let message = format!("cannot copy from view \"{}\"", view.name);
                return Err(SqlError::new("42809", message)
                    .with_hint("Try the COPY (SELECT ...) TO variant."));
            }
            CopyDirection::To { query: Box::new(copy_table_to(binder, copy, name)?) }
        }
        (CopySource::Query(stmt), _) => {
            let query = bind_statement(binder, stmt)?;
            if query.columns.is_none() {
                let message = match **stmt {
                    Stmt::Query(_) => "COPY query must return rows",
                    _ => "COPY query must have a RETURNING clause",
                };
                return Err(SqlError::new("0A000", message));
            }
            CopyDirection::To { query: Box::new(query) }
        }
    };
    let columns: Vec<String> = match &direction {
        CopyDirection::From(from) => {
            from.columns.iter().map(|o| from.table.columns[*o].name.clone()).collect()
        }
        CopyDirection::To { query } => {
            query.columns.iter().flatten().map(|c| c.name.clone()).collect()
        }
    };
    let options = copy_options(binder, &copy.options, &columns, copy.from)?;
    if let CopyDirection::From(from) = &mut direction
        && (options.default.is_some() || options.on_error == OnError::Ignore)
    {
        for ordinal in &from.columns {
            from.fields.push(copy_field(binder, &from.table, *ordinal, &options)?);
        }
    }
    let plan = CopyPlan { direction, target: copy.target.clone(), options };
    Ok(planned(Plan::Copy(Box::new(plan)), Tag("COPY")))
}

fn copy_columns(
    binder: &mut Binder<'_>,
    names: &[Ident],
    table: &TableDescriptor,
) -> Result<Vec<usize>> {
    if names.is_empty() {
        let columns = table.columns.iter().enumerate();
        return Ok(columns.filter(|(_, c)| c.generated.is_none()).map(|(i, _)| i).collect());
    }
    let mut columns = Vec::with_capacity(names.len());
    for name in names {
        let ordinal = target_column(binder, table, name).map_err(|mut e| {
            e.position = None;
            e
        })?;
        if columns.contains(&ordinal) {
            let message = format!("column \"{}\" specified more than once", name.name);
            return Err(SqlError::new("42701", message));
        }
        if table.columns[ordinal].generated.is_some() {
            let message = format!("column \"{}\" is a generated column", name.name);
            return Err(SqlError::new("42P10", message)
                .with_detail("Generated columns cannot be used in COPY."));
        }
        columns.push(ordinal);
    }
    Ok(columns)
}

fn copy_from(binder: &mut Binder<'_>, copy: &CopyStmt, target: Target) -> Result<CopyFrom> {
    if target.policies.is_some() {
        return Err(SqlError::new("0A000", "COPY FROM not supported with row-level security")
            .with_hint("Use INSERT statements instead."));
    }
    let table = target.table;
    let columns = copy_columns(binder, &copy.columns, &table)?;
    let values = columns
        .iter()
        .enumerate()
        .map(|(i, o)| Expr::column(i, table.columns[*o].ty.clone()))
        .collect();
    let project = whole_row_of(binder, &table, &columns, values)?;
    let filter = match &copy.filter {
        Some(ast) => {
            binder.push_level(row_scope(&table, &table.name, 0), Clause::CopyWhere);
            let bound = bind_condition(binder, ast, "argument of WHERE");
            let level = binder.pop_level();
            if !level.subqueries.is_empty() {
                let message = "cannot use subquery in COPY FROM WHERE condition";
                return Err(SqlError::new("0A000", message));
            }
            let bound = bound?;
            // The filter runs before they are computed.
            let is_generated =
                |at: &usize| table.columns.get(*at).is_some_and(|own| own.generated.is_some());
            if bound.columns().iter().any(is_generated) {
                let message = "generated columns are not supported in COPY FROM WHERE conditions";
                return Err(SqlError::new("42P10", message));
            }
            Some(bound)
        }
        None => None,
    };
    Ok(CopyFrom {
        checks: bind_checks(binder, &table, None)?,
        generated: bind_generated(binder, &table, None)?,
        table,
        instead: target.instead.is_some(),
        columns,
        fields: Vec::new(),
        project,
        filter,
    })
}

fn copy_field(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    ordinal: usize,
    options: &CopyOptions,
) -> Result<CopyField> {
    let column = &table.columns[ordinal];
    let has_default = crate::query::write::identity_of(binder, table, column).is_some()
        || column.default.is_some()
        || domain_default(binder, &column.ty).is_some();
    let mut field = CopyField { default: None, domain_check: None };
    if has_default && options.default.is_some() {
        field.default = Some(default_expr(binder, table, ordinal)?);
    }
    if options.on_error == OnError::Ignore {
        let checked = as_domain(binder, Expr::column(0, column.ty.clone()), &column.ty)?;
        field.domain_check = Some(checked).filter(|own| !matches!(own, Expr::Column { .. }));
    }
    Ok(field)
}

/// `COPY t (a, b) TO` is `COPY (SELECT a, b FROM t) TO`.
fn copy_table_to(
    binder: &mut Binder<'_>,
    copy: &CopyStmt,
    name: &syntax::ast::ObjectName,
) -> Result<Planned> {
    let source = match binder.relation(name)? {
        Relation::Table(table) if table.is_partitioned() => {
            let message = format!("cannot copy from partitioned table \"{}\"", table.name);
            return Err(
                SqlError::new("42809", message).with_hint("Try the COPY (SELECT ...) TO variant.")
            );
        }
        Relation::Table(table) => {
            let table = table.clone();
            let columns = copy_columns(binder, &copy.columns, &table)?;
            binder.need_each(Privileges::SELECT, table.oid, &columns);
            binder.found.note_use(table.oid, None);
            columns.iter().for_each(|ordinal| binder.found.note_use(table.oid, Some(*ordinal)));
            let source = stored_table(binder, &table, name, None, false)?;
            let exprs: Vec<Expr> =
                columns.iter().map(|o| Expr::column(*o, table.columns[*o].ty.clone())).collect();
            let names: Vec<String> =
                columns.iter().map(|o| table.columns[*o].name.clone()).collect();
            project(readable(binder, source.rel, &table, false)?, exprs, &names)
        }
        _ => {
            let item = syntax::ast::FromItem::Table {
                name: name.clone(),
                alias: None,
                sample: None,
                only: false,
            };
            from_item(binder, &item)?.rel
        }
    };
    plan_query(binder, source)
}

fn copy_options(
    binder: &Binder<'_>,
    given: &[(Ident, OptionValue)],
    columns: &[String],
    from: bool,
) -> Result<CopyOptions> {
    let format = match given.iter().rev().find(|(name, _)| name.name == "format") {
        None => CopyFormat::Text,
        Some((name, value)) => match value.text() {
            Some("text") => CopyFormat::Text,
            Some("csv") => CopyFormat::Csv,
            Some("binary") => CopyFormat::Binary,
            other => {
                let message = format!("COPY format \"{}\" not recognized", other.unwrap_or(""));
                return Err(binder.error("22023", message, name.pos));
            }
        },
    };
    let mut options = CopyOptions::of(format);
    let mut escape = None;
    for (at, (name, value)) in given.iter().enumerate() {
        if given[..at].iter().any(|(earlier, _)| earlier.name == name.name) {
            return Err(binder.error("42601", "conflicting or redundant options", name.pos));
        }
        match name.name.as_str() {
            "default" | "on_error" | "reject_limit" | "log_verbosity" => {
                loading_option(binder, &mut options, name, value, from)?;
            }
            "format" => {}
            "delimiter" => options.delimiter = copy_char("delimiter", value)?,
            "null" => options.null = value.text().unwrap_or("").to_string(),
            "header" => options.header = header_option(value, from)?,
            "quote" => options.quote = copy_char("quote", value)?,
            "escape" => escape = Some(copy_char("escape", value)?),
            "freeze" => options.freeze = option_is_on(value),
            "encoding" => {
                let Some(encoding) = value.text().and_then(datum::Encoding::named) else {
                    let message = "argument to option \"encoding\" must be a valid encoding name";
                    return Err(binder.error("22023", message, name.pos));
                };
                options.encoding = Some(encoding.supported()?);
            }
            "force_quote" => {
                options.force_quote = Some(match value {
                    OptionValue::Star => Vec::new(),
                    other => copy_names(other, columns, name)?,
                });
            }
            "force_not_null" => options.force_not_null = copy_names(value, columns, name)?,
            "force_null" => options.force_null = copy_names(value, columns, name)?,
            other => {
                let message = format!("option \"{other}\" not recognized");
                return Err(binder.error("42601", message, name.pos));
            }
        }
    }
    options.escape = escape.unwrap_or(options.quote);
    check_copy_options(&options, given, from, binder.context.types.version)?;
    check_loading_options(&options, from)?;
    Ok(options)
}

fn header_option(value: &OptionValue, from: bool) -> Result<CopyHeader> {
    match value.text().map(str::to_ascii_lowercase).as_deref() {
        Some("match") if from => Ok(CopyHeader::Match),
        Some("match") => Err(SqlError::new("0A000", "cannot use \"match\" with HEADER in COPY TO")),
        None | Some("true" | "on" | "1" | "t" | "yes" | "y") => Ok(CopyHeader::Present),
        Some("false" | "off" | "0" | "no") => Ok(CopyHeader::None),
        Some(_) => Err(SqlError::syntax("header requires a Boolean value or \"match\"")),
    }
}

/// DEFAULT, ON_ERROR, REJECT_LIMIT or LOG_VERBOSITY.
fn loading_option(
    binder: &Binder<'_>,
    options: &mut CopyOptions,
    name: &Ident,
    value: &OptionValue,
    from: bool,
) -> Result<()> {
    let is_default = matches!(value, OptionValue::Default);
    let Some(text) = value.text().or(is_default.then_some("default")) else {
        return Err(SqlError::new("42601", format!("{} requires a parameter", name.name)));
    };
    match (name.name.as_str(), text.to_ascii_lowercase().as_str()) {
        ("default", _) => options.default = Some(text.to_owned()),
        ("reject_limit", _) => options.reject_limit = Some(reject_limit(text)?),
        ("on_error", _) if !from => {
            let message = "COPY ON_ERROR cannot be used with COPY TO";
            return Err(binder.error("22023", message, name.pos));
        }
        ("on_error", "stop") => options.on_error = OnError::Stop,
        ("on_error", "ignore") => options.on_error = OnError::Ignore,
        ("log_verbosity", "silent") => options.log_verbosity = LogVerbosity::Silent,
        ("log_verbosity", "default") => options.log_verbosity = LogVerbosity::Default,
        ("log_verbosity", "verbose") => options.log_verbosity = LogVerbosity::Verbose,
        (option, _) => {
            let message = format!("COPY {} \"{text}\" not recognized", option.to_uppercase());
            return Err(binder.error("22023", message, name.pos));
        }
    }
    Ok(())
}

fn copy_char(what: &str, value: &OptionValue) -> Result<u8> {
    match value.text().map(str::as_bytes) {
        Some([byte]) => Ok(*byte),
        _ => {
            let message = format!("COPY {what} must be a single one-byte character");
            Err(SqlError::new("0A000", message))
        }
    }
}

fn copy_names(value: &OptionValue, columns: &[String], option: &Ident) -> Result<Vec<usize>> {
    let names: Vec<String> = match value {
        OptionValue::List(names) => names.clone(),
        OptionValue::Star => return Ok((0..columns.len()).collect()),
        other => other.text().map(str::to_string).into_iter().collect(),
    };
    names
        .iter()
        .map(|name| {
            columns.iter().position(|c| c == name).ok_or_else(|| {
                let word = option.name.to_uppercase();
                let message = format!("{word} column \"{name}\" not referenced by COPY");
                SqlError::new("42P10", message)
            })
        })
        .collect()
}

fn check_copy_options(
    options: &CopyOptions,
    given: &[(Ident, OptionValue)],
    from: bool,
    version: datum::PgVersion,
) -> Result<()> {
    let has = |name: &str| given.iter().any(|(n, _)| n.name == name);
    let fail = |state, message: &str| Err(SqlError::new(state, message));
    if options.format == CopyFormat::Binary {
        for name in ["delimiter", "null"] {
            if has(name) {
                return fail(
                    "42601",
                    &format!("cannot specify {} in BINARY mode", name.to_uppercase()),
                );
            }
        }
        if has("header") {
            return fail("0A000", "cannot specify HEADER in BINARY mode");
        }
    }
    if options.format != CopyFormat::Csv {
        for name in ["quote", "escape", "force_quote", "force_not_null", "force_null"] {
            if has(name) {
                let word = name.replace('_', " ");
                return fail("0A000", &format!("COPY {word} available only in CSV mode"));
            }
        }
    }
    if matches!(options.delimiter, b'\n' | b'\r') {
        return fail("22023", "COPY delimiter cannot be newline or carriage return");
    }
    if options.null.contains(['\n', '\r']) {
        return fail("22023", "COPY null representation cannot use newline or carriage return");
    }
    if options.format == CopyFormat::Text
        && b"\\.abcdefghijklmnopqrstuvwxyz0123456789".contains(&options.delimiter)
    {
        let c = char::from(options.delimiter);
        return fail("22023", &format!("COPY delimiter cannot be \"{c}\""));
    }
    if options.null.as_bytes().contains(&options.delimiter) {
        return fail("0A000", "COPY delimiter must not appear in the NULL specification");
    }
    if options.format == CopyFormat::Csv && options.quote == options.delimiter {
        return fail("0A000", "COPY delimiter and quote must be different");
    }
    if has("force_quote") && from {
        return fail("0A000", "COPY force quote only available using COPY TO");
    }
    if (has("force_not_null") || has("force_null")) && !from {
        let state = if version == datum::PgVersion::V18 { "22023" } else { "0A000" };
        return fail(state, "COPY force not null only available using COPY FROM");
    }
    Ok(())
}

fn reject_limit(text: &str) -> Result<u64> {
    let Ok(limit) = text.trim().parse::<i64>() else {
        let message = format!("invalid input syntax for type bigint: \"{text}\"");
        return Err(SqlError::new("22P02", message));
    };
    if limit <= 0 {
        let message = format!("REJECT_LIMIT ({limit}) must be greater than zero");
        return Err(SqlError::new("22023", message));
    }
    Ok(limit.unsigned_abs())
}

fn check_loading_options(options: &CopyOptions, from: bool) -> Result<()> {
    let fail = |state, message: &str| Err(SqlError::new(state, message));
    let is_binary = options.format == CopyFormat::Binary;
    if is_binary && options.on_error != OnError::Stop {
        return fail("42601", "only ON_ERROR STOP is allowed in BINARY mode");
    }
    if options.reject_limit.is_some() && options.on_error != OnError::Ignore {
        return fail("22023", "COPY REJECT_LIMIT requires ON_ERROR to be set to IGNORE");
    }
    let Some(marker) = &options.default else { return Ok(()) };
    if is_binary {
        return fail("42601", "cannot specify DEFAULT in BINARY mode");
    }
    if marker.contains(['\n', '\r']) {
        return fail("22023", "COPY default representation cannot use newline or carriage return");
    }
    if !from {
        return fail("0A000", "COPY DEFAULT cannot be used with COPY TO");
    }
    if marker.as_bytes().contains(&options.delimiter) {
        let message = "COPY delimiter character must not appear in the DEFAULT specification";
        return fail("0A000", message);
    }
    if options.format == CopyFormat::Csv && marker.as_bytes().contains(&options.quote) {
        return fail("0A000", "CSV quote character must not appear in the DEFAULT specification");
    }
    if *marker == options.null {
        return fail("0A000", "NULL specification and DEFAULT specification cannot be the same");
    }
    Ok(())
}
