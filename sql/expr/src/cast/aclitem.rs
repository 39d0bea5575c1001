//! The input of `aclitem`, which checks that its roles exist.

use crate::context::EvalContext;
use crate::error::{EvalResult, Result};
use datum::aclitem::Item;
use datum::keywords::quote_identifier;
use sql_error::SqlError;

/// The OID of the first superuser.
const DEFAULT_GRANTOR: u32 = 10;

/// The OID of a role that an item names, or zero for PUBLIC.
///
/// # Errors
/// 42704.
pub fn role_oid(name: &str, ctx: &EvalContext<'_>) -> Result<u32> {
    if name.is_empty() {
        return Ok(0);
    }
    let found = ctx.facts.object_names().role_oid(&quote_identifier(name));
    found.ok_or_else(|| SqlError::no_role(name))
}

pub(super) fn parse(text: &str, ctx: &EvalContext<'_>) -> EvalResult {
    let item = Item::parse(text, || {
        ctx.facts.warn(&format!("defaulting grantor to user ID {DEFAULT_GRANTOR}"));
        ctx.facts.object_names().role_name(DEFAULT_GRANTOR)
    })?;
    role_oid(&item.grantee, ctx)?;
    role_oid(&item.grantor, ctx)?;
    Ok(item.to_string().into())
}
