"""`skep node add` against a simulated swarm, with interruptions and failures."""

import argparse
import itertools
import re
import time

import msgspec
import pytest

from skep.api.errors import SkepError
from skep.api.types.nodes import Node
from skep.api.types.swarm import PeerNode, SwarmInfo
from skep.client.connection.api_client import ErrorResponse
from skep.client.core.endpoint import Endpoint
from skep.client.machines import conditions
from skep.client.machines.core.destination import parse_destination
from skep.client.machines.packages import finder
from skep.client.machines.packages.install import Installation
from skep.client.machines.record import read_record
from skep.client.machines.setup import add, survey
from skep.client.machines.setup.core.paths import Probes
from skep.client.machines.setup.install import set_joining
from skep.process.times import to_api_time
from tests.fakes.hosts import make_facts, make_membership, make_node
from tests.fakes.machine import FakeConnector, FakeMachine

_INSTALLED = {"packages": {"skep": "0.4.0~debian12"}, "is_daemon_running": True}
_MANAGER = PeerNode("id1", "10.0.0.1:2377")


class Killed(Exception):
    """The client was killed, and does nothing more."""


class Swarm:
    """A cluster of node1, and two more machines. The client dies before change `kill_at`."""

    def __init__(self):
        self.nodes = {"id1": make_node(1, "manager")}
        self.members = {1: make_membership(1, ControlAvailable=True)}
        self.machines = {number: Server(self, number) for number in (1, 2, 3)}
        self.never_ready, self.never_voter, self.busy = set(), set(), set()
        self.change_count, self.kill_at, self.token = 0, None, "token"

    def change(self):
        if self.change_count == self.kill_at:
            raise Killed
        self.change_count += 1

    def add(self, *numbers, dry_run=False):
        args = argparse.Namespace(
            package=[], role=None, open_firewall=False, dry_run=dry_run, yes=True, timeout=0.01
        )
        addresses = {parse_destination(f"root@node{number}"): "" for number in numbers or (2, 3)}
        add.add_nodes(args, self.machines[1].api, FakeConnector(*self.machines.values()), addresses)

    def list_specs(self):
        return {id_: (n.Spec.Role, n.Spec.Availability) for id_, n in self.nodes.items()}


class Server(FakeMachine):
    """A machine with Skep installed."""

    def __init__(self, swarm, number):
        super().__init__(f"root@node{number}", Daemon(swarm, number))
        self.swarm, self.facts = swarm, make_facts(number, **_INSTALLED)

    def write_file(self, path, content, mode=0o644):
        self.swarm.change()
        super().write_file(path, content, mode)


class Daemon:
    """The routes that a setup uses."""

    endpoint = Endpoint("unix", path="/run/skep.sock")

    def __init__(self, swarm, number):
        self.swarm, self.number = swarm, number

    def get(self, path, kind, query=None, **_):
        swarm = self.swarm
        if path == "/tasks":
            return [{}] * len(swarm.busy & {*query["filters"]["node"]})
        members = [
            {"NodeID": id_, "IsVoter": id_ not in swarm.never_voter, "IsReachable": True}
            | {"IsLeader": id_ == "id1", "Version": "0.4.0"}
            for id_, node in dict(swarm.nodes).items()
            if node.Spec.Role == "manager"
        ]
        responses = {
            "/info": {
                "Swarm": swarm.members.get(self.number, SwarmInfo()),
                "SystemTime": to_api_time(time.time_ns()),
            },
            "/swarm": {"ID": "cluster", "JoinTokens": {"Worker": swarm.token}},
            "/nodes": list(swarm.nodes.values()),
            "/cluster/status": {"Members": members},
            "/skep/health": {"Problems": []},
            **{
                f"/nodes/{id_}": {**msgspec.to_builtins(node), "Version": {"Index": 1}}
                for id_, node in dict(swarm.nodes).items()
            },
        }
        if path not in responses:
            raise ErrorResponse("not found", 404)
        return msgspec.json.decode(msgspec.json.encode(responses[path]), type=kind)

    def call(self, method, path, body=None, **_):
        swarm, number = self.swarm, self.number
        swarm.change()
        if path == "/swarm/join":
            assert (number in swarm.members, body.JoinToken) == (False, "token")
            node = make_node(number, availability=body.Availability)
            state = "down" if number in swarm.never_ready else "ready"
            changes = {
                "Spec": {"Role": "worker", "Availability": "pause"},
                "Status": {"State": state},
            }
            swarm.nodes[node.ID] = msgspec.convert(msgspec.to_builtins(node) | changes, Node)
            swarm.members[number] = make_membership(number, RemoteManagers=[_MANAGER])
        elif path == "/swarm/leave":
            del swarm.members[number]
        elif method == "DELETE":
            del swarm.nodes[path.removeprefix("/nodes/")]
        else:
            id_ = re.fullmatch(r"/nodes/(.*)/update", path)[1]
            node = msgspec.to_builtins(swarm.nodes[id_]) | {"Spec": body}
            swarm.nodes[id_] = msgspec.convert(node, Node)


@pytest.fixture(autouse=True)
def open_network(monkeypatch):
    monkeypatch.setattr(survey, "read_facts", lambda machine: machine.facts)
    monkeypatch.setattr(add, "probe_paths", lambda *_: Probes())
    monkeypatch.setattr(conditions, "_POLL_S", 0)


