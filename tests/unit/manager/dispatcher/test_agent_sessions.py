"""Agent sessions on the leader: node states, heartbeat expiry, and session messages."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace

from manager.dispatcher.agent_sessions import AgentSessions, NoSession
from manager.dispatcher.core.session_info import SessionInfo
from manager.monitoring.overview.core.cluster import check_nodes
from manager.overload.admission import AdmissionQueue, QueueLimits
from manager.overload.core.lag import check_evictions
from manager.overload.monitor import LoadMonitor
from manager.raft.proposals import NotLeader
from manager.state.objects.node import IssuanceState, ManagerMember, Node
from manager.state.queries.node_status import (
    is_lost,
)
from skep.api.cluster_errors import NoSuchNode
from skep.api.errors import Overloaded
from skep.api.types.monitoring.node_health import BrokenPath, HealthReport, PathFault
from skep.api.types.nodes import EngineDescription, NodeDescription, NodeRole
from skep.api.wire_version import build_version_plugins
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import small_cluster
from tests.support.waiting import until
from tests.unit.manager.dispatcher.harness import ARRIVAL, SessionHarness, session_harness


class SessionWatcher:
    """Records the messages of one session."""

    def __init__(self, sessions: AgentSessions, node_id: str, session_id: str) -> None:
        self.messages: list[SessionInfo] = []
        self.task = asyncio.create_task(self._listen(sessions, node_id, session_id))

    async def _listen(self, sessions: AgentSessions, node_id: str, session_id: str) -> None:
        async for info in sessions.watch_session(node_id, session_id):
            self.messages.append(info)

    async def wait_message(self, number: int) -> SessionInfo:
        await until(lambda: len(self.messages) >= number or self.task.done())
        return self.messages[number - 1]


async def test_nodes_are_unknown_to_a_new_leader_until_they_register() -> None:
    """Their tasks probably still run: marking them down would start every task twice."""
    async with session_harness() as harness:
        assert harness.state("w1") == "unknown"
        assert "leadership change" in harness.cluster.node("w1").status.Message

        await harness.sessions.register("w1", ARRIVAL)

        assert harness.state("w1") == "ready"
        await harness.advance(14)
        assert harness.state("m1") == "unknown"
        await harness.advance(2)
        assert harness.state("m1") == "down"


async def test_registration_stores_description_and_address() -> None:
    async with session_harness() as harness:
        await harness.sessions.register("w1", ARRIVAL)

        node = harness.cluster.node("w1")
        assert (
            node.description.Hostname,
            node.status.Addr,
            node.data_path_address,
        ) == ("fresh", "10.0.1.9", "10.0.1.9")


async def test_same_registration_again_writes_nothing() -> None:
    """A thousand agents that reconnect must not mean a thousand entries."""
    async with session_harness() as harness:
        await harness.sessions.register("w1", ARRIVAL)
        entries = len(harness.cluster.log.entries)

        await harness.sessions.register("w1", ARRIVAL)

        assert entries == len(harness.cluster.log.entries)


async def test_registration_wins_over_a_concurrent_change_to_unknown() -> None:
    """A new leader's write of `unknown` may be in flight when the first node registers."""
    async with small_cluster(workers=1) as cluster:
        before = SessionHarness(cluster)
        await before.sessions.register("w1", ARRIVAL)
        cluster.log.hold()
        after = SessionHarness(cluster)
        new_leader = asyncio.create_task(after.sessions.run())
        await cluster.log.arrived.wait()

        registering = asyncio.create_task(after.sessions.register("w1", ARRIVAL))
        await asyncio.sleep(0)
        cluster.log.release()
        await registering

        await until(lambda: after.state("m1") == "unknown")
        assert after.state("w1") == "ready"
        new_leader.cancel()
        await asyncio.wait({new_leader})


async def test_registration_wins_over_an_eviction_that_waits_for_the_log() -> None:
    """The store lets a registration overtake the detector's changes."""
    async with session_harness() as harness:
        cluster = harness.cluster
        await harness.advance(16)
        await until(lambda: harness.state("m1") == "down")
        session_id = await harness.sessions.register("w1", ARRIVAL)
        watcher = SessionWatcher(harness.sessions, "w1", session_id)
        cluster.log.hold()
        cluster.log.arrived.clear()
        slow_write = asyncio.create_task(cluster.set_labels({"a": "b"}))
        await cluster.log.arrived.wait()
        while not watcher.task.done():
            await harness.advance(1)
        watcher.task.exception()

        registering = asyncio.create_task(harness.sessions.register("w1", ARRIVAL))
        await asyncio.sleep(0)
        cluster.log.release()
        await asyncio.gather(slow_write, registering)
        await cluster.store.batch([lambda _tx: None])  # it follows the eviction

        assert harness.state("w1") == "ready"


