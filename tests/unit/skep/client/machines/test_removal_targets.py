"""A machine is a target only if it is proven to be, or to have been, a node of this cluster."""

import msgspec
import pytest

from skep.api.errors import Conflict, NotFound
from skep.api.types.nodes import Node, NodeDescription, NodeSpec, TLSInfo
from skep.client.connection.api_client import ErrorResponse
from skep.client.machines.core.record import Departure, Record
from skep.client.machines.record import RECORD_FILE
from skep.client.machines.removal_targets import TargetFinder
from tests.fakes.machine import FakeConnector, FakeMachine

ROOTS_FILE = "/var/lib/skep/swarm/certificates/root.crt"


class FakeApi:
    """Answers GET requests from a table."""

    def __init__(self, responses):
        self._responses = responses

    def get(self, path, response_type, **_):
        if path not in self._responses:
            raise ErrorResponse("not found", 404)
        return msgspec.json.decode(msgspec.json.encode(self._responses[path]), type=response_type)


def create_machine(node_id, departure=None, *, has_daemon=True):
    swarm = {"NodeID": node_id, "LocalNodeState": "active" if node_id else "inactive"}
    responses = {
        "/info": {"DockerRootDir": "/var/lib/skep", "Swarm": swarm},
        "/containers/json": [],
        "/volumes": {},
        "/skep/images": [],
    }
    machine = FakeMachine("admin@host", FakeApi(responses) if has_daemon else None)
    record = Record(version=1, packages=("skep",), departure=departure)
    machine.files[RECORD_FILE] = msgspec.json.encode(record)
    return machine


def find(machine, *refs, label="admin@host"):
    node = Node(
        ID="id1",
        Spec=NodeSpec(Labels={"skep.ssh": label} if label else {}),
        Description=NodeDescription(Hostname="node1", TLSInfo=TLSInfo(TrustRoot="our CA\n")),
    )
    api = FakeApi({"/nodes": [node], "/nodes/node1": node})
    (target,) = TargetFinder(api, FakeConnector(machine)).find_all(refs)
    return target


@pytest.mark.parametrize(
    ("machine", "label", "reason"),
    [
        (create_machine("id2"), "admin@host", "is the node id2"),
        (create_machine(""), "admin@host", "is in no swarm"),
        (create_machine("", Departure(node_id="id2")), "admin@host", "is in no swarm"),
        (create_machine("id1", has_daemon=False), "admin@host", "systemctl start skep"),
        (create_machine("id1"), "admin@other", "cannot reach"),
        (create_machine("id1"), "a b", "is invalid"),
        (create_machine("id1"), "", "Name it as USER@HOST"),
    ],
)
def test_unproven_machine_stays_untouched(machine, label, reason):
    target = find(machine, "node1", label=label)

    assert target.machine is None
    assert reason in target.machine_error


def test_destination_finds_a_node_without_a_label_once():
    target = find(create_machine("id1"), "node1", "admin@host", label="")

    assert (target.name, target.machine.destination) == ("node1", "admin@host")


def test_record_identifies_a_machine_whose_package_is_already_gone():
    departure = Departure(node_id="id1", has_left=True, unique=())

    target = find(create_machine("", departure, has_daemon=False), "node1")

    assert (target.has_left, target.departure) == (True, departure)


def test_member_forgets_the_proofs_of_an_earlier_attempt():
    machine = create_machine("id1", Departure(node_id="id1", copied_volumes=("rows",)))

    assert find(machine, "node1").departure == Departure(node_id="id1")


def test_unlisted_member_needs_this_clusters_ca():
    machine = create_machine("id2")
    machine.files[ROOTS_FILE] = b"another CA\n"
    with pytest.raises(Conflict, match="another cluster"):
        find(machine, "admin@host")

    machine.files[ROOTS_FILE] = b"our CA\n"
    assert find(machine, "admin@host").node is None


def test_machine_without_a_swarm_or_a_record_is_refused():
    machine = create_machine("")
    machine.files.clear()

    with pytest.raises(NotFound, match="nothing to remove"):
        find(machine, "admin@host")
