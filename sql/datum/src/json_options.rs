//! The options of SQL/JSON syntax, which the parser hands to expressions.

/// What IS JSON asks of the outermost value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemType {
    Any,
    Scalar,
    Array,
    Object,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathFunction {
    Exists,
    Value,
    Query,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wrapper {
    Without,
    /// Only around several items.
    Conditional,
    Unconditional,
}

/// What ON EMPTY or ON ERROR asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behavior {
    Error,
    Null,
    True,
    False,
    Unknown,
    EmptyArray,
    EmptyObject,
    Default,
}
