"""A join is refused only if the managers prove that NAT hides the chosen address."""

from __future__ import annotations

from ipaddress import ip_address

import pytest
from msgspec.structs import replace

from agent.host.core.addresses import Interface
from agent.swarm.join import BehindNat, join
from agent.swarm.ports.certificates import SourceAddress
from skep.api.types.nodes import NodeRole
from tests.unit.agent.swarm.harness import JOIN, REMOTE, SwarmHarness

PUBLIC = "203.0.113.5"
DIRECT = "10.0.0.2:2377"


@pytest.fixture(autouse=True)
def _join_as_worker(harness: SwarmHarness) -> None:
    harness.interfaces.append(Interface("eth1", (ip_address("192.0.2.9"),)))
    harness.source = "10.0.0.9"
    harness.joining_as(NodeRole.WORKER)


async def test_refusal_names_the_flag_and_leaves_nothing(harness: SwarmHarness) -> None:
    harness.seen_by[REMOTE] = SourceAddress(PUBLIC, (REMOTE,))

    with pytest.raises(BehindNat, match=f"Join with --advertise-addr {PUBLIC} "):
        await join(harness.env, JOIN)

    assert (harness.file.state, harness.membership.node) == (None, None)
    assert harness.certificates.requests == []


@pytest.mark.parametrize(
    ("port", "advice"), [(0, "skep wireguard enable"), (51820, "forward 2377/tcp and 51820/udp")]
)
async def test_refusal_says_what_wireguard_changes(harness: SwarmHarness, port, advice) -> None:
    harness.seen_by[REMOTE] = SourceAddress(PUBLIC, (REMOTE,), wireguard_port=port)

    with pytest.raises(BehindNat, match=advice):
        await join(harness.env, JOIN)


async def test_named_flag_is_enough_for_a_machine_with_two_addresses(harness: SwarmHarness) -> None:
    await join(harness.env, replace(JOIN, AdvertiseAddr=PUBLIC))

    assert harness.file.state is not None
    assert (harness.file.state.advertise, harness.file.state.local) == (
        f"{PUBLIC}:2377",
        "10.0.0.9",
    )


@pytest.mark.parametrize("flag", ["AdvertiseAddr", "DataPathAddr"])
async def test_given_address_is_not_checked(harness: SwarmHarness, flag: str) -> None:
    harness.seen_by[REMOTE] = SourceAddress(PUBLIC, (REMOTE,))

    await join(harness.env, replace(JOIN, **{flag: "10.0.0.9"}))

    assert harness.status.is_worker


@pytest.mark.parametrize(
    "seen_by",
    [
        pytest.param({}, id="manager of an earlier release"),
        pytest.param({REMOTE: SourceAddress("192.0.2.9", (REMOTE,))}, id="second interface"),
        pytest.param({REMOTE: SourceAddress(PUBLIC)}, id="standalone manager"),
        pytest.param(
            {REMOTE: SourceAddress(PUBLIC, (DIRECT,)), DIRECT: SourceAddress("10.0.0.9")},
            id="load balancer",
        ),
        pytest.param(
            {REMOTE: SourceAddress(PUBLIC, (REMOTE, DIRECT))}, id="closed port on the data path"
        ),
    ],
)
async def test_join_without_proof_of_nat_succeeds(
    harness: SwarmHarness, seen_by: dict[str, SourceAddress]
) -> None:
    harness.seen_by = seen_by

    await join(harness.env, JOIN)

    assert harness.status.is_worker
