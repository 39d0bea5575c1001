//! `inet` and `cidr`: an IPv4 or IPv6 address with the length of its network prefix.
//!
//! `192.168.1.5/24` is an `inet`: host 5 in the network `192.168.1.0/24`. A `cidr` is the same value
//! with no bits set after the prefix, and always prints its prefix length.
//! <https://www.postgresql.org/docs/15/datatype-net-types.html>

use std::cmp::Ordering;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::Result;
use sql_error::{SqlError, sqlstate};

/// Address families in the binary form.
const FAMILY_IPV4: u8 = 2;
const FAMILY_IPV6: u8 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Inet {
    address: IpAddr,
    /// At most the width of the address.
    prefix: u8,
}

impl Inet {
    /// `None` if the prefix is longer than the address.
    pub fn new(address: IpAddr, prefix: u8) -> Option<Self> {
        let inet = Self { address, prefix };
        (prefix <= inet.width()).then_some(inet)
    }

    /// # Errors
    /// 22P02.
    pub fn parse(input: &str) -> Result<Self> {
        read(input, false).ok_or_else(|| SqlError::invalid_syntax("inet", input))
    }

    /// # Errors
    /// 22P02, also if bits are set after the prefix.
    pub fn parse_cidr(input: &str) -> Result<Self> {
        let cidr = read(input, true).ok_or_else(|| SqlError::invalid_syntax("cidr", input))?;
        let message = || format!("invalid cidr value: \"{input}\"");
        cidr.checked_cidr(|| SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message()))
    }

    fn checked_cidr(self, error: impl Fn() -> SqlError) -> Result<Self> {
        if self == self.network() {
            Ok(self)
        } else {
            Err(error().with_detail("Value has bits set to right of mask."))
        }
    }

    pub fn address(self) -> IpAddr {
        self.address
    }

    pub fn prefix(self) -> u8 {
        self.prefix
    }

    /// Bits in the address: 32 or 128.
    pub fn width(self) -> u8 {
        if self.address.is_ipv4() { 32 } else { 128 }
    }

    /// The address as a number.
    pub fn number(self) -> u128 {
        match self.address {
            IpAddr::V4(address) => address.to_bits().into(),
            IpAddr::V6(address) => address.to_bits(),
        }
    }

    /// The same family and prefix with another address. IPv4 keeps the low 32 bits of `number`.
    #[must_use]
    pub fn with_number(self, number: u128) -> Self {
        let [.., a, b, c, d] = number.to_be_bytes();
        let address = match self.address {
            IpAddr::V4(_) => IpAddr::from([a, b, c, d]),
            IpAddr::V6(_) => IpAddr::from(number.to_be_bytes()),
        };
        Self { address, ..self }
    }

    /// Ones for the bits after the prefix.
    pub fn host_mask(self) -> u128 {
        let host_bits = u32::from(self.width() - self.prefix);
        u128::MAX.checked_shr(u128::BITS - host_bits).unwrap_or(0)
    }

    /// With the bits after the prefix cleared.
    #[must_use]
    pub fn network(self) -> Self {
        self.with_number(self.number() & !self.host_mask())
    }

    /// The length of the prefix that both networks share; `None` for different families.
    pub fn common_prefix(self, other: Self) -> Option<u8> {
        let unused = u128::BITS - u32::from(self.width());
        let equal = (self.number() ^ other.number()).leading_zeros().checked_sub(unused)?;
        let common = u8::try_from(equal).ok()?.min(self.prefix).min(other.prefix);
        (self.width() == other.width()).then_some(common)
    }

    /// Whether `other`'s network is this one or lies within it.
    pub fn contains(self, other: Self) -> bool {
        self.common_prefix(other) == Some(self.prefix)
    }

    /// The address without the prefix length.
    pub fn host(self) -> String {
        match self.address {
            // PostgreSQL also shows the deprecated IPv4-compatible addresses with dots.
            IpAddr::V6(address) => match address.octets() {
                [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, a, b, c, d] if (a, b) != (0, 0) => {
                    format!("::{}", Ipv4Addr::new(a, b, c, d))
                }
                _ => address.to_string(),
            },
            IpAddr::V4(address) => address.to_string(),
        }
    }

    /// With the prefix length, even if it covers the whole address: how a `cidr` prints.
    pub fn with_prefix_text(self) -> String {
        format!("{}/{}", self.host(), self.prefix)
    }

    /// Without the octets or groups that lie wholly after the prefix: `10.1/16`.
    pub fn abbreviated(self) -> String {
        let prefix = usize::from(self.prefix);
        let address = match self.address {
            IpAddr::V4(address) => {
                let octets = address.octets().map(|octet| octet.to_string());
                octets[..prefix.div_ceil(8).max(1)].join(".")
            }
            IpAddr::V6(_) if prefix > 96 && self.host().contains('.') => {
                let host = self.host();
                let octets_cut = (128 - prefix) / 8;
                let kept = host.rsplitn(octets_cut.min(2) + 1, '.').last();
                kept.unwrap_or_default().to_owned()
            }
            IpAddr::V6(address) => join_groups(&address.segments()[..prefix.div_ceil(16).max(2)]),
        };
        format!("{address}/{prefix}")
    }

    /// The binary form: family, prefix length, 1 for `cidr`, the number of octets, the octets.
    pub fn write(self, is_cidr: bool, out: &mut Vec<u8>) {
        let family = if self.address.is_ipv4() { FAMILY_IPV4 } else { FAMILY_IPV6 };
        out.extend([family, self.prefix, u8::from(is_cidr), self.width() / 8]);
        match self.address {
            IpAddr::V4(address) => out.extend(address.octets()),
            IpAddr::V6(address) => out.extend(address.octets()),
        }
    }

    /// # Errors
    /// 22P03 unless `input` is what [`write`](Self::write) gives.
    pub fn read(input: &[u8], is_cidr: bool) -> Result<Self> {
        let name = if is_cidr { "cidr" } else { "inet" };
        let invalid = |what: &str| {
            let message = format!("invalid {what}external \"{name}\" value");
            SqlError::new(sqlstate::INVALID_BINARY_REPRESENTATION, message)
        };
        let (address, prefix) = match input {
            [FAMILY_IPV4, prefix, _, 4, octets @ ..] => {
                (<[u8; 4]>::try_from(octets).map(IpAddr::from), prefix)
            }
            [FAMILY_IPV6, prefix, _, 16, octets @ ..] => {
                (<[u8; 16]>::try_from(octets).map(IpAddr::from), prefix)
            }
            [FAMILY_IPV4 | FAMILY_IPV6, ..] => return Err(invalid("length in ")),
            _ => return Err(invalid("address family in ")),
        };
        let address = address.map_err(|_| invalid("length in "))?;
        let inet = Self::new(address, *prefix).ok_or_else(|| invalid("bits in "))?;
        if is_cidr { inet.checked_cidr(|| invalid("")) } else { Ok(inet) }
    }
}

