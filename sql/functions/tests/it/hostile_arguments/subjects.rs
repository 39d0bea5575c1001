//! Everything that computes with a user's values, taken from the registry, the list of types and the table of casts.

use super::samples::Source;
use datum::{ColumnType, Datum, SqlType};
use expr::registry::{all_functions, all_operators};
use expr::{
    ArgPattern, BoundCast, BoundFunction, CoercionContext, EvalContext, Expr, FuncRef,
    FunctionKind, cast, sql_json,
};
use sql_error::SqlError;

type Call = Box<dyn Fn(&[Datum], &EvalContext<'_>) -> expr::Result<()> + Send + Sync>;

pub struct Subject {
    pub name: String,
    pub sources: Vec<Source>,
    pub call: Call,
}

pub fn functions() -> Vec<Subject> {
    all_functions().into_iter().flat_map(instances).chain(json_syntax()).collect()
}

pub fn operators() -> Vec<Subject> {
    all_operators().into_iter().flat_map(instances).collect()
}

/// The input and output functions of each type, and the casts between types.
pub fn conversions() -> Vec<Subject> {
    let arrays =
        ["int4", "text", "numeric", "float8", "jsonb"].map(|name| SqlType::array_of(named(name)));
    let types = Vec::from_iter(SqlType::SCALARS.into_iter().chain(arrays));
    let mut all = Vec::from_iter(types.iter().flat_map(input_and_output));
    for from in &types {
        for to in
            types.iter().filter(|to| **to == SqlType::Text || cast::declared(from, to).is_some())
        {
            let cast = BoundCast::find(
                &from.clone().into(),
                &to.clone().into(),
                CoercionContext::Explicit,
            );
            all.extend(cast.map(|cast| Subject {
                name: format!("cast from {from} to {to}"),
                sources: vec![Source::Value(from.clone())],
                call: Box::new(move |args, ctx| cast.apply(args[0].clone(), ctx).map(drop)),
            }));
        }
    }
    all
}

fn input_and_output(ty: &SqlType) -> [Subject; 3] {
    let [text, binary, output] = [(); 3].map(|()| ColumnType::plain(ty.clone()));
    let subject = |what: &str, source, call: Call| Subject {
        name: format!("{what} of {ty}"),
        sources: vec![source],
        call,
    };
    [
        subject(
            "text input",
            Source::Literal,
            Box::new(move |args, ctx| {
                cast::parse_input(&text, args[0].as_str().unwrap(), ctx).map(drop)
            }),
        ),
        subject(
            "binary input",
            Source::Bytes(ty.clone()),
            Box::new(move |args, _| {
                datum::binary::decode(&binary, args[0].as_bytes().unwrap()).map(drop)
            }),
        ),
        subject(
            "output",
            Source::Value(ty.clone()),
            Box::new(move |args, ctx| {
                metering::bounded(0, || {
                    datum::binary::encode(&args[0], &output.ty, &mut Vec::new());
                    datum::text::format(&args[0], &output.ty, ctx.types, &mut String::new());
                    Ok::<_, SqlError>(())
                })
            }),
        ),
    ]
}

/// One subject for each choice of the polymorphic types. Window functions only pick rows, and have no kernel.
pub fn instances(def: FuncRef) -> Vec<Subject> {
    use ArgPattern::{Any, AnyCompatible, AnyElement, AnyMultirange, AnyRange, Exact};
    let all = |test: fn(&ArgPattern) -> bool| def.args.iter().all(test);
    let elements: &[&str] = if def.is_window() {
        &[]
    } else if all(|arg| matches!(arg, Exact(_)))
        || !all(|arg| !matches!(arg, AnyRange | AnyMultirange))
    {
        &["int4"]
    } else if all(|arg| matches!(arg, Exact(_) | Any | AnyElement | AnyCompatible)) {
        &["text", "jsonb", "_text", "record"]
    } else {
        &["int4", "text"]
    };
    elements.iter().map(|element| subject_of(bind(def, &named(element)))).collect()
}

fn bind(def: FuncRef, element: &SqlType) -> BoundFunction {
    use ArgPattern::*;
    let concrete = |pattern: &ArgPattern| {
        ColumnType::plain(match pattern {
            Exact(ty) => ty.clone(),
            AnyArray | AnyCompatibleArray => SqlType::array_of(element.clone()),
            AnyRange | AnyCompatibleRange => named("int4range"),
            AnyMultirange | AnyCompatibleMultirange => named("int4multirange"),
            Any | AnyElement | AnyNonArray | AnyEnum | AnyCompatible | AnyCompatibleNonArray => {
                element.clone()
            }
        })
    };
    let further = def.args.last().filter(|_| def.variadic);
    BoundFunction {
        def,
        arg_types: def.args.iter().chain(further).map(concrete).collect(),
        ctype: expr::Ctype::default(),
        order: None,
        ty: concrete(&def.returns),
        result_shape: None,
        variadic_array: false,
        gives_released_result: false,
        columns: vec![("a".into(), named("_text").into())],
        routine: None,
        steps: None,
        search_definitions: Vec::new(),
    }
}

fn subject_of(bound: BoundFunction) -> Subject {
    let types = Vec::from_iter(bound.arg_types.iter().map(|own| own.ty.clone()));
    Subject {
        name: format!(
            "{}({})",
            bound.def.name,
            Vec::from_iter(types.iter().map(SqlType::name)).join(", ")
        ),
        sources: match types[..] {
            [SqlType::Text] => vec![Source::Literal],
            _ => types.into_iter().map(Source::Value).collect(),
        },
        call: Box::new(move |args, ctx| match bound.def.kind {
            FunctionKind::Scalar(_) | FunctionKind::Window(_) => bound.call(args, ctx).map(drop),
            FunctionKind::Set { .. } => bound.call_set(args, ctx).map(drop),
            FunctionKind::Aggregate(_) => {
                let mut state = bound.accumulator()?;
                state.add_row(args, ctx)?;
                state.add_row(args, ctx)?;
                state.result(ctx).map(drop)
            }
        }),
    }
}

/// The SQL/JSON constructs, whose kernels have no name to call them by.
fn json_syntax() -> Vec<Subject> {
    let column = |at, ty| Expr::column(at, ColumnType::plain(named(ty)));
    let text = || column(0, "text");
    let scalars = [
        ("IS JSON", sql_json::is_json(text(), sql_json::ItemType::Any, true)),
        ("JSON_OBJECT", sql_json::object(vec![text(), text()], true, true, SqlType::Jsonb)),
        ("JSON_ARRAY", sql_json::array(vec![text(), text()], true, SqlType::Json)),
    ];
    let mut all = Vec::from(scalars.map(|(name, expr)| Subject {
        name: name.to_owned(),
        sources: vec![Source::Literal],
        call: Box::new(move |args, ctx| expr.eval(args, ctx).map(drop)),
    }));
    let paths = vec![(column(1, "jsonpath"), 1), (column(1, "jsonpath"), 0)];
    let table = sql_json::table_function(column(0, "jsonb"), paths, Vec::new(), false);
    all.push(Subject {
        name: "JSON_TABLE".to_owned(),
        sources: vec![Source::Value(SqlType::Jsonb), Source::Value(SqlType::Jsonpath)],
        call: Box::new(move |row, ctx| {
            let args: expr::Result<Vec<_>> =
                table.args.iter().map(|arg| arg.eval(row, ctx)).collect();
            table.bound.call_set(&args?, ctx).map(drop)
        }),
    });
    all
}

fn named(name: &str) -> SqlType {
    SqlType::from_name(name).unwrap_or_else(|| panic!("no type is called {name}"))
}
