"""Managers without agents: they find one another, and come back from the loss of their state."""

from __future__ import annotations

import http.client
import json
import shutil
import ssl
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.certificates import make_certificates
from tests.integration.managers.conftest import MakeManager, is_settled
from tests.integration.managers.process import ManagerProcess, wait_until
from tests.ports import free_port


class Alone:
    """Three managers, and the file that holds their join token."""

    def __init__(self, make: MakeManager, folder: Path) -> None:
        self.managers = [make() for _ in range(3)]
        self.token = folder / "manager-token"

    def start(self, manager: ManagerProcess) -> None:
        """Start a manager as a pod is: all have the same flags, each time."""
        peers = (word for each in self.managers for word in ("--peer", each.address))
        said = manager.start(*peers, "--join-token-file", str(self.token))
        assert said.get("ready"), said

    def publish(self) -> None:
        """Write the token where the others look for it."""
        self.token.write_text(self.managers[0].get("/swarm")["JoinTokens"]["Manager"])

    def begin(self) -> None:
        """Start all."""
        self.start(self.managers[0])
        self.publish()
        for each in self.managers[1:]:
            self.start(each)
        self.settle()

    def settle(self) -> None:
        """Return when all take part, and are shown as nodes without tasks."""
        wait_until(lambda: all(is_settled(each, 3) for each in self.managers), 40)
        wait_until(lambda: _nodes(self.managers[0]) == [("drain", "ready")] * 3, 40)


@pytest.fixture
def alone(make_manager: MakeManager, tmp_path: Path) -> Alone:
    """Lend three managers that are not started yet."""
    return Alone(make_manager, tmp_path)


def _nodes(manager: ManagerProcess) -> list[tuple[str, str]]:
    answer = manager.request("GET", "/nodes")
    found = answer.json() if answer.status == 200 else []
    return [(each["Spec"]["Availability"], each["Status"]["State"]) for each in found]


def _write(manager: ManagerProcess, name: str) -> None:
    """Keep a config; retried by its name while a leader is elected."""
    content = {"Name": name, "Data": "eA=="}
    wait_until(lambda: manager.request("POST", "/configs/create", content).status in {201, 409}, 40)


def _reachable(manager: ManagerProcess) -> int:
    shown = [each.get("ManagerStatus", {}) for each in manager.get("/nodes")]
    return sum(each.get("Reachability") == "reachable" for each in shown)


def _remove(manager: ManagerProcess, other: ManagerProcess) -> None:
    """Demote another manager, and remove its node once it is none."""

    def find() -> dict[str, Any] | None:
        for node in manager.get("/nodes"):
            if node.get("ManagerStatus", {}).get("Addr") == other.address:
                return dict(node)
        return None

    node = find()
    assert node is not None
    spec = {**node["Spec"], "Role": "worker"}
    target = f"/nodes/{node['ID']}"
    version = node["Version"]["Index"]
    assert 200 == manager.request("POST", f"{target}/update?version={version}", spec).status
    wait_until(lambda: find() is None, 40)
    assert 200 == manager.request("DELETE", f"{target}?force=1").status


def _configs(manager: ManagerProcess) -> set[str]:
    answer = manager.request("GET", "/configs")
    return {each["Spec"]["Name"] for each in answer.json()} if answer.status == 200 else set()


def test_each_is_killed_and_comes_back_by_the_same_command(alone: Alone) -> None:
    alone.begin()

    for number, each in enumerate(alone.managers):
        other = alone.managers[number - 1]
        each.kill()
        _write(other, f"without-{number}")
        alone.start(each)
        alone.settle()

    assert {"without-0", "without-1", "without-2"} == _configs(alone.managers[0])


def test_lost_state_is_replaced_by_joining_again(alone: Alone) -> None:
    """Also that of the first: a token says that there is a cluster, so it begins no other."""
    alone.begin()
    _write(alone.managers[1], "kept")
    lost = alone.managers[0]
    before = {each["ID"] for each in alone.managers[1].get("/nodes")}

    lost.kill()
    shutil.rmtree(lost.state)
    alone.start(lost)

    alone.settle()
    after = {each["ID"] for each in alone.managers[1].get("/nodes")}
    assert (3, 2) == (len(after), len(before & after))
    assert {"kept"} == _configs(lost)
    _write(lost, "new")


def test_removed_managers_join_again_at_their_next_start(alone: Alone) -> None:
    """Removed while taking part, and while away: as pods when a cluster shrinks and grows."""
    alone.begin()
    first, here, away = alone.managers
    away.kill()
    wait_until(lambda: _reachable(first) == 2)

    for each in (away, here):
        _remove(first, each)

    alone.start(away)
    for each in (here, away):
        wait_until(lambda each=each: "joins the cluster as a new node" in each.log())
        assert 0 == each.stop()
        alone.start(each)
    alone.settle()


