//! SQL types, their oids and names. `ColumnType` adds the type modifier: `varchar(10)`, `numeric(12,2)`.

mod altered;
pub mod defined;
mod enum_label;
mod range;
mod record_shape;

pub use range::{DefinedRange, RangeType};
pub use record_shape::{RecordShape, field_name};

use crate::blanks::TrimBlanks;
use crate::keywords::quote_identifier;
use crate::{FigureType, VectorType};
use defined::{ARRAY_OID_OFFSET, DefinedType, Domain};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SqlType {
    Bool,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    Numeric,
    Text,
    Varchar,
    Bpchar,
    /// `"char"`, one byte.
    Char,
    Name,
    Bytea,
    Date,
    Time,
    Timetz,
    Timestamp,
    Timestamptz,
    Interval,
    Uuid,
    Json,
    Jsonb,
    Jsonpath,
    Inet,
    Cidr,
    Macaddr,
    Bit,
    Varbit,
    Money,
    Range(RangeType),
    Multirange(RangeType),
    Macaddr8,
    PgLsn,
    /// Its values are `Datum::Bytea`.
    Tid,
    Figure(FigureType),
    Xml,
    Ltree,
    Lquery,
    Ltxtquery,
    Cube,
    /// A `Cube` that is a point on the surface of the Earth. In PostgreSQL it is a domain.
    Earth,
    QueryInt,
    Vector(VectorType),
    /// Text that compares without regard to case. In PostgreSQL it comes from an extension.
    Citext,
    Hstore,
    Tsvector,
    Tsquery,
    Regconfig,
    Regdictionary,
    /// The name of a cursor. It has no operators, and is not [text-like](Self::is_text_like).
    Refcursor,
    /// What input functions take and output functions return. It is never stored.
    Cstring,
    /// An entry of an access list. See [`crate::aclitem`].
    Aclitem,
    Oid,
    Regclass,
    Regtype,
    Regproc,
    Regprocedure,
    Regoper,
    Regoperator,
    Regnamespace,
    Regrole,
    Xid,
    Int2Vector,
    OidVector,
    Void,
    /// The type of a bare literal before resolution.
    Unknown,
    Record,
    /// An enum or a composite type.
    Defined(Arc<DefinedType>),
    /// The element is never itself an array: dimensions belong to the value, as in PostgreSQL.
    Array(Box<SqlType>),
}

crate::thread_safe!(SqlType);

/// A type with its modifier as PostgreSQL encodes it (`atttypmod`), -1 for none.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ColumnType {
    pub ty: SqlType,
    pub typmod: i32,
    /// The domain that values, or the elements of arrays, are of. `ty` and `typmod` are then those of its base type.
    pub domain: Option<Arc<Domain>>,
}

/// `pg_type.typcategory`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Category {
    Array,
    Boolean,
    BitString,
    Network,
    Geometric,
    Range,
    Composite,
    DateTime,
    Enum,
    Numeric,
    Pseudo,
    String,
    Timespan,
    UserDefined,
    Unknown,
    Internal,
}

impl Category {
    pub fn letter(self) -> char {
        match self {
            Self::Array => 'A',
            Self::Boolean => 'B',
            Self::BitString => 'V',
            Self::Network => 'I',
            Self::Geometric => 'G',
            Self::Range => 'R',
            Self::Composite => 'C',
            Self::DateTime => 'D',
            Self::Enum => 'E',
            Self::Numeric => 'N',
            Self::Pseudo => 'P',
            Self::String => 'S',
            Self::Timespan => 'T',
            Self::UserDefined => 'U',
            Self::Unknown => 'X',
            Self::Internal => 'Z',
        }
    }
}

