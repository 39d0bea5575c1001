//! A parsed certificate, and the checks that need no other one.

use super::names;
use super::signature::Signed;
use crate::{Error, Result, error};
use der::asn1::{BitString, OctetString};
use der::oid::ObjectIdentifier;
use der::oid::db::{rfc4519, rfc5280 as oid};
use der::{AnyRef, Decode, DecodeOwned, SliceReader, Tag, Tagged};
use rustls_pki_types::UnixTime;
use x509_cert::certificate::{Raw, TbsCertificateInner, Version};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::crl::dp::DistributionPoint;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, BasicConstraints, KeyUsage, NameConstraints};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

/// `Raw` allows serial numbers of any length.
pub(super) type Content = TbsCertificateInner<Raw>;

/// The parser sorts the attributes of a name in quadratic time, and each has an OID. Real certificates have some dozens in all.
const OIDS_MAX: usize = 200;
/// Deeper than any name in a certificate.
const NESTING_MAX: usize = 20;

const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");

/// The extensions that may be critical.
const KNOWN_EXTENSIONS: [ObjectIdentifier; 11] = [
    oid::ID_CE_BASIC_CONSTRAINTS,
    oid::ID_CE_CERTIFICATE_POLICIES,
    oid::ID_CE_CRL_DISTRIBUTION_POINTS,
    oid::ID_CE_EXT_KEY_USAGE,
    oid::ID_CE_INHIBIT_ANY_POLICY,
    oid::ID_CE_KEY_USAGE,
    oid::ID_CE_NAME_CONSTRAINTS,
    oid::ID_CE_POLICY_CONSTRAINTS,
    oid::ID_CE_POLICY_MAPPINGS,
    oid::ID_CE_SUBJECT_ALT_NAME,
    NETSCAPE_TYPE,
];

/// The end of a connection that presents a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Client,
    Server,
}

#[derive(Debug)]
pub(crate) struct Certificate {
    pub(super) signed: Signed,
    pub(super) content: Content,
    pub(super) alternative_names: Vec<GeneralName>,
    pub(super) name_constraints: Option<NameConstraints>,
    pub(super) distribution_points: Vec<DistributionPoint>,
    pub(super) key_usage: Option<KeyUsage>,
    basic_constraints: Option<BasicConstraints>,
    purposes: Option<Vec<ObjectIdentifier>>,
    netscape_type: Option<BitString>,
    key_id: Option<OctetString>,
    issuer_key_id: Option<OctetString>,
}

impl PartialEq for Certificate {
    fn eq(&self, other: &Self) -> bool {
        self.signed == other.signed
    }
}

impl Certificate {
    pub fn parse(der: &[u8]) -> der::Result<Self> {
        if count_oids(der, NESTING_MAX) > OIDS_MAX {
            return Err(der::ErrorKind::Overlength.into());
        }
        let signed = Signed::from_der(der)?;
        let content: Content = signed.content.decode_as()?;
        let all = content.extensions().map_or(&[][..], Vec::as_slice);
        let issuer: Option<AuthorityKeyIdentifier> =
            extension(all, oid::ID_CE_AUTHORITY_KEY_IDENTIFIER)?;
        Ok(Self {
            alternative_names: extension(all, oid::ID_CE_SUBJECT_ALT_NAME)?.unwrap_or_default(),
            name_constraints: extension(all, oid::ID_CE_NAME_CONSTRAINTS)?,
            distribution_points: extension(all, oid::ID_CE_CRL_DISTRIBUTION_POINTS)?
                .unwrap_or_default(),
            key_usage: extension(all, oid::ID_CE_KEY_USAGE)?,
            basic_constraints: extension(all, oid::ID_CE_BASIC_CONSTRAINTS)?,
            purposes: extension(all, oid::ID_CE_EXT_KEY_USAGE)?,
            netscape_type: extension(all, NETSCAPE_TYPE)?,
            key_id: extension(all, oid::ID_CE_SUBJECT_KEY_IDENTIFIER)?,
            issuer_key_id: issuer.and_then(|issuer| issuer.key_identifier),
            signed,
            content,
        })
    }

    /// The first one.
    pub fn common_name(&self) -> Option<String> {
        let name = names::attributes(self.content.subject(), rfc4519::CN).next()?;
        names::text(name).filter(|name| !name.contains('\0'))
    }

    pub fn check_host(&self, host: &str) -> Result<()> {
        self.require(names::has_host(self, host), &format!("does not match the host name {host:?}"))
    }

