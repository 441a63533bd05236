"""Sign certificates with the cluster's current CA."""

from __future__ import annotations

from api.types.swarm import CAConfig
from manager.core.ca.signer import external_cas_of, signer_of, trusted_roots
from manager.core.objects.cluster import RootCA
from manager.core.swarm_spec import DEFAULT_CERTIFICATE_LIFE_NS
from manager.ports.issuer import ExternalIssuer, Issuer
from pki.certificates import Identity


async def sign(
    issuer: Issuer,
    external: ExternalIssuer,
    root: RootCA,
    config: CAConfig,
    request: bytes,
    identity: Identity,
) -> bytes:
    """Return the PEM chain of a new certificate for the request's key and this identity.

    External CAs sign if the spec names any for the signing root, else the cluster's own
    key.
    Errors:  BadSigningRequest; ExternalIssuerFailed.
    """
    signer = signer_of(root)
    cas = external_cas_of(signer.certificate, config.ExternalCAs, root.certificate)
    if cas or not signer.key:
        chain = await external.issue(cas, signer.certificate, request, identity)
        return chain + signer.cross_signed.encode()
    life_ns = config.NodeCertExpiry or DEFAULT_CERTIFICATE_LIFE_NS
    return issuer.issue(signer, request, identity, life_ns)


def roots_pem(root: RootCA) -> bytes:
    """Return the trusted roots in PEM, the signing one last."""
    return "".join(trusted_roots(root)).encode()