impl SqlType {
    /// Every built-in type that is not an array.
    pub const SCALARS: [SqlType; 85] = [
        SqlType::Bool,
        SqlType::Int2,
        SqlType::Int4,
        SqlType::Int8,
        SqlType::Float4,
        SqlType::Float8,
        SqlType::Numeric,
        SqlType::Text,
        SqlType::Varchar,
        SqlType::Bpchar,
        SqlType::Char,
        SqlType::Name,
        SqlType::Bytea,
        SqlType::Date,
        SqlType::Time,
        SqlType::Timetz,
        SqlType::Timestamp,
        SqlType::Timestamptz,
        SqlType::Interval,
        SqlType::Uuid,
        SqlType::Json,
        SqlType::Jsonb,
        SqlType::Oid,
        SqlType::Regclass,
        SqlType::Regtype,
        SqlType::Regproc,
        SqlType::Regnamespace,
        SqlType::Regrole,
        SqlType::Xid,
        SqlType::Int2Vector,
        SqlType::OidVector,
        SqlType::Void,
        SqlType::Unknown,
        SqlType::Record,
        SqlType::Inet,
        SqlType::Cidr,
        SqlType::Macaddr,
        SqlType::Bit,
        SqlType::Varbit,
        SqlType::Money,
        SqlType::Jsonpath,
        SqlType::Regprocedure,
        SqlType::Citext,
        SqlType::Refcursor,
        SqlType::Tsvector,
        SqlType::Tsquery,
        SqlType::Regconfig,
        SqlType::Regdictionary,
        SqlType::Hstore,
        SqlType::Range(RangeType::Int4),
        SqlType::Range(RangeType::Int8),
        SqlType::Range(RangeType::Numeric),
        SqlType::Range(RangeType::Timestamp),
        SqlType::Range(RangeType::Timestamptz),
        SqlType::Range(RangeType::Date),
        SqlType::Multirange(RangeType::Int4),
        SqlType::Multirange(RangeType::Int8),
        SqlType::Multirange(RangeType::Numeric),
        SqlType::Multirange(RangeType::Timestamp),
        SqlType::Multirange(RangeType::Timestamptz),
        SqlType::Multirange(RangeType::Date),
        SqlType::Figure(FigureType::Point),
        SqlType::Figure(FigureType::Line),
        SqlType::Figure(FigureType::Lseg),
        SqlType::Figure(FigureType::Box),
        SqlType::Figure(FigureType::Path),
        SqlType::Figure(FigureType::Polygon),
        SqlType::Figure(FigureType::Circle),
        SqlType::Macaddr8,
        SqlType::Tid,
        SqlType::Xml,
        SqlType::Ltree,
        SqlType::Lquery,
        SqlType::Ltxtquery,
        SqlType::Cube,
        SqlType::Earth,
        SqlType::QueryInt,
        SqlType::PgLsn,
        SqlType::Regoper,
        SqlType::Regoperator,
        SqlType::Vector(VectorType::Single),
        SqlType::Vector(VectorType::Half),
        SqlType::Vector(VectorType::Sparse),
        SqlType::Cstring,
        SqlType::Aclitem,
    ];

    pub fn array_of(element: SqlType) -> SqlType {
        match element {
            array @ SqlType::Array(_) => array,
            element => SqlType::Array(Box::new(element)),
        }
    }

    /// What subscripting yields. `int2vector` and `oidvector` subscript too.
    pub fn element_type(&self) -> Option<SqlType> {
        match self {
            SqlType::Array(element) => Some((**element).clone()),
            SqlType::Int2Vector => Some(SqlType::Int2),
            SqlType::OidVector => Some(SqlType::Oid),
            _ => None,
        }
    }

    pub fn is_array(&self) -> bool {
        matches!(self, SqlType::Array(_))
    }

    /// Carried by `Datum::Text`.
    pub fn is_text_like(&self) -> bool {
        matches!(
            self,
            SqlType::Text | SqlType::Varchar | SqlType::Bpchar | SqlType::Name | SqlType::Unknown
        )
    }

    /// Carried by `Datum::Oid`.
    pub fn is_oid_like(&self) -> bool {
        matches!(self, SqlType::Oid | SqlType::Xid) || self.is_reg()
    }

    /// `regconfig` or `regdictionary`. Most of their values are built in, and mean the same in every catalog.
    pub fn names_search_object(&self) -> bool {
        matches!(self, SqlType::Regconfig | SqlType::Regdictionary)
    }

