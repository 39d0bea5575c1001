//! What `hnsw` and `ivfflat` accept. The limits are pgvector's, so that a dump loads there again.

use crate::{IndexDescriptor, Result};
use datum::{ColumnType, SqlType, VectorType};
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, sqlstate};
use std::ops::RangeInclusive;

/// The method, the name, the valid values and the default.
const OPTIONS: [(&str, &str, RangeInclusive<i64>, i64); 3] = [
    ("hnsw", "m", 2..=100, 16),
    ("hnsw", "ef_construction", 4..=1000, 64),
    ("ivfflat", "lists", 1..=32_768, 100),
];

/// The distance by which a vector index orders rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Metric {
    Euclidean,
    InnerProduct,
    Cosine,
    Taxicab,
    Hamming,
    Jaccard,
}

impl Metric {
    pub fn of_operator(symbol: &str) -> Option<Self> {
        let all = [
            Self::Euclidean,
            Self::InnerProduct,
            Self::Cosine,
            Self::Taxicab,
            Self::Hamming,
            Self::Jaccard,
        ];
        all.into_iter().find(|own| own.strategy().strip_prefix("1 ") == Some(symbol))
    }

    /// The number and the operator that `pg_amop` lists.
    pub fn strategy(self) -> &'static str {
        match self {
            Self::Euclidean => "1 <->",
            Self::InnerProduct => "1 <#>",
            Self::Cosine => "1 <=>",
            Self::Taxicab => "1 <+>",
            Self::Hamming => "1 <~>",
            Self::Jaccard => "1 <%>",
        }
    }
}

impl IndexDescriptor {
    /// `None` unless its method is one of pgvector's, and has that option.
    pub fn vector_option(&self, name: &str) -> Option<i64> {
        let (.., default) =
            OPTIONS.into_iter().find(|own| (own.0, own.1) == (&self.method, name))?;
        self.options
            .iter()
            .find(|(own, _)| own == name)
            .map_or(Some(default), |(_, value)| value.parse().ok())
    }
}

/// The methods of pgvector take only their own options, and no other method takes those.
pub fn check_vector_options(index: &IndexDescriptor) -> Result<()> {
    let invalid = |message: String| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message);
    for (name, value) in &index.options {
        let valid = match OPTIONS.into_iter().find(|own| own.1 == name) {
            Some((method, _, valid, _)) if method == index.method => valid,
            None if OPTIONS.iter().all(|own| own.0 != index.method) => continue,
            _ => return Err(invalid(format!("unrecognized parameter \"{name}\""))),
        };
        let number: i64 = value.parse().map_err(|_| {
            invalid(format!("invalid value for integer option \"{name}\": {value}"))
        })?;
        if !valid.contains(&number) {
            let detail =
                format!("Valid values are between \"{}\" and \"{}\".", valid.start(), valid.end());
            return Err(invalid(format!("value {value} out of bounds for option \"{name}\""))
                .with_detail(detail));
        }
    }
    if index.vector_option("ef_construction") < index.vector_option("m").map(|m| 2 * m) {
        return Err(invalid("ef_construction must be greater than or equal to 2 * m".into()));
    }
    Ok(())
}

pub(crate) fn check_dimensions(key: &ColumnType, method: &str) -> Result<()> {
    let most = match key.ty {
        SqlType::Vector(VectorType::Single) => 2000,
        SqlType::Vector(VectorType::Half) => 4000,
        SqlType::Bit => 64_000,
        _ => i32::MAX,
    };
    if key.typmod < 0 {
        return Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            "column does not have dimensions",
        ));
    }
    if key.typmod > most {
        return Err(SqlError::new(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            format!("column cannot have more than {most} dimensions for {method} index"),
        ));
    }
    Ok(())
}
