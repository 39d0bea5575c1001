//! The clauses of SQL/JSON syntax. Their expressions are the arguments of the [`Call`](super::Call) that has them.

use super::{Ident, Pos, TypeName};
use datum::json_options::{Behavior, ItemType, PathFunction, Wrapper};

#[derive(Clone, Debug)]
pub struct JsonCall {
    pub kind: JsonKind,
    /// The FORMAT clauses of the first arguments.
    pub formats: Vec<JsonFormat>,
    pub returning: Option<(TypeName, JsonFormat)>,
    /// ABSENT ON NULL.
    pub skips_nulls: bool,
    pub has_unique_keys: bool,
    /// The names in PASSING. Their values are the arguments after the document and the path.
    pub variables: Vec<Ident>,
    pub clauses: JsonClauses,
}

impl JsonCall {
    /// Without any clause.
    pub fn new(kind: JsonKind) -> Self {
        Self {
            skips_nulls: matches!(kind, JsonKind::Array | JsonKind::ArrayAgg { .. }),
            kind,
            formats: Vec::new(),
            returning: None,
            has_unique_keys: false,
            variables: Vec::new(),
            clauses: JsonClauses::default(),
        }
    }

    pub fn format(&self, argument: usize) -> JsonFormat {
        self.formats.get(argument).copied().unwrap_or(JsonFormat::Unspecified)
    }
}

#[derive(Clone, Debug)]
pub enum JsonKind {
    IsJson(ItemType),
    /// `JSON(text)`
    Parse,
    Scalar,
    Serialize,
    Object,
    Array,
    /// `JSON_ARRAY(query)`. Its argument is `(SELECT JSON_ARRAYAGG(a) FROM (query) q (a))`.
    ArrayOfQuery,
    ObjectAgg,
    ArrayAgg {
        /// It is the aggregate inside an `ArrayOfQuery`.
        is_of_query: bool,
    },
    Path(PathFunction),
    /// `None` until the parser has read COLUMNS.
    Table(Option<JsonRows>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonFormat {
    Unspecified,
    /// FORMAT JSON
    Json,
    /// FORMAT JSON ENCODING UTF8
    Utf8,
}

/// What may follow a path and its result type.
#[derive(Clone, Copy, Debug, Default)]
pub struct JsonClauses {
    pub wrapper: Option<Wrapper>,
    pub omits_quotes: Option<bool>,
    pub on_empty: Option<JsonFallback>,
    pub on_error: Option<JsonFallback>,
}

#[derive(Clone, Copy, Debug)]
pub struct JsonFallback {
    pub behavior: Behavior,
    /// Which argument is the expression after DEFAULT.
    pub default: Option<usize>,
    pub pos: Pos,
}

/// A path of JSON_TABLE that makes rows, with the columns of those rows.
#[derive(Clone, Debug)]
pub struct JsonRows {
    pub path: (String, Pos),
    pub name: Option<Ident>,
    pub columns: Vec<JsonColumn>,
    pub nested: Vec<JsonRows>,
}

#[derive(Clone, Debug)]
pub struct JsonColumn {
    pub name: Ident,
    /// `None`: FOR ORDINALITY.
    pub value: Option<JsonColumnValue>,
}

#[derive(Clone, Debug)]
pub struct JsonColumnValue {
    pub ty: TypeName,
    pub format: JsonFormat,
    pub is_exists: bool,
    pub path: (String, Pos),
    pub clauses: JsonClauses,
}

impl JsonColumnValue {
    /// The function that computes the column. `ty` is its type, bound.
    pub fn function(&self, ty: &datum::SqlType) -> PathFunction {
        let is_formatted = self.format != JsonFormat::Unspecified
            || self.clauses.wrapper.is_some()
            || self.clauses.omits_quotes.is_some()
            || matches!(ty, datum::SqlType::Json | datum::SqlType::Jsonb)
            || ty.is_array()
            || ty.is_record();
        match (self.is_exists, is_formatted) {
            (true, _) => PathFunction::Exists,
            (false, true) => PathFunction::Query,
            (false, false) => PathFunction::Value,
        }
    }
}