async def test_registrations_wait_in_the_queue_of_the_managers_load_monitor() -> None:
    async with small_cluster(workers=2) as cluster:
        clock = FakeClock()
        load = LoadMonitor(clock)
        limits = QueueLimits(max_active=1, max_waiting=0, max_wait_s=60)
        load.registrations = AdmissionQueue("", limits, clock)
        sessions = AgentSessions("m1", cluster.store, clock, load=load)

        async with load.registrations:
            with pytest.raises(Overloaded):
                await sessions.admit("w1", ARRIVAL)


async def test_unknown_node_cannot_register() -> None:
    async with session_harness() as harness:
        with pytest.raises(NoSuchNode):
            await harness.sessions.register("ghost", ARRIVAL)


async def test_node_without_heartbeats_is_marked_down() -> None:
    async with session_harness(workers=2) as harness:
        silent = await harness.sessions.register("w1", ARRIVAL)
        alive = await harness.sessions.register("w2", ARRIVAL)
        for _ in range(4):
            await harness.advance(4)
            harness.sessions.heartbeat("w2", alive)

        await until(lambda: harness.state("w1") == "down")
        assert (
            harness.state("w2"),
            harness.cluster.node("w1").status.Message,
        ) == ("ready", "heartbeat failure")
        with pytest.raises(NoSession):
            harness.sessions.heartbeat("w1", silent)


async def test_node_that_comes_back_is_ready_again() -> None:
    async with session_harness() as harness:
        await harness.sessions.register("w1", ARRIVAL)
        await harness.advance(16)
        await until(lambda: harness.state("w1") == "down")

        await harness.sessions.register("w1", ARRIVAL)

        assert (harness.state("w1"), harness.cluster.node("w1").status.Message) == ("ready", "")


async def test_dead_machine_loses_new_tasks_then_traffic_then_its_tasks() -> None:
    async with session_harness() as harness:
        session = await harness.sessions.register("w1", ARRIVAL)
        harness.sessions.mark_disconnected("w1", session)

        await harness.advance(1)
        assert (harness.state("w1"), harness.answers("w1")) == ("disconnected", (False, True, True))
        await harness.advance(4)
        assert harness.answers("w1") == (False, False, True)
        findings = check_nodes(harness.cluster.store.view(), 0, has_leader=True)
        assert [(f.Reason, f.Level) for f in findings] == [("node-disconnected", "error")]
        await harness.advance(5)
        assert harness.state("w1") == "disconnected"
        await harness.advance(2)

        assert (harness.state("w1"), harness.answers("w1")) == ("down", (False, False, False))


async def test_agent_that_registers_again_on_purpose_changes_nothing() -> None:
    async with session_harness() as harness:
        session = await harness.sessions.register("w1", ARRIVAL)
        entry_count = len(harness.cluster.log.entries)
        await harness.advance(0.3, 0.1)

        harness.sessions.mark_disconnected("w1", session)
        await harness.advance(0.3, 0.1)
        await harness.sessions.register("w1", ARRIVAL)
        await harness.advance(1)

        assert len(harness.cluster.log.entries) == entry_count


async def lose_daemon(harness: SessionHarness) -> None:
    """Let w1 be down, while its machine answers."""
    session = await harness.sessions.register("w1", ARRIVAL)
    harness.hosts_up.add(ARRIVAL.address)
    harness.sessions.mark_disconnected("w1", session)
    await harness.advance(12)
    assert harness.answers("w1") == (False, True, True)
    await harness.advance(2)
    await until(lambda: harness.state("w1") == "down")


async def test_machine_without_its_daemon_keeps_its_traffic_through_a_short_cut() -> None:
    async with session_harness() as harness:
        await lose_daemon(harness)

        harness.hosts_up.clear()
        await harness.advance(10)
        harness.hosts_up.add(ARRIVAL.address)
        await harness.advance(40)
        assert harness.answers("w1") == (False, True, False)

        await harness.sessions.register("w1", ARRIVAL)
        assert harness.answers("w1") == (True, True, True)
        assert not harness.cluster.node("w1").is_serving


async def test_new_leader_withdraws_a_down_node_for_good_once_its_machine_is_gone() -> None:
    """A machine that answers again may have rebooted, and lost its containers."""
    async with session_harness() as before:
        await lose_daemon(before)
        after = SessionHarness(before.cluster)
        leading = asyncio.create_task(after.sessions.run())

        await after.advance(5)
        after.hosts_up.add(ARRIVAL.address)
        await after.advance(5)

        assert after.answers("w1") == (False, False, False)
        await cancel(leading)


