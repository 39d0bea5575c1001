//! The special rules for operators and subscripts of `hstore`.

use crate::error::Result;
use crate::tree::{ArgPattern, FunctionDef};
use crate::{CoercionContext, Expr, Resolver, Subscript};
use datum::SqlType;
use sql_error::SqlError;

/// The operators exist in every database. Those that share a symbol with other types need an operand that is an
/// `hstore` already, so that `$1 ? 'key'` still means jsonb.
pub(super) fn is_candidate(operator: &FunctionDef, types: &[SqlType]) -> bool {
    !matches!(operator.args[..], [ArgPattern::Exact(SqlType::Hstore), _])
        || types.contains(&SqlType::Hstore)
}

impl Resolver<'_> {
    /// `map[key]` is `map -> key`.
    pub(super) fn hstore_subscript(
        &self,
        map: Expr,
        subscripts: &[Subscript],
        position: Option<u32>,
    ) -> Result<Expr> {
        let [Subscript::Index(key)] = subscripts else {
            return Err(SqlError::unsupported_text("hstore allows only one subscript").at(position));
        };
        let key = self.coerce(key.clone(), &SqlType::Text.into(), CoercionContext::Assignment)?;
        self.resolve_operator("->", Some(map), key, position)
    }
}