    /// An alias of oid whose names come from the session's catalog.
    pub fn is_reg(&self) -> bool {
        matches!(
            self,
            SqlType::Regclass
                | SqlType::Regtype
                | SqlType::Regproc
                | SqlType::Regprocedure
                | SqlType::Regoper
                | SqlType::Regoperator
                | SqlType::Regnamespace
                | SqlType::Regrole
                | SqlType::Regconfig
                | SqlType::Regdictionary
        )
    }

    /// An alias of oid for operators. It prints zero as `0`, since `-` is an operator.
    pub fn names_operator(&self) -> bool {
        matches!(self, SqlType::Regoper | SqlType::Regoperator)
    }

    /// Whether values can be compared with `=`, and so be grouped.
    pub fn has_equality(&self) -> bool {
        match self {
            SqlType::Array(element) => element.has_equality(),
            SqlType::Json | SqlType::Jsonpath | SqlType::Refcursor | SqlType::Xml => false,
            SqlType::Lquery | SqlType::Ltxtquery | SqlType::QueryInt | SqlType::Cstring => false,
            // The operator `=` of some figures compares their sizes, and is not transitive.
            SqlType::Figure(_) => false,
            _ => true,
        }
    }

    /// Whether it, or its element type, is visible only after CREATE EXTENSION.
    pub fn is_of_extension(&self) -> bool {
        matches!(self.oid(), 8900..9000 | 16_300..16_384)
    }

    /// What separates the elements in the text of an array of it.
    pub fn delimiter(&self) -> char {
        if matches!(self, SqlType::Figure(FigureType::Box)) { ';' } else { ',' }
    }

    /// Whether it, or its element type, is a pseudo-type, which no column can have.
    pub fn is_pseudo(&self) -> bool {
        match self {
            SqlType::Array(element) => element.is_pseudo(),
            other => matches!(other.category(), Category::Pseudo | Category::Unknown),
        }
    }

    pub fn is_integer(&self) -> bool {
        matches!(self, SqlType::Int2 | SqlType::Int4 | SqlType::Int8)
    }

    pub fn oid(&self) -> u32 {
        match self {
            SqlType::Array(element) => element.array_oid(),
            other => other.oids().0,
        }
    }

    fn array_oid(&self) -> u32 {
        self.oids().1
    }

    /// (oid, oid of the array type), from `pg_type.dat`'s published numbers.
    fn oids(&self) -> (u32, u32) {
        match self {
            SqlType::Bool => (16, 1000),
            SqlType::Bytea => (17, 1001),
            SqlType::Char => (18, 1002),
            SqlType::Name => (19, 1003),
            SqlType::Int8 => (20, 1016),
            SqlType::Int2 => (21, 1005),
            SqlType::Int2Vector => (22, 1006),
            SqlType::Int4 => (23, 1007),
            SqlType::Regproc => (24, 1008),
            SqlType::Text => (25, 1009),
            SqlType::Oid => (26, 1028),
            SqlType::Xid => (28, 1011),
            SqlType::OidVector => (30, 1013),
            SqlType::Json => (114, 199),
            SqlType::Float4 => (700, 1021),
            SqlType::Float8 => (701, 1022),
            SqlType::Unknown => (705, 0),
            SqlType::Bpchar => (1042, 1014),
            SqlType::Varchar => (1043, 1015),
            SqlType::Date => (1082, 1182),
            SqlType::Time => (1083, 1183),
            SqlType::Timestamp => (1114, 1115),
            SqlType::Timestamptz => (1184, 1185),
            SqlType::Interval => (1186, 1187),
            SqlType::Timetz => (1266, 1270),
            SqlType::Numeric => (1700, 1231),
            SqlType::Regclass => (2205, 2210),
            SqlType::Regtype => (2206, 2211),
            SqlType::Record => (2249, 2287),
            SqlType::Void => (2278, 0),
            SqlType::Uuid => (2950, 2951),
            SqlType::Jsonb => (3802, 3807),
            SqlType::Regnamespace => (4089, 4090),
            SqlType::Regrole => (4096, 4097),
            SqlType::Inet => (869, 1041),
            SqlType::Cidr => (650, 651),
            SqlType::Macaddr => (829, 1040),
            SqlType::Bit => (1560, 1561),
            SqlType::Varbit => (1562, 1563),
            SqlType::Money => (790, 791),
            SqlType::Jsonpath => (4072, 4073),
            SqlType::Regprocedure => (2202, 2207),
            SqlType::Refcursor => (1790, 2201),
            SqlType::Cstring => (2275, 1263),
            SqlType::Aclitem => (1033, 1034),
            SqlType::Tsvector => (3614, 3643),
            SqlType::Tsquery => (3615, 3645),
            SqlType::Regconfig => (3734, 3735),
            SqlType::Regdictionary => (3769, 3770),
            SqlType::Macaddr8 => (774, 775),
            SqlType::PgLsn => (3220, 3221),
            SqlType::Regoper => (2203, 2208),
            SqlType::Regoperator => (2204, 2209),
            SqlType::Tid => (27, 1010),
            SqlType::Xml => (142, 143),
            SqlType::Figure(figure) => figure.oids(),
            // An extension has no fixed oids. PostgreSQL leaves these unused.
            SqlType::Citext => (8900, 8901),
            SqlType::Hstore => (8910, 8911),
            // asyncpg refuses unknown types below 10000. The two above keep their released numbers, which clients cache.
            SqlType::Ltree => (16_320, 16_321),
            SqlType::Lquery => (16_322, 16_323),
            SqlType::Ltxtquery => (16_324, 16_325),
            SqlType::Cube => (16_330, 16_331),
            SqlType::Earth => (16_332, 16_333),
            SqlType::QueryInt => (16_340, 16_341),
            SqlType::Vector(VectorType::Single) => (16_350, 16_351),
            SqlType::Vector(VectorType::Half) => (16_352, 16_353),
            SqlType::Vector(VectorType::Sparse) => (16_354, 16_355),
            SqlType::Range(range) => range.oids(),
            SqlType::Multirange(range) => range.multirange_oids(),
            SqlType::Defined(defined) => (defined.oid, defined.oid + ARRAY_OID_OFFSET),
            SqlType::Array(element) => (element.array_oid(), 0),
        }
    }

