//! Builds a certification path from a certificate to the trust store and validates it (RFC 5280, section 6), accepting
//! and rejecting the same chains as Java.
//!
//! The peer may send its intermediate certificates in any order. A path is first found by names alone. Its signatures
//! are then checked from the trust store downwards, so that no key is used before a trusted key has vouched for it.

mod constraints;
mod extensions;
mod policies;

use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::{CertificateError, DistinguishedName, Error};
use x509_parser::prelude::X509Certificate;

pub(super) use self::constraints::allows_host;
pub(super) use self::extensions::{Role, check_issuer};
use super::certificate::{Name, parse};
use super::refusal::{Refusal, quoted};
use super::signature::{Algorithm, PublicKey};
use super::stores::Certificates;

/// The maximum number of certificates in a path, excluding the trusted certificate.
const LENGTH_MAX: usize = 10;
/// The maximum number of search steps for one chain. With `SIGNATURES_MAX`, it bounds the work when
/// many certificates have the same name.
const STEPS_MAX: usize = 1000;
const SIGNATURES_MAX: usize = 100;

#[derive(Debug)]
pub(super) struct TrustStore(Vec<(Name, CertificateDer<'static>)>);

/// A parsed certificate with its subject and issuer names normalised for comparison.
struct Link<'a> {
    certificate: X509Certificate<'a>,
    subject: Name,
    issuer: Name,
}

impl<'a> Link<'a> {
    fn parse(der: &'a [u8]) -> Result<Self, Error> {
        let certificate = parse(der)?;
        let (subject, issuer) = (Name::of(certificate.subject()), Name::of(certificate.issuer()));
        Ok(Self { certificate, subject, issuer })
    }

    fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }
}

impl TrustStore {
    pub(super) fn new(trusted: Certificates) -> Result<Self, Error> {
        let named = trusted.into_iter().map(|der| Ok((Name::of(parse(&der)?.subject()), der)));
        named.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn subjects(&self) -> Vec<DistinguishedName> {
        let parsed = self.0.iter().filter_map(|(_, der)| parse(der).ok());
        parsed.map(|it| it.subject().as_raw().to_vec().into()).collect()
    }

    /// Verifies a certificate and its chain against the trust store. Does not check the host name.
    pub(super) fn verify(
        &self,
        der: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = Link::parse(der)?;
        check_dates(&leaf.certificate, now)?;
        PublicKey::of(&leaf.certificate)?;
        if self.0.iter().any(|(_, trusted)| trusted[..] == der[..]) {
            return Ok(());
        }
        let (presented, anchors) = self.candidates(&leaf, issuers);
        let mut search = Search {
            presented: &presented,
            anchors: &anchors,
            now,
            steps: 0,
            signatures: 0,
            failure: None,
            top: &leaf,
        };
        if search.extend(&mut vec![&leaf]) {
            return Ok(extensions::check_role(&leaf.certificate, role)?);
        }
        Err(search.failure.unwrap_or_else(|| untrusted(&leaf, search.top)).into())
    }

    /// Returns the presented and trusted certificates that could be issuers on a path from the certificate `der`.
    pub(super) fn above<'a>(
        &'a self,
        der: &[u8],
        issuers: &'a [CertificateDer<'_>],
    ) -> Result<Vec<X509Certificate<'a>>, Error> {
        let (presented, anchors) = self.candidates(&Link::parse(der)?, issuers);
        Ok(presented.into_iter().chain(anchors).map(|it| it.certificate).collect())
    }

    /// Returns the validity period, in Unix seconds, of the chain's trusted issuer. If several
    /// match, uses the one that expires last.
    pub(super) fn anchor_validity(&self, chain: &[CertificateDer<'_>]) -> Option<(i64, i64)> {
        let (leaf, issuers) = chain.split_first()?;
        let (_, anchors) = self.candidates(&Link::parse(leaf).ok()?, issuers);
        let periods = anchors.iter().map(|it| it.certificate.validity());
        periods
            .map(|it| (it.not_before.timestamp(), it.not_after.timestamp()))
            .max_by_key(|it| it.1)
    }

    /// Returns the candidates for a path: the intermediate certificates that the peer sent, and the trusted
    /// certificates that the leaf or an intermediate names as its issuer.
    fn candidates<'a>(
        &'a self,
        leaf: &Link<'_>,
        issuers: &'a [CertificateDer<'_>],
    ) -> (Vec<Link<'a>>, Vec<Link<'a>>) {
        let presented: Vec<_> = issuers.iter().filter_map(|der| Link::parse(der).ok()).collect();
        let is_named =
            |name: &Name| leaf.issuer == *name || presented.iter().any(|it| it.issuer == *name);
        let named = self.0.iter().filter(|(subject, _)| is_named(subject));
        let anchors = named.filter_map(|(_, der)| Link::parse(der).ok()).collect();
        (presented, anchors)
    }
}

