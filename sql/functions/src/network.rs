//! Operators and functions of `inet`, `cidr`, `macaddr` and `macaddr8`.

use crate::args::{inet, int4, int8, macaddr, macaddr8};
use datum::{Datum, Inet, SqlType};
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use sql_error::SqlError;

pub(crate) fn register(r: &mut Registry) {
    register_containment(r);
    register_arithmetic(r);
    register_parts(r);
    register_macaddr(r);
}

fn register_containment(r: &mut Registry) {
    fn test(args: &[Datum], holds: fn(Inet, Inet) -> bool) -> EvalResult {
        Ok(holds(inet(args, 0)?, inet(args, 1)?).into())
    }
    r.operator("inet << inet bool", |args, _| test(args, |a, b| b.contains(a) && !a.contains(b)));
    r.operator("inet >> inet bool", |args, _| test(args, |a, b| a.contains(b) && !b.contains(a)));
    r.operator("inet <<= inet bool", |args, _| test(args, |a, b| b.contains(a)));
    r.operator("inet >>= inet bool", |args, _| test(args, Inet::contains));
    r.operator("inet && inet bool", |args, _| test(args, |a, b| a.contains(b) || b.contains(a)));
    r.strict("inet_same_family(inet, inet) bool", |args, _| {
        test(args, |a, b| a.width() == b.width())
    });
    r.strict("inet_merge(inet, inet) cidr", |args, _| {
        let (a, b) = (inet(args, 0)?, inet(args, 1)?);
        let merged = a.common_prefix(b).and_then(|prefix| Inet::new(a.address(), prefix));
        merged.map(|merged| merged.network().into()).ok_or_else(|| {
            SqlError::invalid_parameter("cannot merge addresses from different families")
        })
    });
}

fn register_arithmetic(r: &mut Registry) {
    r.operator("~ inet inet", |args, _| inet(args, 0).map(|a| a.with_number(!a.number()).into()));
    r.operator("inet & inet inet", |args, _| bitwise(args, "AND", |a, b| a & b));
    r.operator("inet | inet inet", |args, _| bitwise(args, "OR", |a, b| a | b));
    r.operator("inet + int8 inet", |args, _| add(inet(args, 0)?, int8(args, 1)?.into()));
    r.operator("int8 + inet inet", |args, _| add(inet(args, 1)?, int8(args, 0)?.into()));
    r.operator("inet - int8 inet", |args, _| add(inet(args, 0)?, -i128::from(int8(args, 1)?)));
    r.operator("inet - inet int8", |args, _| {
        let (a, b) = of_one_family(args, "subtract")?;
        let difference = a.number().wrapping_sub(b.number()).cast_signed();
        i64::try_from(difference).map(Datum::Int8).map_err(|_| out_of_range())
    });
}

fn of_one_family(args: &[Datum], operation: &str) -> Result<(Inet, Inet)> {
    let (a, b) = (inet(args, 0)?, inet(args, 1)?);
    if a.width() != b.width() {
        let message = format!("cannot {operation} inet values of different sizes");
        return Err(SqlError::invalid_parameter(message));
    }
    Ok((a, b))
}

/// The result has the longer of the two prefixes.
fn bitwise(args: &[Datum], name: &str, operation: fn(u128, u128) -> u128) -> EvalResult {
    let (a, b) = of_one_family(args, name)?;
    let longer = if a.prefix() > b.prefix() { a } else { b };
    Ok(longer.with_number(operation(a.number(), b.number())).into())
}

fn add(address: Inet, offset: i128) -> EvalResult {
    let number = address.number().checked_add_signed(offset).ok_or_else(out_of_range)?;
    let sum = address.with_number(number);
    if sum.number() == number { Ok(sum.into()) } else { Err(out_of_range()) }
}

fn out_of_range() -> SqlError {
    SqlError::out_of_range("result is")
}

