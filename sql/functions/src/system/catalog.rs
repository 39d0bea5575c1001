//! What `psql`, ORMs and dump tools ask about the catalog: definitions, descriptions, names, sizes.

use crate::args::{int4, oid, text};
use datum::blanks::TrimBlanks;
use datum::{ColumnType, Datum, Numeric, SqlType};
use expr::registry::Registry;
use expr::session_facts::{DefinitionOf, ObjectKind, ObjectName, RelationSize};
use expr::{EvalResult, Invocation, Volatility, cast};
use sql_error::SqlError;
use std::collections::VecDeque;

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    register_definitions(r);
    register_routines(r);
    register_partitions(r);
    register_descriptions(r);
    register_visibility(r);
    register_names(r);
    register_sizes(r);
    register_odds(r);
    r.volatility(Volatility::Immutable);
}

/// The last argument asks for few parentheses; a line width does so too.
fn is_pretty(args: &[Datum]) -> bool {
    matches!(args, [_, .., Datum::Bool(true)] | [_, Datum::Int4(_)])
}

fn register_definitions(r: &mut Registry) {
    for signature in ["pg_get_expr(text, oid) text", "pg_get_expr(text, oid, bool) text"] {
        r.strict(signature, |args, call| {
            Ok(call
                .ctx
                .facts
                .object_definitions()
                .expression(text(args, 0)?, oid(args, 1)?, is_pretty(args), call.ctx.types)
                .into())
        });
    }
    for signature in ["pg_get_indexdef(oid) text", "pg_get_indexdef(oid, int4, bool) text"] {
        r.strict(signature, |args, call| {
            let column = args.get(1).and_then(Datum::as_i64).unwrap_or(0) as i32;
            Ok(call
                .ctx
                .facts
                .object_definitions()
                .index_definition(oid(args, 0)?, column, is_pretty(args), call.ctx.types)
                .into())
        });
    }
    for signature in ["pg_get_constraintdef(oid) text", "pg_get_constraintdef(oid, bool) text"] {
        r.strict(signature, |args, call| {
            Ok(call
                .ctx
                .facts
                .object_definitions()
                .constraint_definition(oid(args, 0)?, is_pretty(args), call.ctx.types)
                .into())
        });
    }
    for signature in [
        "pg_get_viewdef(oid) text",
        "pg_get_viewdef(oid, bool) text",
        "pg_get_viewdef(oid, int4) text",
    ] {
        r.strict(signature, |args, call| {
            Ok(call
                .ctx
                .facts
                .object_definitions()
                .view_definition(oid(args, 0)?, is_pretty(args), call.ctx.types)
                .into())
        });
    }
    for signature in ["pg_get_viewdef(text) text", "pg_get_viewdef(text, bool) text"] {
        r.strict(signature, |args, call| {
            let view = relation(text(args, 0)?, call)?;
            Ok(call
                .ctx
                .facts
                .object_definitions()
                .view_definition(view, is_pretty(args), call.ctx.types)
                .into())
        });
    }
    for signature in ["pg_get_triggerdef(oid) text", "pg_get_triggerdef(oid, bool) text"] {
        r.strict(signature, |args, call| {
            definition(DefinitionOf::Trigger { pretty: is_pretty(args) }, args, call)
        });
    }
    r.strict("pg_get_statisticsobjdef(oid) text", |args, call| {
        definition(DefinitionOf::Statistics, args, call)
    });
    r.strict("pg_get_statisticsobjdef_columns(oid) text", |args, call| {
        definition(DefinitionOf::StatisticsColumns, args, call)
    });
    for signature in ["pg_get_ruledef(oid) text", "pg_get_ruledef(oid, bool) text"] {
        r.strict(signature, |args, call| {
            Ok(call
                .ctx
                .facts
                .object_definitions()
                .rule_definition(oid(args, 0)?, call.ctx.types)
                .into())
        });
    }
}

fn definition(of: DefinitionOf, args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    Ok(call.ctx.facts.object_definitions().definition(of, oid(args, 0)?, call.ctx.types)?.into())
}