struct Search<'a> {
    presented: &'a [Link<'a>],
    anchors: &'a [Link<'a>],
    now: UnixTime,
    steps: usize,
    signatures: usize,
    /// The error of the first candidate path that failed for a reason other than a wrong signature.
    failure: Option<Refusal>,
    /// The certificate most recently found to lack a trusted issuer, whose issuer is named in the error message.
    top: &'a Link<'a>,
}

impl<'a> Search<'a> {
    /// Returns true if `path`, which starts with the leaf, can be extended to a valid path that
    /// ends at a trusted certificate.
    fn extend(&mut self, path: &mut Vec<&'a Link<'a>>) -> bool {
        let last = path[path.len() - 1];
        self.top = last;
        for anchor in self.anchors.iter().filter(|it| it.subject == last.issuer) {
            let downwards: Vec<_> =
                [anchor].into_iter().chain(path.iter().rev().copied()).collect();
            match self.is_valid(&downwards) {
                Ok(true) => return true,
                Ok(false) => {}
                Err(refusal) => drop(self.failure.get_or_insert(refusal)),
            }
        }
        for next in self.presented.iter().filter(|it| it.subject == last.issuer) {
            self.steps += 1;
            if self.steps > STEPS_MAX
                || self.signatures > SIGNATURES_MAX
                || path.len() == LENGTH_MAX
            {
                let reason = "comes with too many issuers; send only the certificates of its chain";
                self.failure.get_or_insert_with(|| Refusal::of(&path[0].certificate, reason));
                return false;
            }
            if path.iter().all(|it| it.certificate.as_raw() != next.certificate.as_raw()) {
                path.push(next);
                if self.extend(path) {
                    return true;
                }
                path.pop();
            }
        }
        false
    }

    /// Validates a complete `path`, which starts with the trusted certificate. Returns `Ok(false)` if a signature is
    /// wrong, and an error for any other defect.
    fn is_valid(&mut self, path: &[&'a Link<'a>]) -> Result<bool, Refusal> {
        for pair in path.windows(2) {
            self.signatures += 1;
            if !has_signed(&pair[0].certificate, &pair[1].certificate)? {
                self.top = pair[1];
                return Ok(false);
            }
        }
        check_path(path, self.now).map(|()| true)
    }
}

/// Runs all path validation checks except the signature checks. `path` starts with the trusted certificate.
fn check_path(path: &[&Link<'_>], now: UnixTime) -> Result<(), Refusal> {
    for link in &path[1..] {
        check_dates(&link.certificate, now)?;
        extensions::check_understood(&link.certificate)?;
    }
    extensions::check_issuers(path)?;
    constraints::check(path)?;
    policies::check(&path[1..])
}

/// Fuzz target for the checks that follow signature verification, which fuzzed input could never
/// pass. `chain` starts with the leaf.
#[cfg(any(test, feature = "testing", fuzzing))]
pub(super) fn fuzz(chain: &[CertificateDer<'_>], now: UnixTime) {
    let links = chain.iter().take(LENGTH_MAX + 1).rev().filter_map(|der| Link::parse(der).ok());
    let links = Vec::from_iter(links);
    if let [_, .., leaf] = &links[..] {
        let _ = check_path(&Vec::from_iter(&links), now);
        let _ = extensions::check_role(&leaf.certificate, Role::Client);
    }
}

pub(super) fn has_signed(
    issuer: &X509Certificate<'_>,
    child: &X509Certificate<'_>,
) -> Result<bool, Refusal> {
    let (key, algorithm) = (PublicKey::of(issuer)?, Algorithm::of(child)?);
    Ok(child.signature_algorithm == child.tbs_certificate.signature
        && key.verifies(algorithm, child.tbs_certificate.as_ref(), &child.signature_value.data))
}

fn untrusted(leaf: &Link<'_>, top: &Link<'_>) -> Refusal {
    let issuer = quoted(top.certificate.issuer());
    let reason = format!(
        "is not signed by a CA in the trust store; add the CA {issuer} that signed its chain to \
         the trust store, or to the chain if it is an intermediate CA"
    );
    Refusal::of(&leaf.certificate, reason).with_kind(CertificateError::UnknownIssuer)
}

pub(super) fn check_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Refusal> {
    let (from, to) = (certificate.validity().not_before, certificate.validity().not_after);
    let reason = match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
        now if now > to.timestamp() => format!("has expired: it was valid until {to}; renew it"),
        now if now < from.timestamp() => {
            format!("is not valid yet: it is valid from {from}; check the clocks")
        }
        _ => return Ok(()),
    };
    // TLS has one alert for both.
    Err(Refusal::of(certificate, reason).with_kind(CertificateError::Expired))
}