    pub fn from_oid(oid: u32) -> Option<SqlType> {
        if oid == 0 {
            return None;
        }
        // Data of format 8 may have the types from `ltree` to `query_int` under their first numbers.
        let oid = if (8920..=8941).contains(&oid) { oid + 7400 } else { oid };
        Self::SCALARS.iter().find_map(|ty| {
            let (scalar, array) = ty.oids();
            if scalar == oid {
                Some(ty.clone())
            } else if array == oid {
                Some(SqlType::Array(Box::new(ty.clone())))
            } else {
                None
            }
        })
    }

    /// `format_type(oid, null)`: `integer`, `character varying`, `integer[]`.
    pub fn name(&self) -> String {
        match self {
            SqlType::Array(element) => format!("{}[]", element.name()),
            other if other.is_defined() => quote_identifier(other.sql_name()).into_owned(),
            other => other.sql_name().to_owned(),
        }
    }

    /// The SQL spelling of a scalar type; of the element for an array.
    pub fn sql_name(&self) -> &str {
        match self {
            SqlType::Bool => "boolean",
            SqlType::Int2 => "smallint",
            SqlType::Int4 => "integer",
            SqlType::Int8 => "bigint",
            SqlType::Float4 => "real",
            SqlType::Float8 => "double precision",
            SqlType::Varchar => "character varying",
            SqlType::Bpchar => "character",
            SqlType::Varbit => "bit varying",
            SqlType::Char => "\"char\"",
            SqlType::Time => "time without time zone",
            SqlType::Timetz => "time with time zone",
            SqlType::Timestamp => "timestamp without time zone",
            SqlType::Timestamptz => "timestamp with time zone",
            SqlType::Array(element) => element.sql_name(),
            other => other.scalar_catalog_name(),
        }
    }

    /// `pg_type.typname`: `int4`, `varchar`, `_int4`.
    pub fn catalog_name(&self) -> String {
        match self {
            SqlType::Array(element) => format!("_{}", element.scalar_catalog_name()),
            other => other.scalar_catalog_name().to_owned(),
        }
    }

