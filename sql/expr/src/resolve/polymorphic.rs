//! `anyelement` and its kin: whether actual types agree, and what they make of the result.

use super::candidate::can_coerce;
use super::common_type::select;
use crate::registry::ArgPattern;
use datum::SqlType;

/// What the polymorphic names stand for in one call.
#[derive(Default)]
pub(super) struct Binding {
    /// The type of `anyelement`.
    pub element: Option<SqlType>,
    /// The type of `anyrange`.
    range: Option<SqlType>,
    /// The common type of `anycompatible`.
    pub compatible: Option<SqlType>,
    compatible_range: Option<SqlType>,
}

/// Whether actual types fit declared ones; unknown fits everything.
pub(super) fn consistent(args: &[ArgPattern], types: &[SqlType]) -> bool {
    bind(args, types).is_some()
}

pub(super) fn bind(args: &[ArgPattern], types: &[SqlType]) -> Option<Binding> {
    let mut binding = Binding::default();
    let mut compatible: Vec<SqlType> = Vec::new();
    for (arg, ty) in args.iter().zip(types) {
        if *ty == SqlType::Unknown {
            continue;
        }
        match arg {
            ArgPattern::Exact(_) | ArgPattern::Any => {}
            ArgPattern::AnyElement | ArgPattern::AnyNonArray => {
                if *arg == ArgPattern::AnyNonArray && ty.element_type().is_some() {
                    return None;
                }
                agree(&mut binding.element, ty)?;
            }
            ArgPattern::AnyEnum => agree(&mut binding.element, ty)?,
            ArgPattern::AnyRange => {
                let SqlType::Range(range) = ty else { return None };
                agree(&mut binding.element, &range.element())?;
                agree(&mut binding.range, ty)?;
            }
            ArgPattern::AnyArray => agree(&mut binding.element, &ty.element_type()?)?,
            ArgPattern::AnyCompatibleNonArray if ty.is_array() => return None,
            ArgPattern::AnyCompatible | ArgPattern::AnyCompatibleNonArray => {
                compatible.push(ty.clone())
            }
            ArgPattern::AnyCompatibleRange => {
                let SqlType::Range(range) = ty else { return None };
                agree(&mut binding.compatible_range, ty)?;
                // A range cannot be converted, so its element type must be the common one.
                binding.compatible = Some(range.element());
                compatible.push(range.element());
            }
            ArgPattern::AnyCompatibleArray => compatible.push(ty.element_type()?),
        }
    }
    if args.contains(&ArgPattern::AnyEnum) && !binding.element.as_ref()?.is_enum() {
        return None;
    }
    if !compatible.is_empty() {
        let common = select(&compatible)?;
        if !compatible.iter().all(|ty| can_coerce(ty, &common)) {
            return None;
        }
        // An element that is itself an array cannot be put into one.
        if common.is_array() && args.contains(&ArgPattern::AnyCompatibleArray) {
            return None;
        }
        agree(&mut binding.compatible, &common)?;
    }
    Some(binding)
}

fn agree(slot: &mut Option<SqlType>, ty: &SqlType) -> Option<()> {
    match slot {
        Some(known) => (known == ty).then_some(()),
        None => {
            *slot = Some(ty.clone());
            Some(())
        }
    }
}

impl Binding {
    /// The concrete type of a declared one; `actual` is that of the argument in its place (`unknown` for results).
    pub fn concrete(&self, arg: &ArgPattern, actual: &SqlType) -> Option<SqlType> {
        match arg {
            ArgPattern::Exact(ty) => Some(ty.clone()),
            ArgPattern::Any => Some(match actual {
                SqlType::Unknown => SqlType::Text,
                other => other.clone(),
            }),
            ArgPattern::AnyElement | ArgPattern::AnyNonArray | ArgPattern::AnyEnum => {
                self.element.clone()
            }
            ArgPattern::AnyArray => match actual {
                SqlType::Int2Vector | SqlType::OidVector => Some(actual.clone()),
                _ => self.element.clone().map(SqlType::array_of),
            },
            ArgPattern::AnyRange => self.range.clone(),
            ArgPattern::AnyCompatible | ArgPattern::AnyCompatibleNonArray => {
                self.compatible.clone()
            }
            ArgPattern::AnyCompatibleRange => self.compatible_range.clone(),
            ArgPattern::AnyCompatibleArray => self.compatible.clone().map(SqlType::array_of),
        }
    }
}