fn register_routines(r: &mut Registry) {
    r.strict("pg_get_functiondef(oid) text", |args, call| {
        routine(DefinitionOf::Routine, args, call)
    });
    r.strict("pg_get_function_arguments(oid) text", |args, call| {
        routine(DefinitionOf::Arguments { with_defaults: true }, args, call)
    });
    r.strict("pg_get_function_identity_arguments(oid) text", |args, call| {
        routine(DefinitionOf::Arguments { with_defaults: false }, args, call)
    });
    r.strict("pg_get_function_result(oid) text", |args, call| {
        routine(DefinitionOf::Result, args, call)
    });
    r.strict("pg_get_function_arg_default(oid, int4) text", |args, call| match int4(args, 1)? {
        number @ 1.. => routine(DefinitionOf::ArgumentDefault(number as usize - 1), args, call),
        _ => Ok(Datum::Null),
    });
    r.strict("pg_get_function_sqlbody(oid) text", |args, call| {
        routine(DefinitionOf::StandardBody, args, call)
    });
}

/// A part of a built-in function, or else of a routine of the catalog.
fn routine(part: DefinitionOf, args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let Some(def) = expr::routines::built_in(oid(args, 0)?) else {
        return definition(part, args, call);
    };
    Ok(match part {
        DefinitionOf::Routine => {
            return Err(SqlError::not_supported("pg_get_functiondef() of a built-in function"));
        }
        DefinitionOf::Arguments { .. } => {
            Vec::from_iter(def.args.iter().map(ToString::to_string)).join(", ").into()
        }
        DefinitionOf::Result => {
            format!("{}{}", if def.returns_set() { "SETOF " } else { "" }, def.returns).into()
        }
        DefinitionOf::ArgumentDefault(at) => {
            let from_end = def.args.len().checked_sub(at + 1);
            let default = from_end.and_then(|from_end| def.defaults.iter().rev().nth(from_end));
            default
                .map(|text| if *text == "null" { "NULL".to_owned() } else { format!("'{text}'") })
                .into()
        }
        _ => Datum::Null,
    })
}

fn register_partitions(r: &mut Registry) {
    r.strict("pg_get_partkeydef(oid) text", |args, call| {
        definition(DefinitionOf::PartitionKey, args, call)
    });
    r.strict("pg_get_partition_constraintdef(oid) text", |args, call| {
        definition(DefinitionOf::PartitionConstraint, args, call)
    });
    r.strict("pg_partition_root(regclass) regclass", |args, call| {
        Ok(call.ctx.facts.object_definitions().partition_ancestors(oid(args, 0)?).pop().into())
    });
    r.set_of("pg_partition_ancestors(regclass) regclass", "relid regclass", |args, call| {
        let ancestors = call.ctx.facts.object_definitions().partition_ancestors(oid(args, 0)?);
        Ok(ancestors.into_iter().map(|own| vec![Datum::Oid(own)]).collect())
    });
    let columns = "relid regclass, parentrelid regclass, isleaf bool, level int4";
    r.set_of("pg_partition_tree(regclass) record", columns, |args, call| {
        let mut ancestors =
            call.ctx.facts.object_definitions().partition_ancestors(oid(args, 0)?).into_iter();
        let mut queue = VecDeque::from_iter(ancestors.next().map(|top| (top, ancestors.next(), 0)));
        let mut rows = Vec::new();
        while let Some((relation, parent, level)) = queue.pop_front() {
            let partitions = call.ctx.facts.object_definitions().partitions(relation);
            rows.push(vec![
                Datum::Oid(relation),
                parent.into(),
                partitions.is_none().into(),
                Datum::Int4(level),
            ]);
            queue.extend(
                partitions.into_iter().flatten().map(|own| (own, Some(relation), level + 1)),
            );
        }
        Ok(rows)
    });
}

pub(super) fn relation(name: &str, call: &Invocation<'_>) -> expr::Result<u32> {
    call.ctx.facts.object_names().authorize_lookup(name)?;
    call.ctx
        .facts
        .object_names()
        .relation_oid(name)
        .ok_or_else(|| SqlError::new("42P01", format!("relation \"{name}\" does not exist")))
}

