//! The text form of `macaddr`, a hardware address of six octets.

use crate::text::{push_hex, trim};
use crate::{DatumError, Result, sqlstate};

/// Reads `08:00:2b:01:02:03`, `08-00-2b-01-02-03`, `08002b:010203`, `08002b-010203`, `0800.2b01.0203`,
/// `0800-2b01-0203` or `08002b010203`.
pub(crate) fn parse(input: &str) -> Result<[u8; 6]> {
    let invalid = || DatumError::invalid_syntax("macaddr", input);
    let text = trim(input);
    let separator = text.chars().find(|c| !c.is_ascii_hexdigit()).unwrap_or(':');
    let groups: Vec<&str> = text.splitn(7, separator).collect();
    let is_hex = |group: &&str| !group.is_empty() && group.bytes().all(|b| b.is_ascii_hexdigit());
    if !groups.iter().all(is_hex) {
        return Err(invalid());
    }
    let digits = groups.concat();
    let octets: Vec<&str> = match (groups.len(), separator) {
        (6, ':' | '-') => groups,
        (1, _) | (2, ':' | '-') | (3, '.' | '-')
            if groups.iter().all(|group| group.len() * groups.len() == 12) =>
        {
            (0..6).map(|at| &digits[2 * at..2 * at + 2]).collect()
        }
        _ => return Err(invalid()),
    };
    let mut address = [0; 6];
    for (octet, digits) in address.iter_mut().zip(octets) {
        *octet = u8::from_str_radix(digits, 16).map_err(|_| {
            let message = format!("invalid octet value in \"macaddr\" value: \"{input}\"");
            DatumError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message)
        })?;
    }
    Ok(address)
}

pub(crate) fn format(address: [u8; 6], out: &mut String) {
    for (at, octet) in address.into_iter().enumerate() {
        if at > 0 {
            out.push(':');
        }
        push_hex(&[octet], out);
    }
}
