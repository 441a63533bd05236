"""A swarm node's manager and session follow the role in its certificate."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from agent.swarm.bootstrap import CreateSwarm, JoinSwarm, ResumeSwarm
from agent.swarm.core.node_state import PendingJoin, initial_state
from agent.swarm.core.swarm_status import ManagerPhase, get_local_node_state, is_control_available
from agent.swarm.ports.manager import ManagerFailed, ManagerReady
from skep.api.access.documents import POLICY_KEY
from skep.api.cluster_errors import NoSuchNode
from skep.api.errors import NotFound, Unavailable
from skep.api.swarm_errors import InvalidJoinToken
from skep.pki.errors import CertificateExpired
from tests.fakes.certificates import FakeCertificates
from tests.fakes.dispatchers import session_message
from tests.fakes.records import FakeRecords
from tests.support.waiting import run_ready_tasks, step_until
from tests.unit.agent.swarm.node_harness import (
    ADDRESSES,
    MANAGER,
    MEMBER,
    REMOTE,
    WORKER,
    NodeHarness,
)

INITIALIZED = initial_state(ADDRESSES)
JOINING = initial_state(ADDRESSES, PendingJoin(remotes=(REMOTE,), token="SWMTKN", availability=""))


async def test_a_worker_joins_and_forgets_the_token() -> None:
    """A token left on a worker's disk would let anyone with the disk join."""
    harness = NodeHarness(JOINING, FakeCertificates(granted=WORKER))
    harness.leader.messages.put_nowait(session_message())

    async with harness.running(JoinSwarm()) as node:
        await node.wait_ready()

        assert harness.certificates.requests == [((REMOTE,), "SWMTKN", "")]
        assert harness.file.state is not None
        assert harness.file.state.pending is None
        assert get_local_node_state(node.status) == "active"
        assert not harness.launcher.launched


async def test_manager_joins_through_remote_address() -> None:
    harness = NodeHarness(JOINING, FakeCertificates(granted=MANAGER))
    harness.leader.messages.put_nowait(session_message(role=MANAGER))

    async with harness.running(JoinSwarm()) as node:
        await node.wait_ready()

        assert is_control_available(node.status)
        assert [arguments.join for arguments, _ in harness.launcher.launched] == [(REMOTE,)]
    assert harness.launcher.launched[0][1].stops == 1


async def test_refused_join_raises_managers_error() -> None:
    harness = NodeHarness(JOINING, FakeCertificates(granted=InvalidJoinToken()))

    async with harness.running(JoinSwarm()) as node:
        with pytest.raises(InvalidJoinToken):
            await node.wait_ready()


async def test_unanswered_join_is_retried_only_after_restart() -> None:
    """A user at the terminal needs the error; after a restart, nobody is waiting."""
    harness = NodeHarness(JOINING, FakeCertificates(granted=Unavailable("nobody")))
    async with harness.running(JoinSwarm()) as node:
        with pytest.raises(Unavailable):
            await node.wait_ready()

    certificates = FakeCertificates()
    certificates.granted = [Unavailable("nobody"), WORKER]
    harness = NodeHarness(JOINING, certificates)
    harness.leader.messages.put_nowait(session_message())
    async with harness.running(ResumeSwarm()) as node:
        await step_until(lambda: node.status.error == "nobody")
        harness.clock.advance(1)
        await node.wait_ready()


async def test_init_starts_manager_and_loads_its_certificate() -> None:
    certificates = FakeCertificates()
    harness = NodeHarness(INITIALIZED, certificates)
    harness.leader.messages.put_nowait(session_message(role=MANAGER))

    async with harness.running(CreateSwarm(b"{}")) as node:
        await step_until(lambda: len(harness.launcher.launched) == 1)
        certificates.on_disk = MANAGER
        await node.wait_ready()

        arguments = harness.launcher.launched[0][0]
        assert (arguments.init, arguments.join) == (b"{}", ())
        assert harness.file.state is not None, "saved only once the swarm exists"


async def test_failed_init_raises_and_saves_no_state() -> None:
    harness = NodeHarness(INITIALIZED, FakeCertificates(), ManagerFailed("invalid spec", 400))

    async with harness.running(CreateSwarm(b"{}")) as node:
        with pytest.raises(ManagerFailed, match="invalid spec"):
            await node.wait_ready()

    assert harness.file.state is None