async def test_machine_that_answers_loses_its_traffic_when_all_tunnels_to_it_fail() -> None:
    async with session_harness() as harness:
        await lose_daemon(harness)
        await harness.advance(3)
        path = BrokenPath(node_id="w1", address="", fault=PathFault.BLOCKED, port=4789)

        harness.sessions.health.put("m1", HealthReport(broken_paths=(path,)))
        await harness.advance(32)

        assert harness.answers("w1") == (False, False, False)


async def test_node_is_marked_down_exactly_at_its_deadline() -> None:
    """Waiting for the next periodic check would delay the replacement of its tasks."""
    async with session_harness() as harness:
        session = await harness.sessions.register("w1", ARRIVAL)
        await harness.advance(0.3, 0.1)
        harness.sessions.mark_disconnected("w1", session)

        await harness.advance(10.4, 0.1)
        assert harness.state("w1") == "disconnected"
        await harness.advance(0.15, 0.05)

        assert harness.state("w1") == "down"


async def test_agent_that_pauses_is_not_down_for_its_broken_connection() -> None:
    async with session_harness() as harness:
        session = await harness.sessions.register("w1", ARRIVAL)
        await harness.sessions.pause("w1", session)
        harness.sessions.mark_disconnected("w1", session)

        await harness.advance(12)
        assert harness.state("w1") == "disconnected"
        await harness.advance(4)

        assert harness.state("w1") == "down"
        with pytest.raises(NoSession):
            await harness.sessions.pause("w1", session)


async def test_agent_that_returns_from_a_pause_is_ready_immediately() -> None:
    async with session_harness() as harness:
        session = await harness.sessions.register("w1", ARRIVAL)
        await harness.sessions.pause("w1", session)
        harness.sessions.mark_disconnected("w1", session)

        await harness.sessions.register("w1", ARRIVAL)

        assert (harness.state("w1"), harness.cluster.node("w1").status.Message) == ("ready", "")


async def test_node_with_a_disk_fault_is_down_as_early_as_a_ready_node() -> None:
    async with session_harness() as harness:
        session = await harness.sessions.register("w1", ARRIVAL)
        await harness.sessions.record_disk_fault("w1", session)
        assert harness.state("w1") == "disconnected"
        assert not harness.cluster.store.view().nodes.by(session="lost")

        harness.sessions.mark_disconnected("w1", session)

        await harness.advance(2, 0.1)
        assert harness.cluster.store.view().nodes.by(session="lost")
        await harness.advance(9, 0.1)
        assert harness.state("w1") == "down"


async def test_pause_survives_a_change_of_leader() -> None:
    """The leader's own daemon restarts: it pauses, its manager exits, and another is elected."""
    async with small_cluster(managers=2) as cluster:
        before = SessionHarness(cluster)
        await before.sessions.pause("m1", await before.sessions.register("m1", ARRIVAL))
        await before.sessions.register("m2", ARRIVAL)
        after = SessionHarness(cluster)
        after.unreachable_managers |= {"m1", "m2"}
        leading = asyncio.create_task(after.sessions.run())
        await until(lambda: after.state("m2") == "unknown")

        await after.advance(14)

        assert (after.state("m1"), after.state("m2")) == ("disconnected", "down")
        await after.advance(2)
        assert after.state("m1") == "down"
        leading.cancel()
        await asyncio.wait({leading})


@pytest.mark.parametrize("is_host_up", [False, True])
async def test_former_leader_has_the_same_time_as_any_other_node(is_host_up: bool) -> None:
    async with session_harness() as harness:
        harness.unreachable_managers.add("m1")
        if is_host_up:
            harness.hosts_up.add(harness.cluster.node("m1").status.Addr)

        await harness.advance(5)
        assert harness.answers("m1") == (False, is_host_up, True)
        await harness.advance(7)
        assert harness.state("m1") == "disconnected"
        await harness.advance(2)

        await until(lambda: harness.state("m1") == "down")
        assert (harness.state("m1"), harness.state("w1")) == ("down", "unknown")
        assert harness.answers("m1") == (False, is_host_up, False)


