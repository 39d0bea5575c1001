//! The bodies of the built-in functions that run statements or look up types.
//!
//! Each runs as a user's STABLE function does: with the rights of its caller, at the caller's snapshot, and without
//! writing.

mod connect_by;
mod crosstab;
mod input;
mod rewrite_rules;
mod word_counts;

use crate::nested::{Executed, Nested};
use catalog::Oid;
use catalog::routine::{Language, RoutineDescriptor, RoutineKind, RoutineType};
use datum::{ColumnType, Datum, SqlType};
use expr::BoundRoutine;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use syntax::Variables;
use syntax::schema::{Parallel, Volatility};

/// What the session enters a call with, in place of a definition from the catalog.
pub fn descriptor(bound: &BoundRoutine, database: Oid) -> RoutineDescriptor {
    RoutineDescriptor {
        oid: bound.oid,
        database,
        schema: 0,
        name: bound.name.to_string(),
        owner: 0,
        version: 0,
        kind: RoutineKind::Function,
        language: Language::Internal,
        parameters: Vec::new(),
        returns: RoutineType::Concrete(bound.result.clone()),
        returns_set: bound.form == expr::RoutineForm::Set,
        body: catalog::RoutineBody::default(),
        standard_body: None,
        volatility: Volatility::Stable,
        strict: true,
        security_definer: false,
        leakproof: false,
        parallel: Parallel::Unsafe,
        cost: 1.0,
        rows: 0.0,
        settings: Vec::new(),
    }
}

/// Returns one value for each row.
pub async fn call(
    bound: &BoundRoutine,
    args: &[Datum],
    host: &mut dyn Nested,
) -> SqlResult<Vec<Datum>> {
    let columns: Vec<ColumnType> = bound.columns.iter().map(|(_, ty)| ty.clone()).collect();
    let texts: Vec<&str> = args.iter().filter_map(Datum::as_str).collect();
    let rows = match (&*bound.name, texts.as_slice()) {
        ("pg_input_is_valid", [value, ty]) => {
            return Ok(vec![input::fault(value, ty, host).await?.is_none().into()]);
        }
        ("pg_input_error_info", [value, ty]) => {
            vec![input::error_info(input::fault(value, ty, host).await?)]
        }
        ("to_regtypemod", [ty]) => return Ok(vec![input::type_modifier(ty, host)?]),
        ("pg_basetype", _) => return Ok(vec![input::base_type(&args[0], host.catalog())]),
        ("ts_rewrite", [rules]) => {
            return Ok(vec![rewrite_rules::apply(&args[0], rules, host).await?]);
        }
        _ if columns.is_empty() => {
            let message =
                "function returning record called in context that cannot accept type record";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        ("ts_stat", [sql, weights @ ..]) => word_counts::rows(sql, &weights.concat(), host).await?,
        ("connectby", _) => connect_by::rows(args, &columns, host).await?,
        (_, [source]) => crosstab::by_position(source, &columns, host).await?,
        (_, [source, categories]) => {
            crosstab::by_category(source, categories, &columns, host).await?
        }
        _ => return Err(SqlError::internal("a built-in routine has no body")),
    };
    let names: Arc<[Arc<str>]> = bound.columns.iter().map(|(name, _)| name.clone()).collect();
    let types: Arc<[SqlType]> = columns.iter().map(|ty| ty.ty.clone()).collect();
    let record = |row: Row| Datum::named_record(Some(names.clone()), types.clone(), row);
    Ok(rows.into_iter().map(record).collect())
}

/// The result of the last statement in `sql`, and the types of its columns.
async fn query(sql: &str, host: &mut dyn Nested) -> SqlResult<(Executed, Vec<ColumnType>)> {
    let (statements, mut last) = (host.parse(sql)?, Executed::default());
    for statement in &statements {
        let plan = host.plan(statement, Variables::default()).await?;
        last = host.execute(&plan, &[], usize::MAX).await?;
    }
    let types =
        last.columns.as_deref().unwrap_or_default().iter().map(|own| own.ty.clone()).collect();
    Ok((last, types))
}

/// `None` for NULL.
fn text_of(value: &Datum, ty: &ColumnType, host: &dyn Nested) -> SqlResult<Option<String>> {
    let eval = host.eval();
    eval.charge(expr::work::STEP)?;
    (!value.is_null()).then(|| expr::cast::output_text(value, &ty.ty, &eval)).transpose()
}

/// The functions of `tablefunc` pass all values through text, as they do in PostgreSQL.
async fn row_from_texts(
    texts: &[Option<String>],
    columns: &[ColumnType],
    host: &mut dyn Nested,
) -> SqlResult<Row> {
    let mut row = Vec::with_capacity(columns.len());
    for (text, ty) in texts.iter().zip(columns) {
        let value = match text {
            Some(text) => expr::cast::parse_input(ty, text, &host.eval())?,
            None => Datum::Null,
        };
        row.push(input::check_domains(value, text.as_deref(), ty, host).await?);
    }
    Ok(row)
}

fn invalid_columns(detail: &str) -> SqlError {
    SqlError::new(sqlstate::DATATYPE_MISMATCH, "invalid return type").with_detail(detail)
}
