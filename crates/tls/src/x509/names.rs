//! Compares distinguished names, host names and name constraints.

use super::Certificate;
use crate::Result;
use der::asn1::{BmpString, Ia5String};
use der::oid::ObjectIdentifier;
use der::oid::db::rfc3280::EMAIL_ADDRESS;
use der::{Any, Tag, Tagged};
use std::iter::zip;
use std::mem::discriminant;
use std::net::IpAddr;
use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::constraints::name::GeneralSubtree;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::Name;

pub(super) fn attributes(name: &Name, id: ObjectIdentifier) -> impl Iterator<Item = &Any> {
    name.iter().filter(move |own| own.oid == id).map(|own| &own.value)
}

pub(super) fn text(value: &Any) -> Option<String> {
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::TeletexString => {
            String::from_utf8(value.value().to_vec()).ok()
        }
        Tag::BmpString => BmpString::from_ucs2(value.value()).ok().map(|own| own.to_string()),
        _ => None,
    }
}

pub(super) fn are_equal(left: &Name, right: &Name) -> bool {
    left.len() == right.len() && starts_with(left, right)
}

/// Case, repeated blanks and the type of a string do not count (RFC 5280, 7.1).
fn starts_with(name: &Name, prefix: &Name) -> bool {
    let folded = |value: &Any| {
        Some(Vec::from_iter(text(value)?.split_ascii_whitespace().map(str::to_ascii_lowercase)))
    };
    let is_same = |a: &Any, b: &Any| a == b || folded(a).is_some_and(|a| Some(a) == folded(b));
    name.len() >= prefix.len()
        && zip(name.iter_rdn(), prefix.iter_rdn()).all(|(left, right)| {
            left.len() == right.len()
                && zip(left.iter(), right.iter())
                    .all(|(a, b)| a.oid == b.oid && is_same(&a.value, &b.value))
        })
}

/// libpq's rule (manual, 32.19.1): the common name counts unless an alternative name is of the host's kind.
pub(super) fn has_host(certificate: &Certificate, host: &str) -> bool {
    let address = host.parse().ok().map(|address: IpAddr| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    let mut has_hosts_kind = false;
    for name in &certificate.alternative_names {
        match name {
            GeneralName::DnsName(pattern) if matches_host(pattern.as_str(), host) => return true,
            GeneralName::IpAddress(own) if Some(own.as_bytes()) == address.as_deref() => {
                return true;
            }
            GeneralName::DnsName(_) => has_hosts_kind |= address.is_none(),
            GeneralName::IpAddress(_) => has_hosts_kind |= address.is_some(),
            _ => {}
        }
    }
    !has_hosts_kind && certificate.common_name().is_some_and(|name| matches_host(&name, host))
}

/// A leading `*` stands for one label.
fn matches_host(pattern: &str, host: &str) -> bool {
    let [pattern, host] = [pattern, host].map(|name| name.strip_suffix('.').unwrap_or(name));
    match pattern.strip_prefix("*.").zip(host.split_once('.')) {
        Some((domain, (label, rest))) => !label.is_empty() && domain.eq_ignore_ascii_case(rest),
        None => pattern.eq_ignore_ascii_case(host),
    }
}

/// Whether `authority` may vouch for the names of the certificates below it (RFC 5280, 4.2.1.10).
pub(super) fn check_constraints(
    authority: &Certificate,
    peer: &Certificate,
    between: &[&Certificate],
) -> Result<()> {
    let Some(constraints) = &authority.name_constraints else { return Ok(()) };
    let mut names = Vec::from_iter(between.iter().copied().chain([peer]).flat_map(names_of));
    if !peer.alternative_names.iter().any(|name| matches!(name, GeneralName::DnsName(_))) {
        let host =
            peer.common_name().filter(|name| name.contains('.') && !name.contains([' ', '@']));
        names.extend(host.and_then(|host| Ia5String::new(&host).ok()).map(GeneralName::DnsName));
    }
    let are_allowed = names.iter().all(|name| is_allowed(name, constraints));
    authority.require(are_allowed, "has name constraints that the chain violates")
}

fn names_of(certificate: &Certificate) -> Vec<GeneralName> {
    let (subject, mut names) =
        (certificate.content.subject(), certificate.alternative_names.clone());
    names.extend((!subject.is_empty()).then(|| GeneralName::DirectoryName(subject.clone())));
    let mailboxes =
        attributes(subject, EMAIL_ADDRESS).filter_map(|own| Ia5String::new(own.value()).ok());
    names.extend(mailboxes.map(GeneralName::Rfc822Name));
    names
}

fn is_allowed(name: &GeneralName, constraints: &NameConstraints) -> bool {
    let is_of_its_kind = |tree: &&GeneralSubtree| discriminant(&tree.base) == discriminant(name);
    let mut permitted =
        constraints.permitted_subtrees.iter().flatten().filter(is_of_its_kind).peekable();
    let mut excluded = constraints.excluded_subtrees.iter().flatten().filter(is_of_its_kind);
    let is_wildcard_for = |base: &GeneralName| match (name, base) {
        (GeneralName::DnsName(name), GeneralName::DnsName(base)) => {
            matches_host(name.as_str(), base.as_str())
        }
        _ => false,
    };
    (permitted.peek().is_none() || permitted.any(|tree| is_within(name, &tree.base) == Some(true)))
        && excluded
            .all(|tree| is_within(name, &tree.base) == Some(false) && !is_wildcard_for(&tree.base))
}

/// `None` for a name that cannot be compared, which is then refused.
fn is_within(name: &GeneralName, base: &GeneralName) -> Option<bool> {
    Some(match (name, base) {
        (GeneralName::DirectoryName(name), GeneralName::DirectoryName(base)) => {
            starts_with(name, base)
        }
        (GeneralName::DnsName(name), GeneralName::DnsName(base)) => {
            let (name, base) = (name.as_str().trim_end_matches('.'), base.as_str());
            base.is_empty() || is_in_domain(name, base) || is_in_domain(name, &format!(".{base}"))
        }
        (GeneralName::Rfc822Name(name), GeneralName::Rfc822Name(base)) => {
            let (name, base) = (name.as_str(), base.as_str());
            name.eq_ignore_ascii_case(base) || is_in_domain(name.rsplit_once('@')?.1, base)
        }
        (
            GeneralName::UniformResourceIdentifier(name),
            GeneralName::UniformResourceIdentifier(base),
        ) => is_in_domain(
            name.as_str().split_once("://")?.1.split([':', '/']).next()?,
            base.as_str(),
        ),
        (GeneralName::IpAddress(address), GeneralName::IpAddress(base)) => {
            let (address, base) = (address.as_bytes(), base.as_bytes());
            let (network, mask) = base.split_at(base.len() / 2);
            address.len() == network.len()
                && zip(address, network)
                    .zip(mask)
                    .all(|((own, base), mask)| own & mask == base & mask)
        }
        _ => return None,
    })
}

/// With a leading dot, `base` stands for its subdomains. Otherwise it is one host.
fn is_in_domain(host: &str, base: &str) -> bool {
    let (host, base) = (host.to_ascii_lowercase(), base.to_ascii_lowercase());
    if base.starts_with('.') { host.ends_with(&base) } else { host == base }
}