async def test_session_gets_its_info_first_and_again_after_a_change() -> None:
    async with session_harness() as harness:
        session = await harness.sessions.register("w1", ARRIVAL)
        watcher = SessionWatcher(harness.sessions, "w1", session)
        first = await watcher.wait_message(1)
        assert (first.role, first.availability, first.renew) == (NodeRole.WORKER, "active", False)
        assert [peer.address for peer in first.cluster.managers] == ["10.0.0.1:2377"]
        assert "BEGIN CERTIFICATE" in first.cluster.roots

        await harness.cluster.change_node("w1", lambda node: replace(node, role=NodeRole.MANAGER))

        assert NodeRole.MANAGER is (await watcher.wait_message(2)).role


async def test_session_gets_a_certificate_renewal_request() -> None:
    async with session_harness() as harness:
        watcher = SessionWatcher(
            harness.sessions, "w1", await harness.sessions.register("w1", ARRIVAL)
        )
        await watcher.wait_message(1)

        def renew(node: Node) -> Node:
            certificate = replace(node.certificate, state=IssuanceState.RENEW)
            return replace(node, certificate=certificate)

        await harness.cluster.change_node("w1", renew)

        assert (await watcher.wait_message(2)).renew


async def test_all_sessions_are_notified_of_a_new_manager() -> None:
    async with session_harness(workers=2) as harness:
        watcher = SessionWatcher(
            harness.sessions, "w1", await harness.sessions.register("w1", ARRIVAL)
        )
        await watcher.wait_message(1)

        member = ManagerMember(raft_id=9, address="10.0.0.9:2377")
        await harness.cluster.change_node("w2", lambda node: replace(node, manager=member))

        managers = (await watcher.wait_message(2)).cluster.managers
        assert [peer.address for peer in managers] == ["10.0.0.1:2377", "10.0.0.9:2377"]


async def test_change_of_another_node_sends_no_message() -> None:
    async with session_harness(workers=2) as harness:
        watcher = SessionWatcher(
            harness.sessions, "w1", await harness.sessions.register("w1", ARRIVAL)
        )
        await watcher.wait_message(1)

        await harness.sessions.register("w2", ARRIVAL)
        await asyncio.sleep(0.01)

        assert len(watcher.messages) == 1


async def test_session_of_a_removed_node_ends() -> None:
    async with session_harness() as harness:
        watcher = SessionWatcher(
            harness.sessions, "w1", await harness.sessions.register("w1", ARRIVAL)
        )
        await watcher.wait_message(1)

        await harness.cluster.store.update(lambda tx: tx.nodes.remove("w1"))

        await until(watcher.task.done)
        assert isinstance(watcher.task.exception(), NoSession)


async def test_second_session_of_a_node_ends_the_first() -> None:
    async with session_harness() as harness:
        first = await harness.sessions.register("w1", ARRIVAL)
        watcher = SessionWatcher(harness.sessions, "w1", first)
        await watcher.wait_message(1)

        await harness.sessions.register("w1", ARRIVAL)

        await until(watcher.task.done)
        with pytest.raises(NoSession):
            harness.sessions.heartbeat("w1", first)


async def test_sessions_end_with_the_leadership() -> None:
    async with session_harness() as harness:
        watcher = SessionWatcher(
            harness.sessions, "w1", await harness.sessions.register("w1", ARRIVAL)
        )
        await watcher.wait_message(1)

        harness.sessions.close()

        await until(watcher.task.done)
        assert isinstance(watcher.task.exception(), NotLeader)


async def test_heartbeat_period_follows_the_cluster_spec() -> None:
    async with session_harness() as harness:
        session = await harness.sessions.register("w1", ARRIVAL)
        [cluster] = harness.cluster.store.view().clusters
        dispatcher = replace(cluster.spec.Dispatcher, HeartbeatPeriod=2_000_000_000)
        changed = replace(cluster, spec=replace(cluster.spec, Dispatcher=dispatcher))

        await harness.cluster.store.update(lambda tx: tx.clusters.update(changed))
        await until(lambda: harness.sessions.period_s == 2)

        assert harness.sessions.heartbeat("w1", session) == 2


async def test_stall_of_the_manager_marks_no_node_down() -> None:
    async with session_harness() as harness:
        await harness.sessions.register("w1", ARRIVAL)
        await harness.advance(1)

        harness.clock.advance(60)
        await harness.advance(2)

        assert harness.state("w1") == "ready"


async def test_many_short_delays_of_the_manager_postpone_the_timeout() -> None:
    async with session_harness() as harness:
        await harness.sessions.register("w1", ARRIVAL)

        await harness.advance(25, step_s=0.9)
        assert harness.state("w1") == "ready"
        await harness.advance(5, step_s=0.9)

        await until(lambda: harness.state("w1") == "down")


