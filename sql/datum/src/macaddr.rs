//! The text forms of `macaddr` and `macaddr8`, hardware addresses of six and of eight octets.

use crate::Result;
use crate::blanks::trim;
use crate::hex::push_hex;
use sql_error::{SqlError, sqlstate};

/// Reads `08:00:2b:01:02:03`, `08-00-2b-01-02-03`, `08002b:010203`, `08002b-010203`, `0800.2b01.0203`,
/// `0800-2b01-0203` or `08002b010203`.
pub(crate) fn parse(input: &str) -> Result<[u8; 6]> {
    let invalid = || SqlError::invalid_syntax("macaddr", input);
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
            SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message)
        })?;
    }
    Ok(address)
}

/// Reads six or eight pairs of digits. Any pair may be followed by `:`, `-` or `.`, the same throughout.
pub(crate) fn parse_wide(input: &str) -> Result<[u8; 8]> {
    let (mut rest, mut octets, mut separator) = (trim(input), Vec::new(), None);
    while let Some((pair, after)) = rest.split_at_checked(2).filter(|_| octets.len() < 8) {
        let Some(octet) = u8::from_str_radix(pair, 16).ok().filter(|_| !pair.starts_with('+'))
        else {
            break;
        };
        octets.push(octet);
        rest = match after.chars().next().filter(|c| matches!(c, ':' | '-' | '.')) {
            Some(own) if *separator.get_or_insert(own) == own => &after[1..],
            _ => after,
        };
    }
    widened(&octets)
        .filter(|_| rest.is_empty())
        .ok_or_else(|| SqlError::invalid_syntax("macaddr8", input))
}

/// An address of six octets gets ff and fe in its middle. `None` unless there are six or eight.
pub fn widened(octets: &[u8]) -> Option<[u8; 8]> {
    match *octets {
        [a, b, c, d, e, f] => Some([a, b, c, 0xff, 0xfe, d, e, f]),
        _ => octets.try_into().ok(),
    }
}

pub(crate) fn format(address: &[u8], out: &mut String) {
    for (at, octet) in address.iter().copied().enumerate() {
        if at > 0 {
            out.push(':');
        }
        push_hex(&[octet], out);
    }
}