fn register_parts(r: &mut Registry) {
    fn part<T: Into<Datum>>(args: &[Datum], of: fn(Inet) -> T) -> EvalResult {
        Ok(of(inet(args, 0)?).into())
    }
    r.strict("abbrev(inet) text", |args, _| part(args, |a| a.to_string()));
    r.strict("abbrev(cidr) text", |args, _| part(args, Inet::abbreviated));
    r.strict("host(inet) text", |args, _| part(args, Inet::host));
    r.strict("network(inet) cidr", |args, _| part(args, Inet::network));
    r.strict("masklen(inet) int4", |args, _| part(args, |a| i32::from(a.prefix())));
    r.strict("family(inet) int4", |args, _| {
        part(args, |a| if a.address().is_ipv4() { 4i32 } else { 6 })
    });
    r.strict("broadcast(inet) inet", |args, _| {
        part(args, |a| a.with_number(a.number() | a.host_mask()))
    });
    r.strict("netmask(inet) inet", |args, _| {
        part(args, |a| Inet::from(a.with_number(!a.host_mask()).address()))
    });
    r.strict("hostmask(inet) inet", |args, _| {
        part(args, |a| Inet::from(a.with_number(a.host_mask()).address()))
    });
    r.strict("set_masklen(inet, int4) inet", set_masklen);
    r.strict("set_masklen(cidr, int4) cidr", set_masklen);
}

fn set_masklen(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let (address, length) = (inet(args, 0)?.address(), int4(args, 1)?);
    let changed = match length {
        -1 => Some(Inet::from(address)),
        _ => u8::try_from(length).ok().and_then(|prefix| Inet::new(address, prefix)),
    };
    let changed = changed
        .ok_or_else(|| SqlError::invalid_parameter(format!("invalid mask length: {length}")))?;
    Ok(if *call.result_type() == SqlType::Cidr { changed.network() } else { changed }.into())
}

fn register_macaddr(r: &mut Registry) {
    fn combine(a: [u8; 6], b: [u8; 6], operation: fn(u8, u8) -> u8) -> Datum {
        Datum::Macaddr(std::array::from_fn(|at| operation(a[at], b[at])))
    }
    r.operator("~ macaddr macaddr", |args, _| {
        Ok(Datum::Macaddr(macaddr(args, 0)?.map(|octet| !octet)))
    });
    r.operator("macaddr & macaddr macaddr", |args, _| {
        Ok(combine(macaddr(args, 0)?, macaddr(args, 1)?, |a, b| a & b))
    });
    r.operator("macaddr | macaddr macaddr", |args, _| {
        Ok(combine(macaddr(args, 0)?, macaddr(args, 1)?, |a, b| a | b))
    });
    r.strict("trunc(macaddr) macaddr", |args, _| {
        let [a, b, c, ..] = macaddr(args, 0)?;
        Ok(Datum::Macaddr([a, b, c, 0, 0, 0]))
    });
}

pub(crate) fn register_macaddr8(r: &mut Registry) {
    fn combine(args: &[Datum], operation: fn(u8, u8) -> u8) -> expr::EvalResult {
        let (a, b) = (macaddr8(args, 0)?, macaddr8(args, 1)?);
        Ok(Datum::Macaddr8(std::array::from_fn(|at| operation(a[at], b[at]))))
    }
    r.operator("~ macaddr8 macaddr8", |args, _| {
        Ok(Datum::Macaddr8(macaddr8(args, 0)?.map(|octet| !octet)))
    });
    r.operator("macaddr8 & macaddr8 macaddr8", |args, _| combine(args, |a, b| a & b));
    r.operator("macaddr8 | macaddr8 macaddr8", |args, _| combine(args, |a, b| a | b));
    r.strict("trunc(macaddr8) macaddr8", |args, _| {
        let [a, b, c, ..] = macaddr8(args, 0)?;
        Ok(Datum::Macaddr8([a, b, c, 0, 0, 0, 0, 0]))
    });
    r.strict("macaddr8_set7bit(macaddr8) macaddr8", |args, _| {
        let mut address = macaddr8(args, 0)?;
        address[0] |= 0x02;
        Ok(Datum::Macaddr8(address))
    });
}