    fn scalar_catalog_name(&self) -> &str {
        match self {
            SqlType::Bool => "bool",
            SqlType::Int2 => "int2",
            SqlType::Int4 => "int4",
            SqlType::Int8 => "int8",
            SqlType::Float4 => "float4",
            SqlType::Float8 => "float8",
            SqlType::Numeric => "numeric",
            SqlType::Text => "text",
            SqlType::Varchar => "varchar",
            SqlType::Bpchar => "bpchar",
            SqlType::Char => "char",
            SqlType::Name => "name",
            SqlType::Bytea => "bytea",
            SqlType::Date => "date",
            SqlType::Time => "time",
            SqlType::Timetz => "timetz",
            SqlType::Timestamp => "timestamp",
            SqlType::Timestamptz => "timestamptz",
            SqlType::Interval => "interval",
            SqlType::Uuid => "uuid",
            SqlType::Json => "json",
            SqlType::Jsonb => "jsonb",
            SqlType::Oid => "oid",
            SqlType::Regclass => "regclass",
            SqlType::Regtype => "regtype",
            SqlType::Regproc => "regproc",
            SqlType::Regnamespace => "regnamespace",
            SqlType::Regrole => "regrole",
            SqlType::Xid => "xid",
            SqlType::Int2Vector => "int2vector",
            SqlType::OidVector => "oidvector",
            SqlType::Void => "void",
            SqlType::Unknown => "unknown",
            SqlType::Record => "record",
            SqlType::Inet => "inet",
            SqlType::Cidr => "cidr",
            SqlType::Macaddr => "macaddr",
            SqlType::Bit => "bit",
            SqlType::Varbit => "varbit",
            SqlType::Money => "money",
            SqlType::Jsonpath => "jsonpath",
            SqlType::Regprocedure => "regprocedure",
            SqlType::Citext => "citext",
            SqlType::Refcursor => "refcursor",
            SqlType::Cstring => "cstring",
            SqlType::Aclitem => "aclitem",
            SqlType::Tsvector => "tsvector",
            SqlType::Tsquery => "tsquery",
            SqlType::Regconfig => "regconfig",
            SqlType::Regdictionary => "regdictionary",
            SqlType::Hstore => "hstore",
            SqlType::Macaddr8 => "macaddr8",
            SqlType::PgLsn => "pg_lsn",
            SqlType::Regoper => "regoper",
            SqlType::Regoperator => "regoperator",
            SqlType::Tid => "tid",
            SqlType::Xml => "xml",
            SqlType::Ltree => "ltree",
            SqlType::Lquery => "lquery",
            SqlType::Ltxtquery => "ltxtquery",
            SqlType::Cube => "cube",
            SqlType::Earth => "earth",
            SqlType::QueryInt => "query_int",
            SqlType::Vector(vector) => vector.name(),
            SqlType::Figure(figure) => figure.name(),
            SqlType::Range(range) => range.name(),
            SqlType::Multirange(range) => range.multirange_name(),
            SqlType::Defined(defined) => &defined.name,
            SqlType::Array(element) => element.scalar_catalog_name(),
        }
    }

    /// Finds a type by either of its names (`int4`, `integer`, `_int4`, `int4[]`, `decimal`, …), lower case.
    pub fn from_name(name: &str) -> Option<SqlType> {
        if let Some(element) = name.strip_suffix("[]") {
            return Self::from_name(element.trim_end_blanks()).map(SqlType::array_of);
        }
        let alias = match name {
            "int" => Some(SqlType::Int4),
            "decimal" | "dec" => Some(SqlType::Numeric),
            "float" => Some(SqlType::Float8),
            "char varying" => Some(SqlType::Varchar),
            "timestamp" => Some(SqlType::Timestamp),
            "time" => Some(SqlType::Time),
            _ => None,
        };
        alias.or_else(|| {
            Self::SCALARS
                .iter()
                .find(|ty| ty.sql_name() == name || ty.scalar_catalog_name() == name)
                .cloned()
                .or_else(|| name.strip_prefix('_').and_then(Self::from_name).map(SqlType::array_of))
        })
    }