fn register_descriptions(r: &mut Registry) {
    for signature in ["obj_description(oid) text", "obj_description(oid, name) text"] {
        r.strict(signature, |args, call| {
            let catalog = args.get(1).and_then(Datum::as_str).unwrap_or("");
            if catalog == "pg_largeobject" {
                return Ok(call.ctx.facts.large_objects().comment(oid(args, 0)?)?.into());
            }
            Ok(call
                .ctx
                .facts
                .object_definitions()
                .object_description(oid(args, 0)?, catalog)
                .into())
        });
    }
    r.strict("shobj_description(oid, name) text", |args, call| {
        Ok(call
            .ctx
            .facts
            .object_definitions()
            .shared_object_description(oid(args, 0)?, text(args, 1)?)
            .into())
    });
    r.strict("col_description(oid, int4) text", |args, call| {
        Ok(call
            .ctx
            .facts
            .object_definitions()
            .column_description(oid(args, 0)?, int4(args, 1)?)
            .into())
    });
}

fn visible(args: &[Datum], kind: ObjectKind, call: &Invocation<'_>) -> EvalResult {
    Ok(call.ctx.facts.object_names().is_visible(kind, oid(args, 0)?).into())
}

fn register_visibility(r: &mut Registry) {
    // A kernel is a plain function: each kind has one of its own.
    macro_rules! visibility {
        ($($signature:literal: $kind:ident),+ $(,)?) => {
            $(r.strict($signature, |args, call| visible(args, ObjectKind::$kind, call));)+
        };
    }
    visibility! {
        "pg_table_is_visible(oid) bool": Table,
        "pg_type_is_visible(oid) bool": Type,
        "pg_function_is_visible(oid) bool": Function,
        "pg_operator_is_visible(oid) bool": Operator,
        "pg_opclass_is_visible(oid) bool": OperatorClass,
        "pg_opfamily_is_visible(oid) bool": OperatorClass,
        "pg_collation_is_visible(oid) bool": Collation,
        "pg_conversion_is_visible(oid) bool": Conversion,
        "pg_statistics_obj_is_visible(oid) bool": Statistics,
        "pg_ts_config_is_visible(oid) bool": TextSearch,
        "pg_ts_dict_is_visible(oid) bool": TextSearch,
        "pg_ts_parser_is_visible(oid) bool": TextSearch,
        "pg_ts_template_is_visible(oid) bool": TextSearch,
    }
}

fn register_names(r: &mut Registry) {
    r.lenient("format_type(oid, int4) text", |args, call| {
        if args[0].is_null() {
            return Ok(Datum::Null);
        }
        let wanted = oid(args, 0)?;
        let typmod = args[1].as_i64().unwrap_or(-1) as i32;
        if let Some(mut name) = call.ctx.facts.object_names().type_name(wanted) {
            if typmod >= 0 && SqlType::from_oid(wanted).is_some_and(|ty| ty.is_of_extension()) {
                name.insert_str(name.trim_end_matches("[]").len(), &format!("({typmod})"));
            }
            return Ok(name.into());
        }
        Ok(match SqlType::from_oid(wanted) {
            // char without a length is bpchar, not char(1).
            Some(SqlType::Bpchar) if typmod < 0 && !args[1].is_null() => Datum::text("bpchar"),
            Some(SqlType::Bit) if args[1].is_null() => Datum::text("bit"),
            Some(ty) => ColumnType::new(ty, typmod).to_string().into(),
            None if wanted == 0 => Datum::text("-"),
            None => expr::routines::type_name(wanted).as_deref().unwrap_or("???").into(),
        })
    });
    r.strict("pg_get_userbyid(oid) name", |args, call| {
        let role = oid(args, 0)?;
        let name = call.ctx.facts.object_names().role_name(role);
        Ok(name.unwrap_or_else(|| format!("unknown (OID={role})")).into())
    });
    for signature in [
        "to_regclass(text) regclass",
        "to_regtype(text) regtype",
        "to_regproc(text) regproc",
        "to_regprocedure(text) regprocedure",
        "to_regnamespace(text) regnamespace",
        "to_regrole(text) regrole",
    ] {
        r.strict(signature, find_object);
    }
    // `'x'::regclass` is resolved with a literal; this is for values.
    r.strict("regclass(text) regclass", |args, call| {
        cast::parse_input(&ColumnType::plain(SqlType::Regclass), text(args, 0)?, call.ctx)
    });
}

/// `to_regclass` and its kin.
fn find_object(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let to = ColumnType::plain(call.result_type().clone());
    let found = cast::parse_input(&to, text(args, 0)?, call.ctx);
    found.or_else(|error| if error.sqlstate == "42501" { Err(error) } else { Ok(Datum::Null) })
}

