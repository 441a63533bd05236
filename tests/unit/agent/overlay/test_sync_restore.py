"""A daemon gets its overlay state back from the journal of the previous one."""

import asyncio
from functools import reduce

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from agent.overlay.core.state import AppliedUpdates
from agent.overlay.core.updates import merge_updates
from agent.overlay.journal import FILE, OverlayJournal
from agent.overlay.sync import OverlaySync
from skep.api.errors import Internal
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.networking.gateway import (
    GatewayReport,
    HostCertificate,
    HostRule,
    HttpRoute,
    Split,
)
from skep.api.types.networking.http_options import HttpOptions, PasswordFile
from skep.api.types.networking.overlay import (
    Member,
    NetworkUpdate,
    OverlayKey,
    OverlayService,
    OverlayUpdate,
    PropagationStatus,
    TargetsChange,
)
from skep.process.tasks import cancel
from tests.fakes.link import start_loops
from tests.support.waiting import step_until
from tests.unit.agent.overlay.harness import OverlayHarness, full_update

CERTIFICATE = HostCertificate(names=("shop.test",), pem=b"the private key")
WEB = OverlayService(
    id="web",
    names=("web",),
    targets={"t1": 1},
    ports=(PortConfig(Protocol="tcp", PublishedPort=80, TargetPort=80),),
    port_subnets={("tcp", 80): ("10.1.0.0/16",)},
    http=HttpRoute(port=80, hosts=(HostRule(name="shop.test"),), certificates=(CERTIFICATE,)),
)


def member(name):
    return Member(id=name, names=(name,), addresses=("10.0.0.2",), node_id="other")


def replace_task(old, new):
    targets = TargetsChange(service_id="web", targets={new: 1}, removed=(old,))
    return NetworkUpdate(
        network_id="a", members=(member(new),), removed_members=(old,), targets=(targets,)
    )


FIRST = OverlayUpdate(
    is_complete=True,
    networks=(replace(full_update("a"), members=(member("t1"),), services=(WEB,)),),
    keys=(OverlayKey(1, b"the network key"),),
)


def start_daemon(exec_root, node_id="n"):
    harness = OverlayHarness()
    harness.plane.networks["a"] = full_update("a").network
    harness.plane.certificates = [CERTIFICATE]
    harness.overlays = OverlaySync(
        harness.plane, harness.clock, lambda: node_id, lambda: "10.0.0.1", OverlayJournal(exec_root)
    )
    return harness


async def run_first_daemon(exec_root):
    harness = start_daemon(exec_root)
    confirmed = asyncio.Queue()
    harness.manager.confirm_overlays = lambda sequence, _tasks: confirmed.put(sequence)
    async with harness.session():
        harness.manager.overlay_updates.put_nowait(FIRST)
        await confirmed.get()
        harness.send_update(1, replace_task("t1", "t2"))
        await confirmed.get()


async def test_confirmed_state_is_restored_and_no_key_is_written(tmp_path):
    await run_first_daemon(tmp_path)
    harness = start_daemon(tmp_path)

    await harness.overlays.restore()

    services = (replace(WEB, targets={"t2": 1}),)
    expected = replace(full_update("a"), members=(member("t2"),), services=services)
    assert (harness.plane.applied, harness.plane.keys) == ([expected], [])
    content = (tmp_path / FILE).read_bytes()
    assert (b"private key" in content, b"network key" in content) == (False, False)


async def test_host_name_whose_certificate_is_lost_is_not_served_in_the_clear(tmp_path):
    await run_first_daemon(tmp_path)
    harness = start_daemon(tmp_path)
    harness.plane.certificates = []

    await harness.overlays.restore()

    assert harness.plane.applied[0].services[0].http == HttpRoute(port=80)


async def test_journal_keeps_a_guard_but_not_its_hashes(tmp_path):
    passwords = PasswordFile(id="1", hashes=(("alice", "the hash"),))
    web = replace(WEB, http=HttpRoute(port=80, options=HttpOptions(passwords=passwords)))
    journal = OverlayJournal(tmp_path)

    await journal.save(replace(FIRST, networks=(replace(FIRST.networks[0], services=(web,)),)), "n")

    assert b"the hash" not in (tmp_path / FILE).read_bytes()
    (restored,) = (await journal.load("n")).networks[0].services
    assert restored.http.options.passwords == PasswordFile(id="1")


async def test_state_is_discarded_after_a_reboot(tmp_path):
    await run_first_daemon(tmp_path)
    harness = start_daemon(tmp_path)
    harness.plane.has_sandboxes = False

    await harness.overlays.restore()

    assert (harness.plane.applied, list(tmp_path.iterdir())) == ([], [])


@pytest.mark.parametrize("has_rebooted", [False, True])
async def test_rebooted_node_warns_until_its_ports_are_open(tmp_path, has_rebooted):
    await run_first_daemon(tmp_path)
    harness = start_daemon(tmp_path)
    harness.plane.has_sandboxes = not has_rebooted

    await harness.overlays.restore()
    reasons = [problem.reason for problem in harness.overlays.list_startup_problems()]
    async with harness.session():
        harness.send_update(1, full_update("a"), is_complete=True)
        await step_until(lambda: not harness.overlays.list_startup_problems())

    assert reasons == (["network-starting"] if has_rebooted else [])


