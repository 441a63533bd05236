"""Sign certificates with the cluster's current CA."""

from __future__ import annotations

from manager.ca.core.signer import find_external_cas, get_signer, trusted_roots
from manager.ca.issuer import ExternalIssuer, Issuer
from manager.state.core.swarm_spec import DEFAULT_CERT_EXPIRY_NS
from manager.state.objects.cluster import RootCA
from skep.api.types.swarm import CAConfig
from skep.pki.certificates import Identity


async def sign(
    issuer: Issuer,
    external_issuer: ExternalIssuer,
    root: RootCA,
    config: CAConfig,
    csr: bytes,
    identity: Identity,
) -> bytes:
    """Sign a CSR for the given identity; return the PEM chain.

    Uses the external CAs configured for the signing root, if any, and otherwise the root's key.
    Errors:  BadSigningRequest; ExternalIssuerFailed.
    """
    signer = get_signer(root)
    external_cas = find_external_cas(signer.certificate, config.ExternalCAs, root.certificate)
    if external_cas or not signer.key:
        chain = await external_issuer.issue(external_cas, signer.certificate, csr, identity)
        return chain + signer.cross_signed.encode()
    validity_ns = config.NodeCertExpiry or DEFAULT_CERT_EXPIRY_NS
    return issuer.issue(signer, csr, identity, validity_ns)


def roots_pem(root: RootCA) -> bytes:
    """Return the trusted root certificates in PEM, with the signing root last."""
    return "".join(trusted_roots(root)).encode()