def test_a_survivor_goes_on_alone_and_the_others_join_it(alone: Alone) -> None:
    """Two of three volumes are lost: an operator orders a new cluster by a file, once."""
    alone.begin()
    survivor, *others = alone.managers
    _write(survivor, "kept")
    for each in alone.managers:
        each.kill()
    for each in others:
        shutil.rmtree(each.state)
    order = survivor.state / "force-new-cluster"
    order.touch()

    for each in alone.managers:
        alone.start(each)

    alone.settle()
    assert not order.exists()
    assert {"kept"} == _configs(others[0])


def test_state_of_a_beginning_that_was_cut_short_is_begun_again(alone: Alone) -> None:
    first = alone.managers[0]
    alone.start(first)
    first.kill()
    (first.state / "cluster.unfinished").touch()  # as if it had been killed before it served

    alone.start(first)

    assert not (first.state / "cluster.unfinished").exists()
    wait_until(lambda: _nodes(first) == [("drain", "ready")])


def test_only_manager_without_its_state_begins_no_second_cluster(
    manager: ManagerProcess, tmp_path: Path
) -> None:
    token = tmp_path / "token"
    token.write_text("SWMTKN-1-x")

    said = manager.start("--peer", manager.address, "--join-token-file", str(token))

    assert "restore a backup" in said["error"]


def test_locked_manager_is_opened_by_the_key_in_a_file(
    manager: ManagerProcess, tmp_path: Path
) -> None:
    orders = tmp_path / "orders"
    orders.write_text(json.dumps({"Request": {"AutoLockManagers": True}}))
    key = tmp_path / "key"
    flags = ("--peer", manager.address, "--orders", str(orders))
    assert manager.start(*flags)["ready"]
    unlock_key = manager.get("/swarm/unlockkey")["UnlockKey"]
    manager.kill()

    said = manager.start(*flags, "--unlock-key-file", str(key))

    assert said["locked"]
    key.write_text(unlock_key)
    wait_until(lambda: manager.request("GET", "/swarm").status == 200)


def test_certificate_follows_a_rotation_of_the_root(manager: ManagerProcess) -> None:
    """A rotation ends only when each node has a certificate of the new root."""
    assert manager.start("--peer", manager.address)["ready"]
    swarm = manager.get("/swarm")
    spec = swarm["Spec"]
    spec["CAConfig"] = {**spec.get("CAConfig", {}), "ForceRotate": 1}

    version = swarm["Version"]["Index"]
    assert 200 == manager.request("POST", f"/swarm/update?version={version}", spec).status

    def is_rotated() -> bool:
        now = manager.get("/swarm")
        return not now["RootRotationInProgress"] and now["TLSInfo"] != swarm["TLSInfo"]

    wait_until(is_rotated, 40)
    _write(manager, "after")
    manager.kill()
    assert manager.start("--peer", manager.address)["ready"]
    wait_until(lambda: {"after"} == _configs(manager))


def test_health_and_metrics_are_served_without_tls_and_nothing_else_is(
    manager: ManagerProcess, tmp_path: Path
) -> None:
    port = free_port()
    flags = ("--peer", manager.address, "--health", f"127.0.0.1:{port}")
    assert manager.start(*flags)["ready"]

    assert 200 == _status(port, "/health/live")
    wait_until(lambda: _status(port, "/health/ready") == 200)
    assert 200 == _status(port, "/metrics")
    assert 404 == _status(port, "/swarm")


def test_docker_api_wants_a_client_certificate(manager: ManagerProcess, tmp_path: Path) -> None:
    files = make_certificates(tmp_path)
    port = free_port()
    said = manager.start(
        *("--peer", manager.address, "--host", f"tcp://127.0.0.1:{port}"),
        *("--tlscert", str(files / "server.pem"), "--tlskey", str(files / "server-key.pem")),
        *("--tlscacert", str(files / "ca.pem")),
    )
    assert said["ready"]
    context = ssl.create_default_context(cafile=files / "ca.pem")

    with pytest.raises((ssl.SSLError, ConnectionError, http.client.HTTPException)):
        _tls_get(port, context, "/info")

    context.load_cert_chain(files / "client.pem", files / "client-key.pem")
    assert _tls_get(port, context, "/v1.47/info")["Swarm"]["ControlAvailable"]
    assert 1 == len(_tls_get(port, context, "/v1.47/nodes"))
    assert "without an engine" in _tls_get(port, context, "/containers/json")["message"]
    spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}}}
    headers = {"Content-Type": "application/json", "Skep-Author": "somebody else"}
    connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=20, context=context)
    with closing(connection):
        connection.request("POST", "/services/create", json.dumps(spec), headers)
        assert connection.getresponse().status == 201
    assert _tls_get(port, context, "/services/web/revisions")[0]["Author"] == "client"


def _tls_get(port: int, context: ssl.SSLContext, path: str) -> Any:
    connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=20, context=context)
    try:
        connection.request("GET", path)
        return json.loads(connection.getresponse().read())
    finally:
        connection.close()


def _status(port: int, path: str) -> int:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=20)
    try:
        connection.request("GET", path)
        return connection.getresponse().status
    finally:
        connection.close()