fn size(args: &[Datum], which: RelationSize, call: &Invocation<'_>) -> EvalResult {
    Ok(call.ctx.facts.object_sizes().relation_size(oid(args, 0)?, which)?.into())
}

fn register_sizes(r: &mut Registry) {
    r.strict("pg_relation_size(regclass) int8", |args, call| size(args, RelationSize::Main, call));
    r.strict("pg_relation_size(regclass, text) int8", |args, call| match text(args, 1)? {
        "main" => size(args, RelationSize::Main, call),
        "fsm" | "vm" | "init" => Ok(Datum::Int8(0)),
        _ => Err(SqlError::invalid_parameter("invalid fork name")
            .with_hint("Valid fork names are \"main\", \"fsm\", \"vm\", and \"init\".")),
    });
    r.strict("pg_table_size(regclass) int8", |args, call| size(args, RelationSize::Table, call));
    r.strict("pg_indexes_size(regclass) int8", |args, call| {
        size(args, RelationSize::Indexes, call)
    });
    r.strict("pg_total_relation_size(regclass) int8", |args, call| {
        size(args, RelationSize::Total, call)
    });
    r.strict("pg_database_size(name) int8", |args, call| {
        Ok(call.ctx.facts.object_sizes().database_size(&ObjectName::Name(text(args, 0)?))?.into())
    });
    r.strict("pg_database_size(oid) int8", |args, call| {
        Ok(call.ctx.facts.object_sizes().database_size(&ObjectName::Oid(oid(args, 0)?))?.into())
    });
    r.strict("pg_tablespace_size(name) int8", |args, call| {
        Ok(call.ctx.facts.object_sizes().tablespace_size(&ObjectName::Name(text(args, 0)?))?.into())
    });
    r.strict("pg_tablespace_size(oid) int8", |args, call| {
        Ok(call.ctx.facts.object_sizes().tablespace_size(&ObjectName::Oid(oid(args, 0)?))?.into())
    });
    r.strict("pg_tablespace_location(oid) text", |_, _| Ok(Datum::text("")));
    r.strict("pg_relation_filenode(regclass) oid", |args, call| {
        Ok(call.ctx.facts.object_definitions().relation_filenode(oid(args, 0)?).into())
    });
    r.volatility(Volatility::Immutable).reads_session = false;
    r.strict("pg_size_pretty(int8) text", |args, _| {
        Ok(size_pretty(crate::args::int8(args, 0)?).into())
    });
    r.strict("pg_size_pretty(numeric) text", |args, _| {
        match crate::args::numeric(args, 0)?.to_i64() {
            Ok(bytes) => Ok(size_pretty(bytes).into()),
            Err(error) => Err(error),
        }
    });
    r.strict("pg_size_bytes(text) int8", |args, _| size_bytes(text(args, 0)?));
    r.volatility(Volatility::Stable).reads_session = true;
    r.strict("pg_column_size(any) int4", |args, _| Ok(Datum::Int4(column_size(&args[0]))));
}

/// About what the value takes stored.
fn column_size(value: &Datum) -> i32 {
    match value {
        Datum::Text(s) | Datum::Json(s) => s.len() as i32 + if s.len() < 127 { 1 } else { 4 },
        Datum::Bytea(b) => b.len() as i32 + if b.len() < 127 { 1 } else { 4 },
        value => match value.natural_type().typlen() {
            length if length > 0 => i32::from(length),
            _ => value.size_bytes() as i32,
        },
    }
}

/// Units change at 10240, halves round away from zero.
fn size_pretty(bytes: i64) -> String {
    const UNITS: [&str; 6] = ["bytes", "kB", "MB", "GB", "TB", "PB"];
    let sign = if bytes < 0 { "-" } else { "" };
    // One bit more than shown is kept for rounding.
    let mut doubled = u128::from(bytes.unsigned_abs()) * 2;
    let mut unit = 0;
    while doubled >= 10_240 * 2 - u128::from(unit > 0) && unit + 1 < UNITS.len() {
        doubled /= 1024;
        unit += 1;
    }
    let shown = if unit == 0 { doubled / 2 } else { doubled.div_ceil(2) };
    format!("{sign}{shown} {}", UNITS[unit])
}

