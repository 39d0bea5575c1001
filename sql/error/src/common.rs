//! The errors that many places raise, in PostgreSQL's words.

use crate::error::SqlError;
use crate::sqlstate;
use std::fmt;

impl SqlError {
    pub fn syntax(message: impl Into<String>) -> Self {
        Self::new(sqlstate::SYNTAX_ERROR, message)
    }

    pub fn temporary_in_permanent_schema() -> Self {
        Self::new(
            sqlstate::INVALID_TABLE_DEFINITION,
            "cannot create temporary relation in non-temporary schema",
        )
    }

    /// 0A000, without "yet".
    pub fn not_supported(feature: impl fmt::Display) -> Self {
        Self::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{feature} is not supported"))
    }

    /// 0A000 in words of PostgreSQL's own.
    pub fn unsupported_text(message: impl Into<String>) -> Self {
        Self::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
    }

    /// 22023.
    pub fn invalid_parameter(message: impl Into<String>) -> Self {
        Self::new(sqlstate::INVALID_PARAMETER_VALUE, message)
    }

    /// 42804.
    pub fn datatype_mismatch(message: impl Into<String>) -> Self {
        Self::new(sqlstate::DATATYPE_MISMATCH, message)
    }

    /// `invalid input syntax for type integer: "abc"`.
    pub fn invalid_syntax(type_name: &str, input: &str) -> Self {
        Self::new(
            sqlstate::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type {type_name}: \"{input}\""),
        )
    }

    /// `value "99999999999" is out of range for type integer`.
    pub fn value_out_of_range(type_name: &str, input: &str) -> Self {
        Self::new(
            sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{input}\" is out of range for type {type_name}"),
        )
    }

    /// `integer out of range`, `timestamp out of range` and their like.
    pub fn out_of_range(what: &str) -> Self {
        let state = match what {
            "timestamp" | "date" | "interval" | "time" => sqlstate::DATETIME_FIELD_OVERFLOW,
            _ => sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
        };
        Self::new(state, format!("{what} out of range"))
    }

    pub fn division_by_zero() -> Self {
        Self::new(sqlstate::DIVISION_BY_ZERO, "division by zero")
    }

    pub fn corrupted(what: impl Into<String>) -> Self {
        Self::new(sqlstate::DATA_CORRUPTED, what)
    }

    pub fn no_relation(name: &str) -> Self {
        Self::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
    }

    pub fn no_table(name: &str) -> Self {
        Self::new(sqlstate::UNDEFINED_TABLE, format!("table \"{name}\" does not exist"))
    }

    pub fn no_schema(name: &str) -> Self {
        Self::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"))
    }

    pub fn no_database(name: &str) -> Self {
        Self::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
    }

    /// `verb`: what the statement was about to do to the row.
    pub fn already_modified(verb: &str) -> Self {
        let message = format!(
            "tuple to be {verb} was already modified by an operation triggered by the current command"
        );
        Self::new(sqlstate::TRIGGERED_DATA_CHANGE_VIOLATION, message)
            .with_hint("Change other rows of the table in an AFTER trigger.")
    }

    pub fn no_role(name: &str) -> Self {
        Self::new(sqlstate::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))
    }

    pub fn no_column(column: &str, relation: &str) -> Self {
        Self::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("column \"{column}\" of relation \"{relation}\" does not exist"),
        )
    }

    /// A column named in a constraint or an index: PostgreSQL words that differently.
    pub fn no_key_column(column: &str) -> Self {
        Self::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("column \"{column}\" named in key does not exist"),
        )
    }

    pub fn no_constraint(constraint: &str, relation: &str) -> Self {
        Self::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("constraint \"{constraint}\" of relation \"{relation}\" does not exist"),
        )
    }

    pub fn duplicate_relation(name: &str) -> Self {
        Self::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))
    }

    pub fn corrupt_catalog(what: impl fmt::Display) -> Self {
        Self::new(sqlstate::DATA_CORRUPTED, format!("catalog data corrupted: {what}"))
    }
}
