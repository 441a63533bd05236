"""Root CA rotation (`docker swarm ca --rotate`): replace the root without locking out any node.

    steady ──start──▶ rotating ──all nodes renewed──▶ steady, with the new root and new tokens
                      │  ▲
                      │  └── start: a different new root replaces the first one
                      └───── cancel: the old root stays, and nodes renew their certificates from it

During a rotation the new root signs all certificates. Nodes that trust only the old root accept
them through the cross-signed certificate. A node that was offline can therefore reconnect with its
old certificate, and renew it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import TypeAlias

from msgspec.structs import replace

from manager.ca.core.signer import find_external_cas, get_signer, is_same_pem
from manager.state.objects.cluster import RootCA, RootRotation
from manager.state.objects.node import IssuanceState, Node
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.swarm import CAConfig, ExternalCA


@dataclass(frozen=True, slots=True)
class KeepRoot:
    """The current root, or the rotation in progress, already matches the spec."""


@dataclass(frozen=True, slots=True)
class CancelRotation:
    """Keep the current root and end the rotation, with `key` as the signing key."""

    key: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class ContinueRotation:
    """Continue the rotation, with `key` as the new root's signing key."""

    key: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class StartRotation:
    """Start or restart a rotation to `certificate`, or to a generated root if it is None."""

    certificate: str | None = None
    key: str = field(default="", repr=False)


RotationPlan: TypeAlias = KeepRoot | CancelRotation | ContinueRotation | StartRotation


def plan_rotation(root: RootCA, config: CAConfig) -> RotationPlan:
    """Return the action that `config` requests. Its certificates must already be validated.

    If `config` has the current or the new root's certificate but no key, the stored key is kept.
    The API redacts keys, and a client that sends the spec back unmodified must not cause a change.
    Errors:  InvalidSpec if neither a key nor an external CA could sign for the desired root.
    """
    certificate, key = config.SigningCACert, config.SigningCAKey
    if not certificate and config.ForceRotate != root.last_forced:
        return StartRotation()
    if not certificate:
        signer = get_signer(root)
        root_description = "current" if root.rotation is None else "next"
        _check_can_sign(signer.certificate, signer.key, root_description, root, config.ExternalCAs)
        return KeepRoot()
    action = _plan_for_root(certificate, key, root)
    _check_can_sign(
        certificate, _get_signing_key(action, root), "desired", root, config.ExternalCAs
    )
    return action


def _plan_for_root(certificate: str, key: str, root: RootCA) -> RotationPlan:
    if is_same_pem(certificate, root.certificate):
        is_current = root.rotation is None and key in ("", root.key)
        return KeepRoot() if is_current else CancelRotation(key or root.key)
    rotation = root.rotation
    if rotation is not None and is_same_pem(certificate, rotation.certificate):
        return KeepRoot() if key in ("", rotation.key) else ContinueRotation(key)
    return StartRotation(certificate, key)


def _get_signing_key(action: RotationPlan, root: RootCA) -> str:
    return get_signer(root).key if isinstance(action, KeepRoot) else action.key


def _check_can_sign(
    certificate: str, key: str, root_description: str, root: RootCA, external_cas: list[ExternalCA]
) -> None:
    if not key and not find_external_cas(certificate, external_cas, root.certificate):
        raise InvalidSpec(
            "there must be at least one valid, reachable external CA corresponding to the "
            f"{root_description} CA certificate"
        )


def start_rotation(
    root: RootCA, certificate: str, key: str, cross_signed: str, force_rotate: int
) -> RootCA:
    """Start a rotation, and return the updated CA. Join tokens stay valid until it finishes."""
    rotation = RootRotation(certificate=certificate, key=key, cross_signed=cross_signed)
    return replace(root, rotation=rotation, last_forced=force_rotate)


def cancel_rotation(root: RootCA, key: str, force_rotate: int) -> RootCA:
    """Return the CA with its current root and no rotation."""
    return replace(root, key=key, rotation=None, last_forced=force_rotate)


def continue_rotation(root: RootCA, key: str, force_rotate: int) -> RootCA:
    """Return the CA with the signing key of its ongoing rotation replaced."""
    assert root.rotation is not None
    return replace(root, rotation=replace(root.rotation, key=key), last_forced=force_rotate)


def finish_rotation(root: RootCA, digest: str) -> RootCA:
    """Return the CA with the new root. The caller generates new join tokens."""
    assert root.rotation is not None
    rotation = root.rotation
    return RootCA(
        certificate=rotation.certificate,
        key=rotation.key,
        digest=digest,
        last_forced=root.last_forced,
    )


@dataclass(frozen=True, slots=True)
class RotationProgress:
    """The nodes whose certificates were not issued by the signing root.

    ids_to_renew:  nodes that must be asked to renew.
    pending_ids:   nodes that have not yet reported a new certificate, including `ids_to_renew`.
    """

    ids_to_renew: tuple[str, ...] = ()
    pending_ids: tuple[str, ...] = ()


def compute_progress(
    nodes: Iterable[Node], issuer_key: bytes, is_issued: Callable[[Node], bool]
) -> RotationProgress:
    """Return the progress of a rotation to the root whose public key (DER) is `issuer_key`.

    A node is done once it reports that root as its issuer. `is_issued` returns whether that root
    signed the node's latest certificate. Since the node may have failed to store the certificate,
    `is_issued` is sufficient only for nodes that report no issuer.
    """
    ids_to_renew, pending_ids = [], []
    for node in nodes:
        reported_key = node.description.TLSInfo.CertIssuerPublicKey
        if reported_key == issuer_key:
            continue
        has_certificate = is_issued(node)
        if not reported_key and has_certificate:
            continue
        pending_ids.append(node.id)
        if not has_certificate and node.certificate.state is not IssuanceState.RENEW:
            ids_to_renew.append(node.id)
    return RotationProgress(tuple(ids_to_renew), tuple(pending_ids))


def request_renewal(node: Node) -> Node:
    """Return the node, marked for certificate renewal."""
    return replace(node, certificate=replace(node.certificate, state=IssuanceState.RENEW))
