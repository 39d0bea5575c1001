//! `anyelement` and its kin: whether actual types agree, and what they make of the result.

use super::candidate::can_coerce;
use super::common_type::select;
use crate::tree::ArgPattern;
use datum::{RangeType, SqlType};

/// What the polymorphic names stand for in one call.
#[derive(Default)]
pub(super) struct Binding {
    /// The type of `anyelement`.
    pub element: Option<SqlType>,
    /// That of `anyrange` and `anymultirange`.
    range: Option<RangeType>,
    /// The common type of `anycompatible`.
    pub compatible: Option<SqlType>,
    compatible_range: Option<RangeType>,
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
            ArgPattern::AnyRange | ArgPattern::AnyMultirange => {
                let range = range_of(ty, *arg == ArgPattern::AnyMultirange)?;
                agree(&mut binding.element, &range.element())?;
                agree(&mut binding.range, range)?;
            }
            ArgPattern::AnyArray => agree(&mut binding.element, &ty.element_type()?)?,
            ArgPattern::AnyCompatibleNonArray if ty.is_array() => return None,
            ArgPattern::AnyCompatible | ArgPattern::AnyCompatibleNonArray => {
                compatible.push(ty.clone())
            }
            ArgPattern::AnyCompatibleRange | ArgPattern::AnyCompatibleMultirange => {
                let range = range_of(ty, *arg == ArgPattern::AnyCompatibleMultirange)?;
                agree(&mut binding.compatible_range, range)?;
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

fn range_of(ty: &SqlType, wants_multirange: bool) -> Option<&RangeType> {
    match (ty, wants_multirange) {
        (SqlType::Range(range), false) | (SqlType::Multirange(range), true) => Some(range),
        _ => None,
    }
}

fn agree<T: Clone + PartialEq>(slot: &mut Option<T>, ty: &T) -> Option<()> {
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
            ArgPattern::AnyRange => self.range.clone().map(SqlType::Range),
            ArgPattern::AnyMultirange => self.range.clone().map(SqlType::Multirange),
            ArgPattern::AnyCompatible | ArgPattern::AnyCompatibleNonArray => {
                self.compatible.clone()
            }
            ArgPattern::AnyCompatibleRange => self.compatible_range.clone().map(SqlType::Range),
            ArgPattern::AnyCompatibleMultirange => {
                self.compatible_range.clone().map(SqlType::Multirange)
            }
            ArgPattern::AnyCompatibleArray => self.compatible.clone().map(SqlType::array_of),
        }
    }
}
