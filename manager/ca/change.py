"""Create the root CA at `swarm init`, and apply changes of the swarm's CA configuration."""

from __future__ import annotations

from typing import assert_never

from msgspec.structs import replace

from manager.ca.core.rotation import (
    CancelRotation,
    ContinueRotation,
    KeepRoot,
    StartRotation,
    cancel_rotation,
    continue_rotation,
    finish_rotation,
    plan_rotation,
    start_rotation,
)
from manager.ca.core.signer import find_external_cas
from manager.ca.issuer import ExternalIssuer, Issuer, RootKeyPair
from manager.state.objects.cluster import RootCA
from skep.api.types.nodes import NodeRole
from skep.api.types.swarm import CAConfig


def create_root_ca(issuer: Issuer, config: CAConfig) -> RootCA:
    """Return the root CA of a new cluster: the root in `config`, or else a generated root.

    If SigningCACert is unset, the first CACert among the external CAs becomes the root.
    Errors:  InvalidSpec, including for a root that has neither a key nor an external CA.
    """
    config = normalise_ca_config(issuer, config)
    external_roots = [ca.CACert for ca in config.ExternalCAs if ca.CACert]
    certificate = config.SigningCACert or (external_roots[0] if external_roots else "")
    key_pair = RootKeyPair(certificate, config.SigningCAKey) if certificate else issuer.new_root()
    root_ca = RootCA(
        certificate=key_pair.certificate,
        key=key_pair.key,
        digest=issuer.digest(key_pair.certificate),
        last_forced=config.ForceRotate,
    )
    plan_rotation(root_ca, without_signing_key(config))  # only to validate the configuration
    return with_new_tokens(issuer, root_ca)


def with_new_tokens(
    issuer: Issuer, root: RootCA, *, worker: bool = True, manager: bool = True
) -> RootCA:
    """Return the CA with new join tokens, which invalidates the old tokens."""
    if worker:
        root = replace(root, worker_token=issuer.new_token(root.certificate))
    if manager:
        root = replace(root, manager_token=issuer.new_token(root.certificate))
    is_rotated = {NodeRole.WORKER: worker, NodeRole.MANAGER: manager}
    kept = [entry for entry in root.expiring_tokens if not is_rotated[entry.role]]
    return replace(root, expiring_tokens=kept)


def normalise_ca_config(issuer: Issuer, config: CAConfig) -> CAConfig:
    """Validate the certificates in a CA config, and normalise them so that they can be compared.

    Errors:  InvalidSpec.
    """
    external_cas = [
        replace(ca, CACert=issuer.validate_root(ca.CACert, "").certificate)
        if ca.CACert.strip()
        else ca
        for ca in config.ExternalCAs
    ]
    if not config.SigningCACert.strip():
        return replace(config, ExternalCAs=external_cas, SigningCACert="", SigningCAKey="")
    key_pair = issuer.validate_root(config.SigningCACert, config.SigningCAKey)
    return replace(
        config,
        ExternalCAs=external_cas,
        SigningCACert=key_pair.certificate,
        SigningCAKey=key_pair.key,
    )


def without_signing_key(config: CAConfig) -> CAConfig:
    """Return the config without its signing certificate and key, which only `RootCA` stores."""
    return replace(config, SigningCACert="", SigningCAKey="")


async def apply_ca_config(
    issuer: Issuer, external_issuer: ExternalIssuer, root: RootCA, config: CAConfig
) -> RootCA:
    """Apply a normalised CA config, which may start, continue or cancel a root rotation.

    This may wait for external CAs, so call it outside the transaction. The transaction must then
    check that the stored CA is still `root`.
    Errors:  InvalidSpec; ExternalIssuerFailed.
    """
    decision = plan_rotation(root, config)
    match decision:
        case KeepRoot():
            return replace(root, last_forced=config.ForceRotate)
        case CancelRotation(key=key):
            return cancel_rotation(root, key, config.ForceRotate)
        case ContinueRotation(key=key):
            return continue_rotation(root, key, config.ForceRotate)
        case StartRotation(certificate=certificate, key=key):
            new_root = (
                issuer.new_root(root.certificate)
                if certificate is None
                else RootKeyPair(certificate, key)
            )
            cross_signed = await _cross_sign(
                issuer, external_issuer, root, config, new_root.certificate
            )
            return start_rotation(
                root, new_root.certificate, new_root.key, cross_signed, config.ForceRotate
            )
        case _:
            assert_never(decision)


def complete_rotation(issuer: Issuer, root: RootCA) -> RootCA:
    """Return the CA after its rotation, with the new root and new tokens."""
    assert root.rotation is not None
    return with_new_tokens(issuer, finish_rotation(root, issuer.digest(root.rotation.certificate)))


async def _cross_sign(
    issuer: Issuer,
    external_issuer: ExternalIssuer,
    root: RootCA,
    config: CAConfig,
    new_certificate: str,
) -> str:
    """Return the new root certificate, cross-signed by the current root."""
    if root.key:
        return issuer.cross_sign(new_certificate, RootKeyPair(root.certificate, root.key))
    external_cas = find_external_cas(root.certificate, config.ExternalCAs, root.certificate)
    return await external_issuer.cross_sign(external_cas, new_certificate, root)