fn size_bytes(input: &str) -> EvalResult {
    let invalid = || SqlError::invalid_parameter(format!("invalid size: \"{input}\""));
    let trimmed = input.trim_blanks();
    let end = trimmed
        .find(|c: char| !(c.is_ascii_digit() || matches!(c, '.' | '-' | '+')))
        .unwrap_or(trimmed.len());
    let number: Numeric = trimmed[..end].parse().map_err(|_| invalid())?;
    let unit = trimmed[end..].trim_blanks();
    let power = match unit.to_ascii_lowercase().as_str() {
        "" | "b" | "bytes" => 0,
        "kb" => 1,
        "mb" => 2,
        "gb" => 3,
        "tb" => 4,
        "pb" => 5,
        _ => {
            return Err(invalid()
                .with_detail(format!("Invalid size unit: \"{unit}\"."))
                .with_hint(
                    "Valid units are \"bytes\", \"B\", \"kB\", \"MB\", \"GB\", \"TB\", and \"PB\".",
                ));
        }
    };
    let bytes = number.mul(&Numeric::from(1024i64.pow(power)))?;
    Ok(Datum::Int8(bytes.to_i64()?))
}

fn register_odds(r: &mut Registry) {
    // `name[n]`: a name is 64 bytes, counted from zero and padded with zeros.
    r.strict("name_subscript(name, int4) char", |args, _| {
        let name = crate::args::text(args, 0)?.as_bytes();
        let at = usize::try_from(crate::args::int4(args, 1)?).ok().filter(|at| *at < 64);
        Ok(at.map_or(Datum::Null, |at| Datum::Char(name.get(at).copied().unwrap_or(0))))
    });
    r.set_of(
        "pg_options_to_table(text[]) record",
        "option_name text, option_value text",
        |args, _| {
            Ok(crate::args::array(args, 0)?
                .items
                .iter()
                .filter_map(Datum::as_str)
                .map(|option| match option.split_once('=') {
                    Some((name, value)) => vec![Datum::text(name), Datum::text(value)],
                    None => vec![Datum::text(option), Datum::Null],
                })
                .collect())
        },
    );
    r.strict("pg_relation_is_publishable(regclass) bool", |args, call| {
        super::replication::value(expr::ReplicationCall::IsPublishable(oid(args, 0)?), call)
    });
    r.strict("pg_relation_is_updatable(regclass, bool) int4", |args, call| {
        Ok(call
            .ctx
            .facts
            .object_definitions()
            .write_commands(oid(args, 0)?, None, args[1] == Datum::Bool(true))
            .into())
    });
    r.strict("pg_column_is_updatable(regclass, int2, bool) bool", |args, call| {
        let column = args[1].as_i64().map(|number| number as i16);
        const UPDATE_AND_DELETE: i32 = 4 | 16;
        let commands = call.ctx.facts.object_definitions().write_commands(
            oid(args, 0)?,
            column,
            args[2] == Datum::Bool(true),
        );
        Ok((commands & UPDATE_AND_DELETE == UPDATE_AND_DELETE).into())
    });
    r.strict("pg_index_column_has_property(regclass, int4, text) bool", |args, call| {
        let order =
            call.ctx.facts.object_definitions().index_column_order(oid(args, 0)?, int4(args, 1)?);
        let Some((descending, nulls_first)) = order else { return Ok(Datum::Null) };
        Ok(match text(args, 2)?.to_ascii_lowercase().as_str() {
            "asc" => Datum::Bool(!descending),
            "desc" => Datum::Bool(descending),
            "nulls_first" => Datum::Bool(nulls_first),
            "nulls_last" => Datum::Bool(!nulls_first),
            "orderable" | "returnable" | "search_array" | "search_nulls" => Datum::Bool(true),
            "distance_orderable" => Datum::Bool(false),
            _ => Datum::Null,
        })
    });
    r.strict("pg_indexam_has_property(oid, text) bool", |args, _| {
        let [btree, hash, gist, gin, brin, spgist] = [403, 405, 783, 2742, 3580, 4000];
        let methods: &[u32] = match text(args, 1)? {
            "can_order" | "can_unique" => &[btree],
            "can_multi_col" => &[btree, gist, gin, brin],
            "can_exclude" => &[btree, hash, gist, spgist],
            "can_include" => &[btree, gist, spgist],
            _ => return Ok(Datum::Null),
        };
        let method = oid(args, 0)?;
        Ok([btree, hash, gist, gin, brin, spgist]
            .contains(&method)
            .then(|| methods.contains(&method))
            .into())
    });
    let columns = "type text, schema text, name text, identity text";
    r.set_of("pg_identify_object(oid, oid, int4) record", columns, |args, call| {
        let definitions = call.ctx.facts.object_definitions();
        let row = definitions.identify_object(oid(args, 0)?, oid(args, 1)?, int4(args, 2)?)?;
        Ok(vec![row.into_iter().map(Datum::from).collect()])
    });
    r.strict("pg_describe_object(oid, oid, int4) text", |args, call| {
        const PG_PROC: u32 = 1255;
        let (class, object) = (oid(args, 0)?, oid(args, 1)?);
        match expr::routines::name(&SqlType::Regprocedure, object).filter(|_| class == PG_PROC) {
            Some(built_in) => Ok(format!("function {built_in}").into()),
            None => Ok(call
                .ctx
                .facts
                .object_definitions()
                .describe_object(class, object, int4(args, 2)?)?
                .into()),
        }
    });
}