async def test_promotion_renews_certificate_and_starts_manager() -> None:
    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=WORKER, granted=MANAGER))
    harness.leader.messages.put_nowait(session_message(role=WORKER))

    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()
        harness.leader.messages.put_nowait(session_message(role=MANAGER))

        await harness.manager_phase(ManagerPhase.SERVING)

        assert MANAGER is node.status.role
        assert [arguments.join for arguments, _ in harness.launcher.launched] == [(REMOTE,)]
        await step_until(lambda: len(harness.leader.registrations) == 2)


async def test_demotion_stops_manager_and_deletes_its_state() -> None:
    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=MANAGER, granted=WORKER))
    harness.file.has_log = True
    harness.leader.messages.put_nowait(session_message(role=MANAGER))

    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()
        assert [arguments.join for arguments, _ in harness.launcher.launched] == [(REMOTE,)]
        harness.leader.messages.put_nowait(session_message(role=WORKER))

        await step_until(lambda: "clear manager" in harness.file.history)

        assert ManagerPhase.ABSENT is node.status.manager
        assert harness.launcher.launched[0][1].stops == 1
        assert harness.certificates.released == 1, "the key is no longer locked by the manager's"


async def test_node_stop_waits_for_stopping_manager() -> None:
    """A manager that leaves by force is demoted first, and its node is stopped right after."""
    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=MANAGER, granted=WORKER))
    harness.file.has_log = True
    harness.leader.messages.put_nowait(session_message(role=MANAGER))
    harness.node.start(ResumeSwarm())
    await harness.node.wait_ready()
    manager = harness.launcher.launched[0][1]
    manager.may_exit.clear()
    harness.leader.messages.put_nowait(session_message(role=WORKER))
    await step_until(lambda: manager.stops == 1)

    stopping = asyncio.ensure_future(harness.node.stop())
    for _ in range(20):
        await asyncio.sleep(0)
    assert not stopping.done(), "its manager still writes to the disk"
    manager.may_exit.set()

    async with asyncio.timeout(5):
        await stopping


async def test_promotion_during_demotion_starts_fresh_manager() -> None:
    """The cluster removed the old Raft member, and accepts no member with its log."""
    certificates = FakeCertificates(on_disk=MANAGER)
    certificates.granted = [WORKER, MANAGER]
    harness = NodeHarness(MEMBER, certificates)
    harness.file.has_log = True
    harness.leader.messages.put_nowait(session_message(role=MANAGER))

    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()
        old = harness.launcher.launched[0][1]
        old.may_exit.clear()
        harness.leader.messages.put_nowait(session_message(role=WORKER))
        await step_until(lambda: old.stops == 1)
        harness.leader.messages.put_nowait(session_message(role=MANAGER))
        await step_until(lambda: node.status.role is MANAGER)
        old.may_exit.set()

        await step_until(lambda: len(harness.launcher.launched) == 2)

        assert "clear manager" in harness.file.history
        assert harness.launcher.launched[1][0].join == (REMOTE,)


async def test_locked_manager_opens_session_after_unlock() -> None:
    certificates = FakeCertificates(on_disk=MANAGER)
    certificates.is_locked = True
    harness = NodeHarness(MEMBER, certificates, ManagerReady("self", locked=True))
    harness.file.has_log = True

    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()
        assert get_local_node_state(node.status) == "locked"
        assert not harness.leader.registrations

        await node.on_unlocked("right")
        harness.leader.messages.put_nowait(session_message(role=MANAGER))

        await node.wait_ready()
        assert is_control_available(node.status)


@pytest.mark.parametrize("locked", [False, True])
async def test_requests_wait_for_manager_status_after_restart(*, locked: bool) -> None:
    """`docker swarm unlock` after a boot would otherwise report that the swarm is not locked."""
    harness = NodeHarness(
        MEMBER, FakeCertificates(on_disk=MANAGER), ManagerReady("self", locked=locked)
    )
    harness.file.has_log = True
    harness.launcher.may_report.clear()

    async with harness.running(ResumeSwarm()) as node:
        request = asyncio.ensure_future(node.wait_for_status())
        await step_until(lambda: len(harness.launcher.launched) == 1)
        for _ in range(20):
            await asyncio.sleep(0)
        assert not request.done()

        harness.launcher.may_report.set()

        await request
        assert (ManagerPhase.LOCKED if locked else ManagerPhase.SERVING) is node.status.manager


async def test_worker_status_is_known_without_managers_after_restart() -> None:
    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=WORKER))

    async with harness.running(ResumeSwarm()) as node:
        async with asyncio.timeout(5):
            await node.wait_for_status()

        assert not harness.leader.heartbeats