_THREE_MANAGERS = {f"id{number}": ("manager", "active") for number in (1, 2, 3)}


def test_repeat_on_finished_machines_changes_nothing_and_says_so(capsys):
    swarm = Swarm()
    swarm.add()
    swarm.kill_at = swarm.change_count

    swarm.add()

    assert swarm.list_specs() == _THREE_MANAGERS
    assert capsys.readouterr().out.endswith("already a manager.\nnode3 is already a manager.\n")


@pytest.mark.parametrize("never_ready", [set(), {3}], ids=["join", "undoing of a join"])
def test_repeat_finishes_after_a_kill_before_any_change(never_ready):
    for kill_at in itertools.count():
        swarm = Swarm()
        swarm.kill_at, swarm.never_ready = kill_at, never_ready
        try:
            swarm.add()
        except Killed:
            pass
        except SkepError:
            break
        else:
            break
        swarm.kill_at, swarm.never_ready = None, set()
        for id_, node in swarm.nodes.items():
            ready = msgspec.structs.replace(node.Status, State="ready")
            swarm.nodes[id_] = msgspec.structs.replace(node, Status=ready)

        swarm.add()

        assert swarm.list_specs() == _THREE_MANAGERS, kill_at
        assert [read_record(machine).joining for machine in swarm.machines.values()] == [""] * 3
        assert swarm.nodes["id3"].Spec.Labels == {"skep.ssh": "root@node3"}
    assert kill_at >= 9


def test_node_that_does_not_work_is_removed_and_its_companion_waits_as_a_worker():
    swarm = Swarm()
    swarm.never_ready = {3}

    with pytest.raises(
        SkepError, match=r"root@node3: .* state is down\n  The machine is not part of the cluster"
    ):
        swarm.add()

    assert swarm.list_specs() == {"id1": ("manager", "active"), "id2": ("worker", "active")}
    assert list(swarm.members) == [1, 2]
    swarm.never_ready = set()
    swarm.add()
    assert swarm.list_specs() == _THREE_MANAGERS


def test_failed_promotion_does_not_leave_two_managers():
    swarm = Swarm()
    swarm.never_voter = {"id3"}

    with pytest.raises(SkepError, match="root@node3 did not become a manager"):
        swarm.add()

    assert [role for role, _ in swarm.list_specs().values()] == ["manager", "worker", "worker"]


def test_fault_of_one_machine_keeps_all_unchanged():
    swarm = Swarm()
    swarm.machines[3].facts = make_facts(3, has_systemd=False, **_INSTALLED)

    with pytest.raises(SkepError, match="nothing was changed:\n- root@node3: it was not booted"):
        swarm.add()

    assert swarm.change_count == 0


def change_node(swarm, node_id, **changes):
    node = msgspec.to_builtins(swarm.nodes[node_id])
    node |= {key: node[key] | fields for key, fields in changes.items()}
    swarm.nodes[node_id] = msgspec.convert(node, Node)


@pytest.mark.parametrize("state", ["ready", "down"])
@pytest.mark.parametrize("evidence", ["record", "tasks"])
def test_repeat_leaves_a_node_that_has_worked_and_that_the_user_has_paused(state, evidence):
    swarm = Swarm()
    swarm.never_voter = {"id3"}
    with pytest.raises(SkepError, match="did not become a manager"):
        swarm.add()
    change_node(swarm, "id2", Spec={"Availability": "pause"}, Status={"State": state})
    if evidence == "tasks":  # the client died just after the activation
        set_joining(swarm.machines[2], "cluster")
        swarm.busy = {"id2"}

    with pytest.raises(SkepError):
        swarm.add()

    assert swarm.list_specs()["id2"] == ("worker", "pause")


def test_worker_does_not_supply_the_package(monkeypatch):
    swarm, asked = Swarm(), []
    swarm.nodes["id2"], swarm.members[2] = make_node(2), make_membership(2)
    change_node(swarm, "id2", Spec={"Labels": {"skep.ssh": "root@node2"}})
    change_node(swarm, "id1", Spec={"Labels": {"skep.ssh": "root@node1"}})
    swarm.machines[3].facts = make_facts(3)

    def read_installation(machine):
        asked.append(str(machine.destination))
        return Installation()

    monkeypatch.setattr(finder, "read_installation", read_installation)
    monkeypatch.setattr(finder, "find_clone", lambda: None)

    with pytest.raises(SkepError, match="there is no package"):
        swarm.add(3)

    assert asked == ["root@node1"]


def test_user_who_may_not_read_the_join_token_gets_no_plan():
    swarm = Swarm()
    swarm.token = "(hidden)"

    with pytest.raises(SkepError, match="only an administrator"):
        swarm.add(dry_run=True)


def test_node_has_the_mark_of_a_join_while_it_is_paused(monkeypatch):
    swarm = Swarm()

    def kill(*_):
        raise Killed

    monkeypatch.setattr("skep.client.machines.setup.join.wait_for_node", kill)
    with pytest.raises(Killed):
        swarm.add(2)

    assert swarm.nodes["id2"].Spec.Labels == {"skep.ssh": "root@node2", "io.skep.joining": "true"}