async def test_node_that_waits_for_its_turn_to_register_is_not_marked_down() -> None:
    async with session_harness(workers=2) as harness:
        limits = QueueLimits(max_active=1, max_waiting=1, max_wait_s=60)
        queue = harness.sessions.load.registrations = AdmissionQueue("", limits, harness.clock)
        async with queue:
            waiting = asyncio.create_task(harness.sessions.admit("w1", ARRIVAL))
            await until(lambda: queue.waiting_count == 1)
            with pytest.raises(Overloaded):
                await harness.sessions.admit("w2", ARRIVAL)

            await harness.advance(30)
            assert [*map(harness.state, ("m1", "w1", "w2"))] == ["down", "unknown", "unknown"]
            await harness.advance(10)
            await until(lambda: harness.state("w2") == "down")
        await waiting

        assert harness.state("w1") == "ready"


async def test_many_lost_nodes_are_marked_down_gradually_also_by_a_new_leader() -> None:
    def count_down(harness: SessionHarness) -> int:
        return sum(node.status.State == "down" for node in harness.cluster.store.view().nodes)

    async with small_cluster(workers=29) as cluster:
        for expected in (10, 20):
            harness = SessionHarness(cluster)
            leading = asyncio.create_task(harness.sessions.run())
            await until(
                lambda: not any(n.status.State == "ready" for n in cluster.store.view().nodes)
            )
            while count_down(harness) <= expected - 10:
                await harness.advance(0.5)
            await until(lambda: sum(map(is_lost, cluster.store.view().nodes)) == 30 - expected)  # noqa: B023
            assert count_down(harness) == expected
            if expected == 10:
                await cancel(leading)
        (finding,) = check_evictions(cluster.store.view())
        assert finding.Message.endswith("and 7 more")

        returning = next(filter(is_lost, cluster.store.view().nodes)).id
        session = await harness.sessions.register(returning, ARRIVAL)
        while count_down(harness) < 29:
            await harness.advance(0.5)
            harness.sessions.heartbeat(returning, session)

        assert harness.state(returning) == "ready"
        await cancel(leading)


async def test_agents_learn_the_reconnect_window_when_the_cluster_has_grown() -> None:
    async with session_harness() as harness:
        watcher = SessionWatcher(
            harness.sessions, "w1", await harness.sessions.register("w1", ARRIVAL)
        )
        assert (await watcher.wait_message(1)).cluster.reconnect_window_s == 0

        await harness.cluster.store.update(
            lambda tx: [tx.nodes.create(Node(id=f"n{number}")) for number in range(126)]
        )

        assert (await watcher.wait_message(2)).cluster.reconnect_window_s == 0.32


async def test_node_is_not_down_while_handshakes_wait() -> None:
    async with session_harness() as harness:
        load = harness.sessions.load
        sampling = asyncio.create_task(load.run())
        session_id = await harness.sessions.admit("w1", ARRIVAL)
        harness.sessions.mark_disconnected("w1", session_id)
        for _ in range(12):
            load.record_handshake_wait(2)
            await harness.advance(5)
        assert (harness.state("w1"), harness.state("m1")) == ("disconnected", "unknown")

        await harness.advance(30)

        assert (harness.state("w1"), harness.state("m1")) == ("down", "down")
        await cancel(sampling)


async def test_agent_of_this_release_waits_in_the_queue_when_an_older_one_is_refused() -> None:
    description = NodeDescription(Engine=EngineDescription(Plugins=build_version_plugins()))
    async with session_harness(workers=2) as harness:
        limits = QueueLimits(max_active=1, max_waiting=2, max_wait_s=0.001)
        queue = harness.sessions.load.registrations = AdmissionQueue("", limits, harness.clock)
        async with queue:
            registration = replace(ARRIVAL, description=description)
            waiting = asyncio.create_task(harness.sessions.admit("w1", registration))
            await until(lambda: queue.waiting_count == 1)
            with pytest.raises(Overloaded):
                await harness.sessions.admit("w2", ARRIVAL)
        await waiting

        assert harness.state("w1") == "ready"


async def test_agent_that_gives_up_on_a_slow_write_has_time_to_return() -> None:
    async with session_harness() as harness:
        harness.cluster.log.hold()
        admission = asyncio.create_task(harness.sessions.admit("w1", ARRIVAL))
        await harness.advance(5)
        harness.cluster.log.release()
        harness.sessions.mark_disconnected("w1", await admission)

        await harness.advance(30)
        assert harness.state("w1") == "disconnected"
        await harness.advance(10)
        assert harness.state("w1") == "down"