impl From<IpAddr> for Inet {
    fn from(address: IpAddr) -> Self {
        Self { address, prefix: if address.is_ipv4() { 32 } else { 128 } }
    }
}

/// How an `inet` prints: a single host has no prefix length.
impl fmt::Display for Inet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_host = self.prefix == self.width();
        f.write_str(&if is_host { self.host() } else { self.with_prefix_text() })
    }
}

/// IPv4 first; then by network, a network before its subnets; then by host.
impl Ord for Inet {
    fn cmp(&self, other: &Self) -> Ordering {
        let key = |inet: &Self| (inet.network().address, inet.prefix, inet.address);
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Inet {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// IPv6 groups, with `::` for the first of the longest runs of zeros.
fn join_groups(groups: &[u16]) -> String {
    let join = |groups: &[u16]| {
        groups.iter().map(|group| format!("{group:x}")).collect::<Vec<_>>().join(":")
    };
    let zeros_from = |start: &usize| groups[*start..].iter().take_while(|g| **g == 0).count();
    match (0..groups.len()).rev().max_by_key(zeros_from).filter(|start| groups[*start] == 0) {
        Some(start) => {
            format!("{}::{}", join(&groups[..start]), join(&groups[start + zeros_from(&start)..]))
        }
        None => join(groups),
    }
}

fn read(input: &str, is_cidr: bool) -> Option<Inet> {
    let (address, prefix) = match input.split_once('/') {
        Some((address, prefix)) => (address, Some(decimal(prefix)?)),
        None => (input, None),
    };
    if address.contains(':') {
        return Inet::new(address.parse::<Ipv6Addr>().ok()?.into(), prefix.unwrap_or(128));
    }
    let given: Vec<u8> = match address.strip_prefix("0x").or(address.strip_prefix("0X")) {
        Some(hex) if is_cidr => hexadecimal(hex)?,
        _ => address.splitn(5, '.').map(decimal).collect::<Option<_>>()?,
    };
    let mut octets = [0; 4];
    octets.get_mut(..given.len())?.copy_from_slice(&given);
    let given_bits = u8::try_from(given.len() * 8).ok()?;
    let prefix = match prefix {
        // An `inet` may leave out only the octets that its prefix does not cover.
        Some(prefix) if is_cidr || prefix / 8 * 8 <= given_bits => prefix,
        None if is_cidr => classful_prefix(octets[0], given_bits),
        None if given_bits == 32 => 32,
        _ => return None,
    };
    Inet::new(octets.into(), prefix)
}

/// The prefix of the address's class (RFC 791), widened to the octets that were written.
fn classful_prefix(first_octet: u8, given_bits: u8) -> u8 {
    match first_octet {
        224 if given_bits == 8 => 4,
        0..128 | 224..240 => given_bits,
        128..192 => given_bits.max(16),
        192..224 => given_bits.max(24),
        240.. => 32,
    }
}

fn decimal(digits: &str) -> Option<u8> {
    digits.parse().ok().filter(|_| !digits.starts_with('+'))
}

/// An odd last digit is the upper half of its octet.
fn hexadecimal(digits: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let octet = |pair: &[u8]| {
        u8::try_from(digit(pair.first()?)? * 16 + pair.get(1).map_or(Some(0), digit)?).ok()
    };
    digits.as_bytes().chunks(2).map(octet).collect::<Option<_>>().filter(|_| !digits.is_empty())
}
