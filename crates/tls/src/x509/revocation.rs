//! Certificate revocation lists (RFC 5280, section 5). Every list of an issuer revokes, and one of them must be current.

use super::certificate::extension;
use super::signature::Signed;
use super::{Certificate, TrustStore, names};
use crate::error;
use der::asn1::Int;
use der::oid::db::rfc5280::{ID_CE_AUTHORITY_KEY_IDENTIFIER, ID_CE_ISSUING_DISTRIBUTION_POINT};
use der::{Any, Decode, Sequence};
use rustls_pki_types::UnixTime;
use x509_cert::ext::Extensions;
use x509_cert::ext::pkix::IssuingDistributionPoint;
use x509_cert::ext::pkix::name::DistributionPointName::FullName;
use x509_cert::name::Name;
use x509_cert::time::Time;

#[derive(Debug)]
pub(crate) struct RevocationList {
    signed: Signed,
    content: Content,
    scope: Option<IssuingDistributionPoint>,
}

/// x509-cert's own type cannot read version 1, which `openssl ca` writes unless it numbers its lists.
#[derive(Debug, Sequence)]
struct Content {
    version: Option<u8>,
    algorithm: Any,
    issuer: Name,
    this_update: Time,
    next_update: Option<Time>,
    entries: Option<Vec<Entry>>,
    #[asn1(context_specific = "0", optional = "true")]
    extensions: Option<Extensions>,
}

#[derive(Debug, Sequence)]
struct Entry {
    serial_number: Int,
    date: Any,
    extensions: Option<Extensions>,
}

impl RevocationList {
    pub fn parse(der: &[u8]) -> crate::Result<Self> {
        let signed = Signed::from_der(der).map_err(error)?;
        let content: Content = signed.content.decode_as().map_err(error)?;
        let all = content.extensions.as_deref().unwrap_or_default();
        let scope: Option<IssuingDistributionPoint> =
            extension(all, ID_CE_ISSUING_DISTRIBUTION_POINT).map_err(error)?;
        if scope.as_ref().is_some_and(|own| own.indirect_crl || own.only_some_reasons.is_some()) {
            return Err(error("a revocation list is indirect, or only for some reasons"));
        }
        Ok(Self { signed, content, scope })
    }

    fn has(&self, certificate: &Certificate) -> bool {
        let number = certificate.content.serial_number().as_bytes();
        self.content.entries.iter().flatten().any(|entry| entry.serial_number.as_bytes() == number)
    }

    /// A delta list is not: it has another critical extension.
    fn is_current_and_complete(&self, now: UnixTime) -> bool {
        let has_come = |time: Time| time.to_unix_duration().as_secs() <= now.as_secs();
        let known = [ID_CE_AUTHORITY_KEY_IDENTIFIER, ID_CE_ISSUING_DISTRIBUTION_POINT];
        let mut critical = self.content.extensions.iter().flatten().filter(|own| own.critical);
        has_come(self.content.this_update)
            && !self.content.next_update.is_some_and(has_come)
            && critical.all(|own| known.contains(&own.extn_id))
    }

    /// Unless `is_strict`, a certificate that names no distribution point belongs to each.
    fn covers(&self, certificate: &Certificate, is_strict: bool) -> bool {
        let Some(scope) = &self.scope else { return true };
        let is_for_others = match certificate.has_ca_flag() {
            true => scope.only_contains_user_certs,
            false => scope.only_contains_ca_certs,
        };
        let points = &certificate.distribution_points;
        let shares_point =
            points.iter().any(|own| match (&own.distribution_point, &scope.distribution_point) {
                (Some(FullName(own)), Some(FullName(all))) => {
                    own.iter().any(|name| all.contains(name))
                }
                (own, other) => own == other,
            });
        !is_for_others
            && !scope.only_contains_attribute_certs
            && (scope.distribution_point.is_none()
                || shares_point
                || points.is_empty() && !is_strict)
    }
}

/// `issuer` is `None` for a listed authority whose own issuer is not listed. The lists in that issuer's name then count unverified.
pub(super) fn check(
    store: &TrustStore,
    certificate: &Certificate,
    issuer: Option<&Certificate>,
    now: UnixTime,
) -> crate::Result<()> {
    let mut lists = Vec::from_iter(&store.revocations);
    lists.retain(|list| names::are_equal(&list.content.issuer, certificate.content.issuer()));
    let needs_list = store.requires_lists
        || lists.iter().any(|list| list.covers(certificate, store.requires_lists));
    if let Some(issuer) = issuer {
        let may_sign = issuer.key_usage.is_none_or(|usage| usage.crl_sign());
        lists.retain(|list| may_sign && list.signed.is_signed_by(issuer.key()));
    }
    certificate.require(!lists.iter().any(|list| list.has(certificate)), "is revoked")?;
    let has_list = lists.iter().any(|list| {
        list.covers(certificate, store.requires_lists) && list.is_current_and_complete(now)
    });
    certificate.require(
        has_list || !needs_list,
        "has an issuer whose revocation list is expired, invalid or missing",
    )
}
