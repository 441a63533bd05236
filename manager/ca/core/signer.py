"""Select the root CA that signs node certificates, and the roots that nodes trust."""

from __future__ import annotations

from dataclasses import dataclass, field

from manager.state.objects.cluster import RootCA
from skep.api.types.swarm import ExternalCA


@dataclass(frozen=True, slots=True)
class SigningCa:
    """The signing root, in PEM.

    `key` is "" with an external CA. During a rotation, `cross_signed` is the new root signed by the
    old root, for nodes that trust only the old root.
    """

    certificate: str
    key: str = field(repr=False)
    cross_signed: str = ""


def get_signer(root: RootCA) -> SigningCa:
    """Return the root CA that signs certificates. During a rotation, this is the new root."""
    if root.rotation is not None:
        rotation = root.rotation
        return SigningCa(rotation.certificate, rotation.key, rotation.cross_signed)
    return SigningCa(root.certificate, root.key)


def trusted_roots(root: RootCA) -> tuple[str, ...]:
    """Return the roots that all nodes trust: the current root, and the new root of a rotation."""
    if root.rotation is not None:
        return root.certificate, root.rotation.certificate
    return (root.certificate,)


def is_same_pem(first: str, second: str) -> bool:
    """Return whether two PEM texts are equal, ignoring whitespace."""
    return "".join(first.split()) == "".join(second.split())


def find_external_cas(
    certificate: str, external_cas: list[ExternalCA], current_root: str
) -> list[ExternalCA]:
    """Return the external CAs that sign for a root.

    An external CA without a certificate in its spec signs for the cluster's current root.
    """
    return [
        ca for ca in external_cas if is_same_pem(ca.CACert.strip() or current_root, certificate)
    ]