async def test_state_of_another_node_is_ignored(tmp_path):
    await run_first_daemon(tmp_path)

    assert await OverlayJournal(tmp_path).load("other") is None


async def test_cut_journal_yields_an_earlier_state_or_none(tmp_path):
    await run_first_daemon(tmp_path)
    content, states = (tmp_path / FILE).read_bytes(), []
    for length in range(0, len(content), 7):
        (tmp_path / FILE).write_bytes(content[:length])
        update = await OverlayJournal(tmp_path).load("n")
        states.append(update and update.networks[0].members)

    assert list(dict.fromkeys(states)) == [None, (member("t1"),)]


async def test_journal_stays_small_and_returns_after_a_failed_write(tmp_path):
    journal = OverlayJournal(tmp_path)
    await journal.save(FIRST, "n")
    (tmp_path / FILE).unlink()
    for number in range(1, 600):
        update = OverlayUpdate(networks=(replace_task(f"t{number}", f"t{number + 1}"),))
        await journal.save(update, "n")

    assert (await journal.load("n")).networks[0].members == (member("t600"),)
    assert (tmp_path / FILE).stat().st_size < 70_000


@given(st.lists(st.tuples(st.sampled_from("123"), st.sampled_from("456")), max_size=6))
def test_sum_of_updates_equals_their_merge(swaps):
    stepwise, at_once, merged = AppliedUpdates(), AppliedUpdates(), FIRST
    stepwise.add(FIRST)
    for index, pair in enumerate(swaps):
        old, new = pair if index % 2 else reversed(pair)
        update = OverlayUpdate(networks=(replace_task(f"t{old}", f"t{new}"),))
        stepwise.add(update)
        merged = merge_updates(merged, update)
    at_once.add(merged)

    (first,), (second,) = stepwise.to_update().networks, at_once.to_update().networks
    assert (set(first.members), first.services) == (set(second.members), second.services)


@pytest.mark.parametrize("is_merged", [False, True])
async def test_journal_keeps_the_changed_canaries_of_a_route(tmp_path, is_merged):
    (network,) = FIRST.networks
    route = HttpRoute(port=80, split=Split(period="2", share=10, canaries=("a",)))
    web = OverlayService(id="web", names=("web",), targets={"a": 1, "old": 1}, http=route)
    changes = [
        TargetsChange(service_id="web", targets={"b": 1, "c": 1}, canaries=("b", "c")),
        TargetsChange(service_id="web", targets={"d": 1}, canaries=("d",), removed=("a", "b")),
    ]
    updates = [replace(FIRST, networks=(replace(network, services=(web,)),))] + [
        OverlayUpdate(networks=(NetworkUpdate(network_id=network.network_id, targets=(change,)),))
        for change in changes
    ]
    journal = OverlayJournal(tmp_path)

    for update in [reduce(merge_updates, updates)] if is_merged else updates:
        await journal.save(update, "n")

    assert (await journal.load("n")).networks[0].services[0].http.split.canaries == ("c", "d")


async def test_gateway_is_repaired_without_a_session(tmp_path):
    await run_first_daemon(tmp_path)
    harness = start_daemon(tmp_path)
    harness.plane.report = GatewayReport(problem="port 80")
    running = asyncio.gather(*start_loops(harness.overlays.list_loops()))

    await harness.overlays.restore()

    await step_until(lambda: harness.clock.advance(1) or harness.plane.repairs > 1)
    await cancel(running)


@pytest.mark.parametrize(
    "method", ["delete_unanswered_flows", "age_flows", "gateway_report", "repair_gateway"]
)
async def test_failed_upkeep_is_repeated_and_does_not_end_the_node(tmp_path, method):
    harness, calls = start_daemon(tmp_path), []
    harness.plane.report = GatewayReport(problem="port 80")

    async def fail():
        calls.append(method)
        raise Internal("no room in the kernel")

    setattr(harness.plane, method, fail)
    running = asyncio.gather(*start_loops(harness.overlays.list_loops()))
    await harness.overlays.apply_update(FIRST)

    await step_until(lambda: harness.clock.advance(2) or len(calls) > 1 or running.done())

    assert not running.done()
    await cancel(running)


async def test_state_that_cannot_be_restored_is_left_to_the_managers(tmp_path):
    await run_first_daemon(tmp_path)
    harness = start_daemon(tmp_path)

    async def fail(_update):
        raise Internal("no room in the kernel")

    harness.plane.apply_routes = fail

    await harness.overlays.restore()

    assert [update.network_id for update in harness.plane.applied] == ["a"]


@pytest.mark.parametrize(("heartbeat_s", "calls"), [(1, 1), (5, 3), (3600, 12)])
async def test_stop_waits_while_a_disconnected_node_may_return(heartbeat_s, calls):
    harness = OverlayHarness()
    harness.overlays.heartbeat_s = heartbeat_s
    asked = []

    async def never_settled(task_id):
        asked.append(task_id)
        return PropagationStatus(is_settled=False)

    harness.manager.wait_overlays_settled = never_settled
    async with harness.session():
        harness.send_update(1, full_update("a"), is_complete=True)
        await step_until(lambda: harness.overlays.is_connected)
        await harness.overlays.wait_for_drain("task")

    assert asked == ["task"] * calls
