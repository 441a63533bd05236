"""A session goes through a follower while the link to the leader is broken."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from agent.link.messages import LeaderRedirect, SessionMessage, SessionRequest
from skep.api.errors import Unavailable, Unsupported
from tests.fakes.dispatchers import FakeManager, session_message
from tests.fakes.relays import RELAYED, FakeRelays
from tests.unit.agent.link.harness import BOTH, ONE, TWO, SessionHarness


class Follower(FakeManager):
    """Always names the leader."""

    async def session(self, registration: SessionRequest) -> AsyncIterator[LeaderRedirect]:
        yield LeaderRedirect("m1", ONE)


class Leader(FakeManager):
    """Accepts every registration, unless its handshakes fail."""

    fails_handshakes = False

    async def session(
        self, registration: SessionRequest
    ) -> AsyncIterator[SessionMessage | LeaderRedirect]:
        if self.fails_handshakes:
            raise Unavailable("the handshake timed out")
        if registration.is_probe:
            yield LeaderRedirect("m1", ONE)
            return
        self.registrations.append(registration)
        yield session_message(managers=BOTH)
        await self.messages.get()


class Cluster(SessionHarness):
    """A leader at ONE, and a follower at TWO."""

    def __init__(self) -> None:
        self.relays = FakeRelays()
        super().__init__(self.relays)
        self.direct, self.relayed = Leader(), Leader()
        self.connector.managers = {ONE: self.direct, TWO: Follower(), RELAYED: self.relayed}

    def cut(self, fault: str = "silent") -> None:
        if fault == "handshake":
            self.direct.fails_handshakes = True
        else:
            getattr(self.connector, fault).add(ONE)
        self.direct.messages.put_nowait(None)

    def heal(self) -> None:
        self.direct.fails_handshakes = False
        self.connector.silent.clear()
        self.connector.closed.clear()

    async def advance(self, seconds: float) -> None:
        for _ in range(round(seconds * 10)):
            self.clock.advance(0.1001)
            for _ in range(40):
                await asyncio.sleep(0)

    def list_messages(self) -> list[str]:
        assert self.relay_fallback is not None
        return [problem.message for problem in self.relay_fallback.list_problems()]


@pytest.fixture
async def cluster() -> AsyncIterator[Cluster]:
    cluster = Cluster()
    running = asyncio.ensure_future(cluster.session.run())
    await cluster.advance(0.2)
    assert len(cluster.direct.registrations) == 1
    yield cluster
    running.cancel()
    await asyncio.wait({running})


@pytest.mark.parametrize("fault", ["silent", "closed", "handshake"])
async def test_session_is_relayed_until_the_link_heals(cluster: Cluster, fault: str) -> None:
    cluster.cut(fault)
    await cluster.advance(3)
    assert cluster.relays.asked == [(TWO, ONE)]

    await cluster.advance(20)
    assert (len(cluster.relayed.registrations), len(cluster.relayed.heartbeats)) == (1, 4)

    cluster.heal()
    await cluster.advance(7)
    assert (len(cluster.direct.registrations), cluster.list_messages()) == (2, [])


async def test_warning_names_the_nodes_the_port_and_the_remedy(cluster: Cluster) -> None:
    cluster.cut()

    await cluster.advance(3)

    assert cluster.list_messages() == [
        (
            "worker cannot reach the leader boss at 10.0.0.1, TCP port 2377, and keeps its session "
            "through follower: allow that port from worker to boss, and check the routes in both "
            "directions"
        )
    ]


async def test_flapping_link_does_not_get_the_session_back(cluster: Cluster) -> None:
    cluster.cut("closed")
    await cluster.advance(3)

    for _ in range(5):
        cluster.heal()
        await cluster.advance(2)
        cluster.connector.closed.add(ONE)
        await cluster.advance(2)

    assert (len(cluster.direct.registrations), len(cluster.relayed.registrations)) == (1, 1)


async def test_new_certificate_keeps_the_detour(cluster: Cluster) -> None:
    cluster.cut()
    await cluster.advance(3)

    cluster.renew()
    await cluster.advance(2.5)

    assert len(cluster.relayed.registrations) == 2


async def test_follower_of_an_older_release_leaves_the_direct_link(cluster: Cluster) -> None:
    cluster.relays.error = Unsupported("the manager has no method")
    cluster.cut()
    await cluster.advance(10)
    assert cluster.losses[-1].message == (
        f"failed to connect to the leader at {ONE}, and the manager at {TWO} does not relay: "
        "it runs a release before 0.4.0"
    )
    assert len(cluster.relays.asked) <= 5

    cluster.heal()
    await cluster.advance(1.2)

    assert (len(cluster.direct.registrations), cluster.list_messages()) == (2, [])


async def test_own_manager_is_no_relay(cluster: Cluster) -> None:
    cluster.own_address = TWO
    cluster.cut()

    await cluster.advance(10)

    assert cluster.relays.asked == []