    /// `pg_type.typlen`: bytes, or -1 for variable length.
    pub fn typlen(&self) -> i16 {
        match self {
            SqlType::Bool | SqlType::Char => 1,
            SqlType::Int2 => 2,
            SqlType::Int4 | SqlType::Float4 | SqlType::Date | SqlType::Void => 4,
            SqlType::Int8
            | SqlType::Float8
            | SqlType::Time
            | SqlType::Timestamp
            | SqlType::Timestamptz => 8,
            SqlType::Macaddr | SqlType::Tid => 6,
            SqlType::Money | SqlType::Macaddr8 | SqlType::PgLsn => 8,
            SqlType::Figure(figure) => figure.typlen(),
            SqlType::Timetz => 12,
            SqlType::Interval | SqlType::Uuid | SqlType::Aclitem => 16,
            SqlType::Name => 64,
            SqlType::Unknown | SqlType::Cstring => -2,
            other if other.is_oid_like() || other.is_enum() => 4,
            _ => -1,
        }
    }

    pub fn category(&self) -> Category {
        match self {
            SqlType::Bool => Category::Boolean,
            SqlType::Int2
            | SqlType::Int4
            | SqlType::Int8
            | SqlType::Float4
            | SqlType::Float8
            | SqlType::Numeric
            | SqlType::Oid
            | SqlType::Regclass
            | SqlType::Regtype
            | SqlType::Regproc
            | SqlType::Regnamespace
            | SqlType::Regrole
            | SqlType::Regprocedure
            | SqlType::Regoper
            | SqlType::Regoperator
            | SqlType::Regconfig
            | SqlType::Regdictionary
            | SqlType::Money => Category::Numeric,
            SqlType::Inet | SqlType::Cidr => Category::Network,
            SqlType::Bit | SqlType::Varbit => Category::BitString,
            SqlType::Range(_) | SqlType::Multirange(_) => Category::Range,
            SqlType::Figure(_) => Category::Geometric,
            SqlType::Text
            | SqlType::Varchar
            | SqlType::Bpchar
            | SqlType::Name
            | SqlType::Citext => Category::String,
            SqlType::Char => Category::Internal,
            SqlType::Date
            | SqlType::Time
            | SqlType::Timetz
            | SqlType::Timestamp
            | SqlType::Timestamptz => Category::DateTime,
            SqlType::Interval => Category::Timespan,
            SqlType::Bytea
            | SqlType::Uuid
            | SqlType::Json
            | SqlType::Jsonb
            | SqlType::Jsonpath
            | SqlType::Macaddr
            | SqlType::Macaddr8
            | SqlType::PgLsn
            | SqlType::Tid
            | SqlType::Xml
            | SqlType::Ltree
            | SqlType::Lquery
            | SqlType::Ltxtquery
            | SqlType::Cube
            | SqlType::Earth
            | SqlType::QueryInt
            | SqlType::Vector(_)
            | SqlType::Hstore
            | SqlType::Tsvector
            | SqlType::Tsquery
            | SqlType::Refcursor
            | SqlType::Aclitem
            | SqlType::Xid => Category::UserDefined,
            SqlType::Int2Vector | SqlType::OidVector | SqlType::Array(_) => Category::Array,
            SqlType::Void | SqlType::Record | SqlType::Cstring => Category::Pseudo,
            SqlType::Unknown => Category::Unknown,
            SqlType::Defined(_) if self.is_enum() => Category::Enum,
            SqlType::Defined(_) => Category::Composite,
        }
    }

    /// `pg_type.typispreferred`: the type that its category falls back to when literals are ambiguous.
    pub fn is_preferred(&self) -> bool {
        matches!(
            self,
            SqlType::Bool
                | SqlType::Float8
                | SqlType::Oid
                | SqlType::Text
                | SqlType::Timestamptz
                | SqlType::Interval
                | SqlType::Inet
                | SqlType::Varbit
        )
    }
}

impl std::fmt::Display for SqlType {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name())
    }
}

impl From<SqlType> for ColumnType {
    fn from(ty: SqlType) -> Self {
        Self::new(ty, -1)
    }
}

impl ColumnType {
    pub const fn new(ty: SqlType, typmod: i32) -> Self {
        Self { ty, typmod, domain: None }
    }

    pub const fn plain(ty: SqlType) -> Self {
        Self::new(ty, -1)
    }