    pub(super) fn key(&self) -> &SubjectPublicKeyInfoOwned {
        self.content.subject_public_key_info()
    }

    /// The caller still has to verify the signature.
    pub(super) fn names_as_issuer(&self, other: &Self) -> bool {
        let ids = self.issuer_key_id.as_ref().zip(other.key_id.as_ref());
        ids.is_none_or(|(named, actual)| named == actual)
            && names::are_equal(self.content.issuer(), other.content.subject())
    }

    pub(super) fn is_self_issued(&self) -> bool {
        names::are_equal(self.content.issuer(), self.content.subject())
    }

    pub(super) fn has_ca_flag(&self) -> bool {
        self.basic_constraints.as_ref().is_some_and(|own| own.ca)
    }

    /// The checks of every certificate in a path.
    pub(super) fn check_use(&self, purpose: Purpose, now: UnixTime) -> Result<()> {
        let (validity, now) = (self.content.validity(), now.as_secs());
        self.require(validity.not_before.to_unix_duration().as_secs() <= now, "is not yet valid")?;
        self.require(now <= validity.not_after.to_unix_duration().as_secs(), "has expired")?;
        let mut critical =
            self.content.extensions().into_iter().flatten().filter(|own| own.critical);
        let are_known = critical.all(|own| KNOWN_EXTENSIONS.contains(&own.extn_id));
        self.require(are_known, "has an unknown critical extension")?;
        let needed = match purpose {
            Purpose::Client => oid::ID_KP_CLIENT_AUTH,
            Purpose::Server => oid::ID_KP_SERVER_AUTH,
        };
        let fits = self.purposes.as_ref().is_none_or(|all| all.contains(&needed));
        self.require(fits, "has an unsuitable extended key usage")
    }

    pub(super) fn check_as_peer(&self, purpose: Purpose) -> Result<()> {
        let is_server = purpose == Purpose::Server;
        let key_fits = self.key_usage.is_none_or(|usage| {
            usage.digital_signature()
                || usage.key_agreement()
                || is_server && usage.key_encipherment()
        });
        // The first bit stands for clients, and the second for servers.
        let has_bit = |bits: &BitString| bits.bits().nth(usize::from(is_server)) == Some(true);
        let type_fits = self.netscape_type.as_ref().is_none_or(has_bit);
        self.require(key_fits && type_fits, "has an unsuitable key usage")
    }

    pub(super) fn check_as_authority(
        &self,
        authorities_below: usize,
        ends_path: bool,
    ) -> Result<()> {
        let is_old_root = self.content.version() == Version::V1 && self.is_self_issued();
        let is_authority = match &self.basic_constraints {
            Some(constraints) => constraints.ca,
            None => ends_path && (is_old_root || self.key_usage.is_some()),
        };
        let may_sign = self.key_usage.is_none_or(|usage| usage.key_cert_sign());
        self.require(is_authority && may_sign, "is not that of an authority")?;
        let limit = self.basic_constraints.as_ref().and_then(|own| own.path_len_constraint);
        let is_within = limit.is_none_or(|limit| authorities_below <= usize::from(limit));
        self.require(is_within, "allows fewer intermediate authorities")
    }

    pub(super) fn require(&self, holds: bool, otherwise: &str) -> Result<()> {
        if holds { Ok(()) } else { Err(self.refusal(otherwise)) }
    }

    pub(super) fn refusal(&self, reason: &str) -> Error {
        let subject = String::from_iter(self.content.subject().to_string().chars().take(200));
        error(format_args!("the certificate {subject:?} {reason}"))
    }
}

fn count_oids(der: &[u8], depth: usize) -> usize {
    let (Ok(mut reader), 1..) = (SliceReader::new(der), depth) else { return 0 };
    let counts =
        std::iter::from_fn(|| AnyRef::decode(&mut reader).ok()).map(|own| match own.tag() {
            Tag::ObjectIdentifier => 1,
            _ => count_oids(own.value(), depth - 1),
        });
    counts.sum()
}

/// Fails if the extension is damaged or repeated.
pub(super) fn extension<T: DecodeOwned<Error = der::Error>>(
    all: &[Extension],
    id: ObjectIdentifier,
) -> der::Result<Option<T>> {
    let mut found = all.iter().filter(|own| own.extn_id == id);
    match (found.next(), found.next()) {
        (only, None) => only.map(|own| T::from_der(own.extn_value.as_bytes())).transpose(),
        (_, Some(_)) => Err(der::ErrorKind::Value { tag: Tag::Sequence }.into()),
    }
}