async def test_force_new_cluster_is_not_repeated_on_manager_restart() -> None:
    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=MANAGER))
    harness.file.has_log = True
    harness.leader.messages.put_nowait(session_message(role=MANAGER))

    async with harness.running(ResumeSwarm(force_new_cluster=True)) as node:
        await node.wait_ready()
        harness.launcher.launched[0][1].exit(-9)
        await harness.manager_phase(ManagerPhase.STARTING)
        harness.clock.advance(1)
        await step_until(lambda: len(harness.launcher.launched) == 2)

    assert [arguments.force_new_cluster for arguments, _ in harness.launcher.launched] == [
        True,
        False,
    ]


async def test_removed_node_reports_error_state() -> None:
    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=WORKER))
    harness.leader.messages.put_nowait(NoSuchNode("self"))

    async with harness.running(ResumeSwarm()) as node:
        await step_until(lambda: get_local_node_state(node.status) == "error")

        assert "the managers refuse this node" in node.status.error
    assert "`docker swarm join-token worker`" in node.remedy


@pytest.mark.parametrize(
    "error", [NotFound("the session has ended"), CertificateExpired(datetime.now(UTC))]
)
async def test_ended_session_or_expired_certificate_is_no_removal(error: Exception) -> None:
    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=WORKER))
    harness.leader.messages.put_nowait(error)

    async with harness.running(ResumeSwarm()) as node:
        await step_until(lambda: node.error_message)

        assert (node.status.error, node.remedy) == ("", "")


async def test_manager_addresses_are_saved() -> None:
    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=WORKER))
    harness.leader.messages.put_nowait(
        session_message(managers=(("m1", REMOTE), ("m2", "10.0.0.2:2377")))
    )

    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()

    assert harness.file.state is not None
    assert [manager.address for manager in harness.file.state.managers] == [REMOTE, "10.0.0.2:2377"]


async def test_full_disk_keeps_the_session_and_manager_addresses_are_saved_later() -> None:
    """The session carries the report of the full disk, so it must not depend on a write."""
    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=WORKER))
    harness.leader.messages.put_nowait(session_message(managers=(("m1", REMOTE),)))

    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()
        harness.file.is_disk_full = True
        harness.leader.messages.put_nowait(
            session_message(managers=(("m1", REMOTE), ("m2", "10.0.0.2:2377")))
        )
        await step_until(lambda: "failed save" in harness.file.history)
        await run_ready_tasks()
        harness.file.is_disk_full = False
        harness.clock.advance(10)
        await step_until(lambda: len(harness.file.state.managers) == 2)

    assert len(harness.leader.registrations) == 1


async def test_full_disk_keeps_the_session_and_roots_and_policies_are_saved_later() -> None:
    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=WORKER))
    records = FakeRecords()
    await harness.access.load(records)
    harness.certificates.roots = b"roots"  # a changed description would register again
    harness.certificates.is_disk_full = records.is_failing = True
    harness.leader.messages.put_nowait(
        replace(session_message(), has_access_policy=True, trust_policy=b"{}")
    )

    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()
        await run_ready_tasks()
        harness.clock.advance(10)
        await run_ready_tasks()
        assert (harness.certificates.saved_roots, harness.saved_trust_policy) == (b"", b"")
        assert await records.load("access") == {}

        harness.certificates.is_disk_full = records.is_failing = False
        harness.clock.advance(10)
        await run_ready_tasks()

    assert (harness.certificates.saved_roots, harness.saved_trust_policy) == (b"roots", b"{}")
    assert [*await records.load("access")] == [POLICY_KEY]
    assert len(harness.leader.registrations) == 1


async def test_events_of_a_restarted_manager_are_followed_at_once() -> None:
    streams = []

    async def follow_events():
        streams.append(manager := harness.launcher.launched[-1][1])
        await manager.wait_exit()
        raise Unavailable("the connection was closed")

    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=MANAGER), follow_events=follow_events)
    harness.file.has_log = True
    harness.leader.messages.put_nowait(session_message(role=MANAGER))

    async with harness.running(ResumeSwarm()):
        await step_until(lambda: streams)
        streams[0].exit(1)
        await run_ready_tasks()
        harness.clock.advance(0.2)  # the manager's back-off
        await harness.manager_phase(ManagerPhase.SERVING)
        await run_ready_tasks()

        assert len(streams) == 2