    pub fn varchar(length_max: i32) -> Self {
        Self::new(SqlType::Varchar, length_max + 4)
    }

    pub fn bpchar(length: i32) -> Self {
        Self::new(SqlType::Bpchar, length + 4)
    }

    /// `numeric(precision, scale)`; the scale may be negative (PostgreSQL 15).
    pub fn numeric(precision: i32, scale: i32) -> Self {
        Self::new(SqlType::Numeric, ((precision << 16) | (scale & 0x7ff)) + 4)
    }

    /// n of `varchar(n)` or `char(n)`, in characters.
    pub fn length(&self) -> Option<usize> {
        match self.base() {
            SqlType::Varchar | SqlType::Bpchar if self.typmod >= 4 => {
                Some(self.typmod as usize - 4)
            }
            _ => None,
        }
    }

    /// n of `bit(n)` or `bit varying(n)`.
    pub fn bit_length(&self) -> Option<usize> {
        let is_bits = matches!(self.base(), SqlType::Bit | SqlType::Varbit);
        usize::try_from(self.typmod).ok().filter(|_| is_bits)
    }

    /// (precision, scale) of `numeric(p,s)`.
    pub fn numeric_precision_scale(&self) -> Option<(i32, i32)> {
        if *self.base() != SqlType::Numeric || self.typmod < 4 {
            return None;
        }
        let packed = self.typmod - 4;
        // The scale is an 11 bit two's complement number.
        let scale = ((packed & 0x7ff) ^ 1024) - 1024;
        Some(((packed >> 16) & 0xffff, scale))
    }

    /// Digits of the second, of `timestamp(p)`, `time(p)` and `interval(p)`.
    pub fn seconds_precision(&self) -> Option<u32> {
        match self.base() {
            SqlType::Time | SqlType::Timetz | SqlType::Timestamp | SqlType::Timestamptz => {
                u32::try_from(self.typmod).ok()
            }
            SqlType::Interval if self.typmod >= 0 => {
                let precision = self.typmod & 0xffff;
                (precision != 0xffff).then_some(precision as u32)
            }
            _ => None,
        }
    }

    /// The type that the modifier speaks of: an array's is its element's.
    fn base(&self) -> &SqlType {
        match &self.ty {
            SqlType::Array(element) => element,
            other => other,
        }
    }

    /// `varchar(n)[]` to `varchar(n)`.
    pub fn element(&self) -> Option<ColumnType> {
        match self.own_domain() {
            Some(domain) => domain.base.element(),
            None => self.ty.element_type().map(|ty| ColumnType { ty, ..self.clone() }),
        }
    }

    /// `format_type(oid, typmod)`: `character varying(10)`, `numeric(12,2)`, `timestamp(3) without time zone`.
    pub fn name(&self) -> String {
        if let Some(domain) = &self.domain {
            let brackets = if self.own_domain().is_some() { "" } else { "[]" };
            return format!("{}{brackets}", quote_identifier(&domain.name));
        }
        if let SqlType::Array(element) = &self.ty {
            return format!("{}[]", ColumnType::new((**element).clone(), self.typmod).name());
        }
        if let Some((precision, scale)) = self.numeric_precision_scale() {
            return format!("numeric({precision},{scale})");
        }
        if let Some(n) = self.length().or(self.bit_length()) {
            return format!("{}({n})", self.ty.sql_name());
        }
        match &self.ty {
            // Without a length `character` would mean char(1), and `bit` bit(1).
            SqlType::Bit => "\"bit\"".to_owned(),
            SqlType::Bpchar => "bpchar".to_owned(),
            SqlType::Vector(vector) if self.typmod >= 0 => {
                format!("{}({})", vector.name(), self.typmod)
            }
            SqlType::Interval if self.typmod >= 0 => {
                crate::interval_fields::interval_name(self.typmod)
            }
            ty => match self.seconds_precision() {
                Some(p) => {
                    let name = ty.sql_name();
                    let (head, tail) = name.split_once(' ').unwrap_or((name, ""));
                    format!("{head}({p}) {tail}")
                }
                None => ty.name(),
            },
        }
    }
}

impl std::fmt::Display for ColumnType {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name())
    }
}
