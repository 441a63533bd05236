"""Root rotation: the step that a spec requests, the nodes that must renew, and the result."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.ca.core.rotation import (
    CancelRotation,
    ContinueRotation,
    KeepRoot,
    RotationPlan,
    RotationProgress,
    StartRotation,
    cancel_rotation,
    compute_progress,
    continue_rotation,
    finish_rotation,
    plan_rotation,
    request_renewal,
    start_rotation,
)
from manager.ca.core.signer import get_signer, trusted_roots
from manager.state.objects.cluster import Cluster, NetworkKey, RootCA
from manager.state.objects.node import IssuanceState, Node, NodeCertificate
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.nodes import NodeDescription, TLSInfo
from skep.api.types.swarm import CAConfig, ExternalCA, SwarmSpec

STEADY = RootCA(
    certificate="A",
    key="a",
    digest="da",
    worker_token="wa",
    manager_token="ma",
    last_forced=3,
)
ROTATING = start_rotation(STEADY, "B", "b", "B by A", 4)
EXTERNAL = replace(STEADY, key="")
UNCHANGED = CAConfig(ForceRotate=3)


def ca_config(certificate: str, key: str = "", *external: ExternalCA) -> CAConfig:
    """Return a spec that names a root."""
    return CAConfig(
        SigningCACert=certificate, SigningCAKey=key, ForceRotate=3, ExternalCAs=list(external)
    )


CA_FOR_B = ExternalCA(URL="https://b", CACert="B")
CA_FOR_A = ExternalCA(URL="https://a")


@pytest.mark.parametrize(
    ("root", "config", "expected"),
    [
        (STEADY, UNCHANGED, KeepRoot()),
        (STEADY, CAConfig(ForceRotate=4), StartRotation()),
        (STEADY, ca_config("A"), KeepRoot()),
        (STEADY, ca_config("A\n", "a"), KeepRoot()),
        (STEADY, ca_config("A", "a2"), CancelRotation("a2")),
        (STEADY, ca_config("B", "b"), StartRotation("B", "b")),
        (STEADY, ca_config("B", "", CA_FOR_B), StartRotation("B", "")),
        (EXTERNAL, replace(UNCHANGED, ExternalCAs=[CA_FOR_A]), KeepRoot()),
        (ROTATING, CAConfig(ForceRotate=4), KeepRoot()),
        (ROTATING, CAConfig(ForceRotate=5), StartRotation()),
        (ROTATING, ca_config("B"), KeepRoot()),
        (ROTATING, ca_config("B", "b2"), ContinueRotation("b2")),
        (ROTATING, ca_config("A"), CancelRotation("a")),
        (ROTATING, ca_config("C", "c"), StartRotation("C", "c")),
    ],
)
def test_plan_follows_the_spec(root: RootCA, config: CAConfig, expected: RotationPlan) -> None:
    assert plan_rotation(root, config) == expected


@pytest.mark.parametrize(
    ("root", "config", "which"),
    [
        (STEADY, ca_config("B"), "desired"),
        (STEADY, ca_config("B", "", CA_FOR_A), "desired"),
        (EXTERNAL, UNCHANGED, "current"),
        (EXTERNAL, ca_config("A"), "desired"),
        (
            start_rotation(STEADY, "B", "", "x", 3),
            replace(UNCHANGED, ExternalCAs=[CA_FOR_A]),
            "next",
        ),
    ],
)
def test_root_without_key_or_external_ca_is_rejected(
    root: RootCA, config: CAConfig, which: str
) -> None:
    with pytest.raises(InvalidSpec, match=f"external CA corresponding to the {which} CA"):
        plan_rotation(root, config)


def test_new_root_signs_immediately_and_old_root_stays_trusted() -> None:
    signer = get_signer(ROTATING)

    assert (signer.certificate, signer.key, signer.cross_signed) == ("B", "b", "B by A")
    assert trusted_roots(ROTATING) == ("A", "B")
    assert (ROTATING.worker_token, ROTATING.manager_token) == ("wa", "ma")


def test_second_rotation_replaces_the_pending_root() -> None:
    again = start_rotation(ROTATING, "C", "c", "C by A", 5)

    assert trusted_roots(again) == ("A", "C")
    assert get_signer(again).cross_signed == "C by A"


def test_rotation_can_be_cancelled() -> None:
    cancelled = cancel_rotation(ROTATING, "a", 5)

    assert replace(STEADY, last_forced=5) == cancelled


def test_key_of_the_next_root_changes() -> None:
    assert (continue_rotation(ROTATING, "b2", 4).rotation.certificate, "b2") == ("B", "b2")  # type: ignore[union-attr]
    assert get_signer(continue_rotation(ROTATING, "b2", 4)).key == "b2"


def test_finished_rotation_leaves_the_new_root_and_no_old_token() -> None:
    after = finish_rotation(ROTATING, "db")

    assert after == RootCA(certificate="B", key="b", digest="db", last_forced=4)


def node(name: str, issuer_key: bytes, state: IssuanceState = IssuanceState.ISSUED) -> Node:
    """Return a node that reported its certificate's issuer; the certificate is the node's name."""
    return Node(
        id=name,
        description=NodeDescription(TLSInfo=TLSInfo(CertIssuerPublicKey=issuer_key)),
        certificate=NodeCertificate(state=state, certificate=name.encode()),
    )


@pytest.mark.parametrize(
    ("nodes", "expected"),
    [
        ([], RotationProgress()),
        ([node("old", b"A")], RotationProgress(("old",), ("old",))),
        ([node("old", b"A", IssuanceState.RENEW)], RotationProgress((), ("old",))),
        ([node("issued", b"A")], RotationProgress((), ("issued",))),
        ([node("old", b"B")], RotationProgress()),
        ([node("issued", b"")], RotationProgress()),
        ([node("old", b"")], RotationProgress(("old",), ("old",))),
        ([node("issued", b"B"), node("old", b"A")], RotationProgress(("old",), ("old",))),
    ],
    ids=["none", "old", "renewing", "issued", "reported", "silent", "silent-old", "mixed"],
)
def test_progress_waits_until_nodes_report_the_new_issuer(
    nodes: list[Node], expected: RotationProgress
) -> None:
    """A node that was issued a certificate may have crashed before it stored it."""
    progress = compute_progress(nodes, b"B", lambda candidate: candidate.id == "issued")

    assert progress == expected


def test_renewal_request_keeps_the_node_certificate() -> None:
    before = node("old", b"A")

    after = request_renewal(before)

    assert IssuanceState.RENEW is after.certificate.state
    assert before.certificate.certificate == after.certificate.certificate


@pytest.mark.parametrize(
    "value",
    [get_signer(ROTATING), CancelRotation("a"), ContinueRotation("b"), StartRotation("B", "b")],
)
def test_repr_hides_keys(value: object) -> None:
    assert "key" not in repr(value)


def test_cluster_repr_hides_all_secrets() -> None:
    config = CAConfig(SigningCAKey="s3cret")
    cluster = Cluster(
        id="c1",
        spec=SwarmSpec(CAConfig=config),
        root=replace(
            start_rotation(STEADY, "B", "s3cret", "x", 1), key="s3cret", worker_token="s3cret"
        ),
        unlock_key=b"s3cret",
        network_keys=[NetworkKey(subsystem="gossip", key=b"s3cret")],
    )

    for printed in (cluster, cluster.root, cluster.root.rotation, cluster.network_keys):
        assert "s3cret" not in repr(printed)
