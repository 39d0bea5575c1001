//! Expressions in the plans that nodes send each other.
//!
//! An expression is *portable* if it can be serialized: another node then computes the same values without the session. That leaves
//! out volatile functions, those that read the session, routines and text search objects of the catalog, and the checks of
//! domains.

use crate::sort_key::SORT_KEY;
use crate::tree::{FuncRef, Volatility};
use crate::{EvalContext, Expr, registry};
use datum::Datum;
use datum::search::{Config, Dictionary};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

/// Serializing and deserializing recurse without a check of the stack.
const DEPTH_MAX: usize = 100;

impl Expr {
    /// Replaces parameters, and calls such as `current_setting('app.tenant')` that read the session but no row, by their values.
    /// False if one of them fails, or if the expression is too deep to be sent.
    pub fn detach_from_session(&mut self, ctx: &EvalContext<'_>) -> bool {
        self.detach(DEPTH_MAX, ctx)
    }

    fn detach(&mut self, depth_left: usize, ctx: &EvalContext<'_>) -> bool {
        let detach = |child: &mut Self| child.detach(depth_left - 1, ctx);
        if depth_left == 0 || !self.children_mut().into_iter().all(detach) {
            return false;
        }
        let is_of_session = match &*self {
            Self::Param { .. } => true,
            Self::Call { func, .. } if func.def.reads_session && func.routine.is_none() => {
                self.is_row_independent() && !self.is_volatile()
            }
            _ => false,
        };
        if is_of_session {
            let Ok(value) = self.eval(&[], ctx) else { return false };
            *self = Self::Const(value, self.ty().clone());
        }
        !self.may_name_created_search_object()
    }

    fn may_name_created_search_object(&self) -> bool {
        let ty = self.sql_type();
        let is_built_in = |oid| Config::from_oid(oid).is_ok() || Dictionary::from_oid(oid).is_ok();
        ty.element_type().as_ref().unwrap_or(ty).names_search_object()
            && !matches!(self, Self::Const(Datum::Oid(oid), _) if is_built_in(*oid))
    }
}

/// Functions outside the registry share OIDs, so the signature is sent, too.
impl Serialize for FuncRef {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if self.reads_session || self.volatility == Volatility::Volatile {
            return Err(ser::Error::custom(format_args!("{self:?} is not portable")));
        }
        (self.oid, self.signature()).serialize(to)
    }
}

impl<'de> Deserialize<'de> for FuncRef {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (oid, signature) = <(u32, String)>::deserialize(from)?;
        let name = signature.split('(').next().unwrap_or_default();
        let overloads = registry::functions(name).iter().chain(registry::operators(name));
        let found = overloads
            .chain([&*SORT_KEY])
            .chain(crate::sql_json::definitions())
            .find(|def| def.oid == oid && def.signature() == signature);
        found.map(FuncRef).ok_or_else(|| de::Error::custom(format_args!("no function {signature}")))
    }
}
