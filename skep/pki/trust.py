"""Authenticate the peers of a manager: the cluster's nodes, and holders of a valid join token."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from cryptography import x509
from msgspec import Struct

from skep.pki.certificates import (
    CertificateRole,
    Identity,
    compute_key_digest,
    find_issuer,
    is_ca,
    parse_identity,
    to_pem,
)
from skep.pki.errors import BadCertificate

_MAX_CHAIN_LENGTH = 4

JOINING_IDENTITY = Identity("", CertificateRole.JOIN, "")
"""The identity of a joining node, which has only a token."""


@dataclass(frozen=True, slots=True)
class TrustStore:
    """The trusted root CAs, and the CAs derived from the join tokens (see `pki.join`)."""

    roots: tuple[x509.Certificate, ...]
    join_cas: tuple[x509.Certificate, ...] = ()

    def bundle(self) -> bytes:
        """Return the issuers that TLS accepts for client certificates, in PEM.

        Of a root that was renewed with its key, TLS must not choose the expired certificate.
        """
        by_expiry = sorted(self.roots, key=lambda root: root.not_valid_after_utc)
        latest = {(root.subject, compute_key_digest(root)): root for root in by_expiry}
        return to_pem(*latest.values(), *self.join_cas)

    def roots_pem(self) -> bytes:
        """Return only the root CAs, in PEM; clients verify a manager's certificate against them."""
        return to_pem(*self.roots)

    def identify(
        self, certificate: x509.Certificate, chain: Sequence[x509.Certificate] = ()
    ) -> Identity:
        """Return the certificate's identity; JOINING_IDENTITY if it comes from a join token.

        The subject is trusted only if the issuer is a root, or an intermediate CA in the chain that
        a root signed (cross-signed during a rotation). A token holder could claim any subject.
        Errors:  BadCertificate if neither a root nor a token's CA signed it.
        """
        issuer = find_issuer(certificate, self.roots)
        if issuer or find_issuer(certificate, self._find_intermediates(chain)):
            return parse_identity(certificate)
        if find_issuer(certificate, self.join_cas) is not None:
            return JOINING_IDENTITY
        raise BadCertificate("the certificate was not issued by this cluster")

    def _find_intermediates(self, chain: Sequence[x509.Certificate]) -> list[x509.Certificate]:
        """Return the CA certificates in a chain that a root has signed."""
        return [
            certificate
            for certificate in chain[:_MAX_CHAIN_LENGTH]
            if is_ca(certificate) and find_issuer(certificate, self.roots) is not None
        ]


class AuthenticatedPeer(Struct, frozen=True):
    """A peer's identity, and the validity period and the key of its certificate."""

    identity: Identity
    valid_from: datetime
    expires: datetime
    key_digest: str

    def is_expired(self, now: datetime) -> bool:
        """Return whether the certificate has expired. A connection can outlive its certificate."""
        return now > self.expires


def authenticate_peer(
    chain: Sequence[x509.Certificate],
    trust_store: TrustStore,
    verified_chain: Sequence[x509.Certificate] = (),
) -> AuthenticatedPeer:
    """Authenticate a peer by its certificate chain, leaf first.

    verified_chain:  the chain that TLS has verified. A root's signature on the peer's
                     certificate is not checked again, which saves a quarter of a handshake's time.
    Errors:  BadCertificate for a peer outside this cluster.
    """
    if not chain:
        raise BadCertificate("the connection shows no certificate")
    certificate = chain[0]
    match verified_chain:
        case [leaf, issuer] if leaf == certificate and issuer in trust_store.roots:
            identity = parse_identity(certificate)
        case _:
            identity = trust_store.identify(certificate, chain)
    expires = min(one.not_valid_after_utc for one in (certificate, *verified_chain))
    valid_from = certificate.not_valid_before_utc
    return AuthenticatedPeer(identity, valid_from, expires, compute_key_digest(certificate))
