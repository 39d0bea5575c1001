//! `jsonpath`: an expression of the SQL/JSON path language as a syntax tree. The `expr` crate evaluates it.
//!
//! ```text
//!   $.a[*] ? (@ > 1)      Path(Root, [Key("a"), AnyElement, Filter(Compare(Greater, Current, Literal(1)))])
//! ```
//!
//! <https://www.postgresql.org/docs/15/functions-json.html#FUNCTIONS-SQLJSON-PATH>

mod lexer;
mod parser;
mod print;

use crate::Jsonb;

#[derive(Debug)]
pub struct JsonPath {
    /// In strict mode a missing key or element is an error, and arrays are not unwrapped.
    pub is_strict: bool,
    pub root: Node,
    /// The pattern and the flags of each `like_regex`, which the parser cannot check.
    pub patterns: Vec<(Box<str>, Box<str>)>,
    /// The text that was parsed, which is what rows store.
    source: Box<str>,
}

impl JsonPath {
    pub fn source(&self) -> &str {
        &self.source
    }
}

/// An expression, whose value is a sequence of items.
#[derive(Debug)]
pub enum Node {
    Literal(Jsonb),
    /// `$`, the document.
    Root,
    /// `@`, the item that the innermost filter is testing.
    Current,
    /// The last index of the array that is being subscripted.
    Last,
    Variable(Box<str>),
    /// Steps applied to a node that is not itself a `Path`.
    Path(Box<Node>, Vec<Step>),
    /// `Add` or `Subtract` as a sign.
    Unary(Arithmetic, Box<Node>),
    Binary(Arithmetic, Box<Node>, Box<Node>),
    Predicate(Box<Predicate>),
}

/// A condition, which is true, false or unknown.
#[derive(Debug)]
pub enum Predicate {
    And(Vec<Predicate>),
    Or(Vec<Predicate>),
    Not(Box<Predicate>),
    IsUnknown(Box<Predicate>),
    Exists(Node),
    Compare(Comparison, Node, Node),
    StartsWith(Node, Node),
    /// `flags` holds letters of `ismxq`, in that order.
    LikeRegex {
        text: Node,
        pattern: Box<str>,
        flags: Box<str>,
    },
}

#[derive(Debug)]
pub enum Step {
    Key(Box<str>),
    /// `.*`
    AnyKey,
    /// `[*]`
    AnyElement,
    /// `[a, b to c]`
    Subscripts(Vec<(Node, Option<Node>)>),
    /// `.**{first to last}`, where [`LEVEL_LAST`] stands for the word `last`.
    Descendants {
        first: u32,
        last: u32,
    },
    Filter(Predicate),
    Method(Method),
    /// `.datetime()`, with or without a template.
    Datetime(Option<Box<str>>),
    /// A method with its precision and scale, as far as they are given.
    Convert(Conversion, Vec<i32>),
}

pub const LEVEL_LAST: u32 = u32::MAX;

/// Declares an enum whose variants each have one spelling.
macro_rules! spelled {
    ($name:ident { $($variant:ident = $text:literal),* $(,)? }) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $name {
            $($variant),*
        }

        impl $name {
            pub fn text(self) -> &'static str {
                match self {
                    $(Self::$variant => $text),*
                }
            }

            fn from_text(text: &str) -> Option<Self> {
                [$(Self::$variant),*].into_iter().find(|own| own.text().eq_ignore_ascii_case(text))
            }
        }
    };
}

spelled!(Arithmetic { Add = "+", Subtract = "-", Multiply = "*", Divide = "/", Modulo = "%" });

spelled!(Comparison {
    Equal = "==",
    NotEqual = "!=",
    Less = "<",
    LessOrEqual = "<=",
    Greater = ">",
    GreaterOrEqual = ">=",
});

spelled!(Method {
    Type = "type",
    Size = "size",
    Abs = "abs",
    Floor = "floor",
    Ceiling = "ceiling",
    Double = "double",
    KeyValue = "keyvalue",
});

spelled!(Conversion {
    Bigint = "bigint",
    Boolean = "boolean",
    Date = "date",
    Decimal = "decimal",
    Integer = "integer",
    Number = "number",
    String = "string",
    Time = "time",
    TimeTz = "time_tz",
    Timestamp = "timestamp",
    TimestampTz = "timestamp_tz",
});

/// How tightly operators bind, loosest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    Or,
    And,
    Comparison,
    Sum,
    Product,
    Sign,
    Primary,
}

impl Arithmetic {
    fn precedence(self) -> Precedence {
        match self {
            Self::Add | Self::Subtract => Precedence::Sum,
            Self::Multiply | Self::Divide | Self::Modulo => Precedence::Product,
        }
    }
}
