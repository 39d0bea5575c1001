//! The input of `aclitem`, which checks that its roles exist.
//!
//! An item shows a role that does not exist as its OID. `makeaclitem` and `acldefault` return such items as text, so a cast from
//! text accepts those numbers. A literal does not, as in PostgreSQL.

use crate::context::EvalContext;
use crate::error::{EvalResult, Result};
use datum::aclitem::Item;
use datum::keywords::quote_identifier;
use sql_error::SqlError;

/// The OID of the first superuser.
const DEFAULT_GRANTOR: u32 = 10;

/// The OID of a role that an item shows, or zero for PUBLIC.
///
/// # Errors
/// 42704.
pub fn role_oid(name: &str, ctx: &EvalContext<'_>) -> Result<u32> {
    named_role(name, ctx).or_else(|error| {
        let number = name.parse::<u32>().ok();
        number.filter(|oid| ctx.facts.object_names().role_name(*oid).is_none()).ok_or(error)
    })
}

pub(super) fn parse(text: &str, ctx: &EvalContext<'_>) -> EvalResult {
    read(text, ctx, named_role)
}

pub(super) fn from_text(text: &str, ctx: &EvalContext<'_>) -> EvalResult {
    ctx.guarded(text.len(), 1, || read(text, ctx, role_oid))
}

fn named_role(name: &str, ctx: &EvalContext<'_>) -> Result<u32> {
    if name.is_empty() {
        return Ok(0);
    }
    let found = ctx.facts.object_names().role_oid(&quote_identifier(name));
    found.ok_or_else(|| SqlError::no_role(name))
}

fn read(
    text: &str,
    ctx: &EvalContext<'_>,
    find_role: fn(&str, &EvalContext<'_>) -> Result<u32>,
) -> EvalResult {
    let item = Item::parse(text, || {
        ctx.facts.warn(&format!("defaulting grantor to user ID {DEFAULT_GRANTOR}"));
        ctx.facts.object_names().role_name(DEFAULT_GRANTOR)
    })?;
    find_role(&item.grantee, ctx)?;
    find_role(&item.grantor, ctx)?;
    Ok(item.to_string().into())
}