/// The information schema's functions of a type's OID and modifier.
pub(crate) fn register_measures(r: &mut Registry) {
    fn measure(args: &[Datum], of: fn(&ColumnType) -> Option<i32>) -> EvalResult {
        let modifier = int4(args, 1)?;
        Ok(SqlType::from_oid(oid(args, 0)?)
            .and_then(|ty| of(&ColumnType::new(ty, modifier)))
            .into())
    }
    /// A field of a row of pg_attribute, or of its row of pg_type if that is a domain's.
    fn below_domain(args: &[Datum], of_column: &str, of_domain: &str) -> EvalResult {
        let field = |at: usize, name: &str| {
            let Datum::Record(row) = &args[at] else { return None };
            row.fields.get(row.names.as_ref()?.iter().position(|own| **own == *name)?).cloned()
        };
        let is_domain = field(1, "typtype") == Some(Datum::Char(b'd'));
        Ok(if is_domain { field(1, of_domain) } else { field(0, of_column) }.unwrap_or_default())
    }
    r.strict("_pg_truetypid(record, record) oid", |args, _| {
        Ok(Datum::Oid(oid(&[below_domain(args, "atttypid", "typbasetype")?], 0)?))
    });
    r.strict("_pg_truetypmod(record, record) int4", |args, _| {
        Ok(Datum::Int4(int4(&[below_domain(args, "atttypmod", "typtypmod")?], 0)?))
    });
    r.strict("_pg_char_max_length(oid, int4) int4", |args, _| {
        measure(args, ColumnType::maximum_length)
    });
    r.strict("_pg_char_octet_length(oid, int4) int4", |args, _| {
        measure(args, ColumnType::octet_length)
    });
    r.strict("_pg_numeric_precision(oid, int4) int4", |args, _| {
        measure(args, ColumnType::numeric_precision)
    });
    r.strict("_pg_numeric_precision_radix(oid, int4) int4", |args, _| {
        measure(args, ColumnType::numeric_radix)
    });
    r.strict("_pg_numeric_scale(oid, int4) int4", |args, _| {
        measure(args, ColumnType::numeric_scale)
    });
    r.strict("_pg_datetime_precision(oid, int4) int4", |args, _| {
        measure(args, ColumnType::datetime_precision)
    });
}

pub(crate) fn register_oidvectortypes(r: &mut Registry) {
    let types = r.strict("oidvectortypes(oidvector) text", |args, call| {
        let name = |oid: &Datum| expr::cast::output_text(oid, &SqlType::Regtype, call.ctx);
        Ok(crate::args::array(args, 0)?
            .items
            .iter()
            .map(name)
            .collect::<expr::Result<Vec<_>>>()?
            .join(", ")
            .into())
    });
    (types.volatility, types.reads_session) = (Volatility::Stable, true);
}

pub(crate) fn register_regoper(r: &mut Registry) {
    for signature in ["to_regoper(text) regoper", "to_regoperator(text) regoperator"] {
        let def = r.strict(signature, find_object);
        (def.volatility, def.reads_session) = (Volatility::Stable, true);
    }
}
