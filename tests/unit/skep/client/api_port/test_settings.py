"""Opening the TLS port of a new cluster."""

import msgspec

from skep.client.api_port.settings import open_tls_port
from tests.fakes.hosts import make_node


class Manager:
    """Stores the specs of the swarm and of one node."""

    def __init__(self):
        port = {"ID": "id1", "Hostname": "node1", "IsManager": True, "State": "serving"}
        self.objects = {
            "/swarm": {"Version": {"Index": 1}, "Spec": {}},
            "/nodes/id1": msgspec.to_builtins(make_node(1, "manager")) | {"Version": {"Index": 1}},
            "/cluster/tls": {"IsEnabled": True, "Port": 2376, "Nodes": [port]},
        }

    def get(self, path, kind):
        return msgspec.convert(self.objects[path], kind)

    def call(self, _method, path, body, **_):
        self.objects[path.removesuffix("/update")]["Spec"] = body


def test_address_of_the_first_machine_is_a_name_of_that_node_and_not_of_all_managers():
    manager = Manager()

    open_tls_port(manager, "id1", ["203.0.113.7"])
    open_tls_port(manager, "id1", ["203.0.113.8", "203.0.113.7"])

    assert manager.objects["/swarm"]["Spec"]["Labels"] == {"skep.tls": "on"}
    node_labels = manager.objects["/nodes/id1"]["Spec"]["Labels"]
    assert node_labels["skep.tls.names"] == "203.0.113.7,203.0.113.8"
