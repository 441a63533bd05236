"""The answers of a group's members steer all load balancing of a node."""

import dataclasses

import pytest
from msgspec.structs import replace

from engine.overlay.core.primaries import RoleSample
from engine.overlay.flows import age_flows, delete_unanswered_flows
from engine.paths.core.role_frames import RoleFrame, decode_frame, encode_frame
from engine.paths.primaries import PrimaryRouter
from engine.paths.saved_primaries import load_primaries
from skep.api.types.data.replication import MemberRole
from skep.api.types.networking.overlay import OverlayGroup
from tests.fakes.gateway import FakeTables
from tests.unit.engine.gateway.harness import WEB, Node, member, network
from tests.unit.engine.paths.harness import PORTS, read_published, read_slots

SERVICE = replace(WEB, targets={"t1": 1, "t2": 1}, group=OverlayGroup(("t1", "t2"), "t1"))
NETWORKS = network(0, replace(SERVICE, addresses=(), ports=PORTS, http=None)), network(1, SERVICE)
FIRST, SECOND = "10.0.1.3", "10.0.1.4"


class FakePeers:
    """Stands for `RoleSockets`, and for the nodes that answer through them."""

    def __init__(self, primary_id):
        self.primary_id, self.inboxes, self.answers = primary_id, {}, []

    async def refresh(self, *_arguments):
        pass

    def send(self, network_id, _vni, data):
        if (frame := decode_frame(data)).role is not None:
            self.answers.append(frame)
            return
        role = MemberRole.PRIMARY if frame.task_id == self.primary_id else MemberRole.STANDBY
        self.inboxes.setdefault(network_id, []).append(encode_frame(frame.answer(role)))

    def receive(self, network_id):
        return self.inboxes.pop(network_id, [])


@pytest.fixture
async def node(tmp_path):
    node = Node()
    node.tables = FakeTables("gateway|vip")
    await node.boot()
    await node.update(*NETWORKS, is_complete=True)
    await node.start_client()
    node.env.settings.current = dataclasses.replace(node.env.settings.current, exec_root=tmp_path)
    yield node
    await node.daemon.kill()


async def follow(node, peers):
    router = PrimaryRouter(node.env, peers, node.clock)
    await router.run_round()
    await router.run_round()
    assert await router.apply()


def list_reset(node):
    return {address for _, address in node.env.flows.resets}


async def test_new_primary_gets_all_routes_and_the_former_loses_its_connections(node):
    assert await read_slots(node) == [FIRST]

    await follow(node, FakePeers("t2"))

    assert (await read_slots(node), read_published(node)) == ([SECOND], {"10.0.0.4 . 81"})
    assert node.proxy.routes["web/net1"].tasks == {"t2": SECOND}
    assert list_reset(node) == node.proxy.aborted == {"10.0.0.3", FIRST}
    entries = node.env.state.find("net1").dns_entries["web"].values()
    assert {entry.ipv4 for entry in entries if "tasks.web" in entry.names} == {FIRST, SECOND}


async def test_choice_outlasts_a_restart_and_an_outdated_report(node, tmp_path):
    await follow(node, FakePeers("t2"))
    await node.daemon.kill()
    await node.boot()
    node.env.state.saved_primaries = load_primaries(tmp_path)

    await node.update(*NETWORKS, is_complete=True)

    assert await read_slots(node) == [SECOND]


async def test_withdrawn_primary_keeps_its_flows_until_its_removal_resets_them(node):
    await node.change(services=(replace(SERVICE, targets={"t2": 1}),))
    for _ in range(3):
        await delete_unanswered_flows(node.env)
        await age_flows(node.env)
    assert FIRST not in {address for _, address, _, _ in node.env.flows.deleted}

    rest = replace(SERVICE, targets={"t2": 1}, group=OverlayGroup(("t2",)))
    await node.change(services=(rest,), removed_members=("t1",))

    assert (await read_slots(node), list_reset(node)) == ([], {FIRST})


async def test_task_without_the_probe_serves_until_there_is_a_primary(node):
    await node.change(services=(replace(SERVICE, group=OverlayGroup(("t2",))),))

    await follow(node, FakePeers(""))
    assert await read_slots(node) == [FIRST]

    await follow(node, FakePeers("t2"))
    assert await read_slots(node) == [SECOND]


async def test_node_answers_only_on_its_members_network_and_ignores_malformed_frames(node):
    service = replace(SERVICE, group=OverlayGroup(("own",)))
    await node.change(members=(member("own", "10.0.1.7", "n1"),), services=(service,))
    node.env.state.local_roles["own"] = RoleSample(MemberRole.PRIMARY, node.clock.now_s())
    question, peers = RoleFrame("02:42:0a:00:01:07", "02:42:0a:00:01:03", "own", 1), FakePeers("")
    data = encode_frame(question)
    peers.inboxes = {"net0": [data], "net1": [data[:20], data[:15] + b"\xff" + data[16:], data]}

    await follow(node, peers)

    assert peers.answers == [question.answer(MemberRole.PRIMARY)]
