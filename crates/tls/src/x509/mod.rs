//! Validates certificate chains (RFC 5280, section 6) as PostgreSQL and libpq do through OpenSSL.
//!
//! rustls's verifier follows the rules of the web, which differ in both directions. It refuses the version 1 and self-signed
//! certificates that PostgreSQL's manual makes, and it never checks whether a trusted authority is expired, revoked or an
//! authority at all. Here x509-cert parses, ring verifies, and every certificate of a path passes the same checks.
//!
//! ```text
//! client ──▶ intermediate ──▶ root      A path ends at the highest listed certificate that it can reach.
//! sent       sent or listed   listed
//! ```
//!
//! Certificate policies are not evaluated, as in PostgreSQL.

mod certificate;
mod names;
mod revocation;
pub(crate) mod signature;

pub(crate) use certificate::{Certificate, Purpose};
pub(crate) use revocation::RevocationList;

use crate::{Result, error};
use rustls_pki_types::{CertificateDer, UnixTime};

/// These two bound the work that an unauthenticated peer can cause.
const CHAIN_LENGTH_MAX: usize = 16;
const SIGNATURE_CHECKS_MAX: usize = 100;

/// The certificates and revocation lists that an operator has listed.
#[derive(Debug)]
pub(crate) struct TrustStore {
    pub listed: Vec<Certificate>,
    pub revocations: Vec<RevocationList>,
    /// A certificate is refused if its issuer has no revocation list.
    pub requires_lists: bool,
}

impl TrustStore {
    /// Returns the peer's `own` certificate, if it has a valid path.
    pub fn verify(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<Certificate> {
        if intermediates.len() >= CHAIN_LENGTH_MAX {
            return Err(error(format_args!(
                "the chain has more than {CHAIN_LENGTH_MAX} certificates"
            )));
        }
        let own = Certificate::parse(own).map_err(error)?;
        let sent = intermediates.iter().filter_map(|der| Certificate::parse(der).ok());
        let sent = Vec::from_iter(sent.filter(|other| !self.listed.contains(other)));
        let mut search = PathSearch { store: self, sent: &sent, purpose, now, signature_checks: 0 };
        search.extend(&[], &own).unwrap_or_else(|| Err(own.refusal("has an unknown issuer")))?;
        Ok(own)
    }
}

struct PathSearch<'a> {
    store: &'a TrustStore,
    sent: &'a [Certificate],
    purpose: Purpose,
    now: UnixTime,
    signature_checks: usize,
}

impl PathSearch<'_> {
    /// Tries each issuer of `top`, since a renewed or cross-signed authority has several certificates.
    /// Returns `None` if no path reaches a listed certificate.
    fn extend(&mut self, below: &[&Certificate], top: &Certificate) -> Option<Result<()>> {
        let (store, path) = (self.store, [below, &[top]].concat());
        let is_listed = store.listed.contains(top);
        if is_listed && top.names_as_issuer(top) {
            return Some(self.check(&path));
        }
        let mut refusal = None;
        for issuer in store.listed.iter().chain(self.sent) {
            if !top.names_as_issuer(issuer) || path.contains(&issuer) {
                continue;
            }
            self.signature_checks += 1;
            if self.signature_checks > SIGNATURE_CHECKS_MAX {
                return Some(Err(top.refusal("has too many possible issuers")));
            }
            if top.signed.is_signed_by(issuer.key()) {
                match self.extend(&path, issuer) {
                    Some(Ok(())) => return Some(Ok(())),
                    other => refusal = refusal.or(other),
                }
            }
        }
        refusal.or_else(|| (is_listed && !below.is_empty()).then(|| self.check(&path)))
    }

    /// `path` begins with the peer's certificate, and its signatures are verified.
    fn check(&self, path: &[&Certificate]) -> Result<()> {
        for (depth, &certificate) in path.iter().enumerate() {
            certificate.check_use(self.purpose, self.now)?;
            match &path[..depth] {
                [] => certificate.check_as_peer(self.purpose)?,
                [peer, between @ ..] => {
                    let between = between.iter().copied().filter(|own| !own.is_self_issued());
                    let between = Vec::from_iter(between);
                    certificate.check_as_authority(between.len(), depth + 1 == path.len())?;
                    names::check_constraints(certificate, peer, &between)?;
                }
            }
            let as_root = certificate.names_as_issuer(certificate).then_some(certificate);
            let issuer = path.get(depth + 1).copied().or(as_root);
            revocation::check(self.store, certificate, issuer, self.now)?;
        }
        Ok(())
    }
}
