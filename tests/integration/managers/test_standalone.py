"""Standalone managers, without agents: peer discovery, and recovery from lost state."""

from __future__ import annotations

import http.client
import json
import shutil
import ssl
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.integration.managers.conftest import MakeManager
from tests.integration.managers.process import ManagerProcess
from tests.integration.managers.standalone import StandaloneCluster, _node_states
from tests.support.certificates import create_context, make_certificates
from tests.support.ports import free_port
from tests.support.waiting import wait_until


@pytest.fixture
def standalone(make_manager: MakeManager, tmp_path: Path) -> StandaloneCluster:
    """Provide three managers that are not started yet."""
    return StandaloneCluster(make_manager, tmp_path)


def _create_config(manager: ManagerProcess, name: str) -> None:
    """Create a config, retrying during elections; 409 means that an earlier try succeeded."""
    content = {"Name": name, "Data": "eA=="}
    wait_until(
        lambda: manager.request("POST", "/configs/create", content).status in {201, 409},
        timeout_s=40,
    )


def _count_reachable(manager: ManagerProcess) -> int:
    statuses = [node.get("ManagerStatus", {}) for node in manager.get("/nodes")]
    return sum(status.get("Reachability") == "reachable" for status in statuses)


def _remove(manager: ManagerProcess, other: ManagerProcess) -> None:
    """Demote another manager, and remove its node once the demotion is complete."""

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
    assert manager.request("POST", f"{target}/update?version={version}", spec).status == 200
    wait_until(lambda: find() is None, timeout_s=40)
    assert manager.request("DELETE", f"{target}?force=1").status == 200


def _configs(manager: ManagerProcess) -> set[str]:
    response = manager.request("GET", "/configs")
    return (
        {config["Spec"]["Name"] for config in response.json()} if response.status == 200 else set()
    )


def test_killed_managers_restart_with_the_same_flags(standalone: StandaloneCluster) -> None:
    standalone.start_all()

    for number, manager in enumerate(standalone.managers):
        other = standalone.managers[number - 1]
        manager.kill()
        _create_config(other, f"without-{number}")
        standalone.start(manager)
        standalone.wait_until_settled()

    assert _configs(standalone.managers[0]) == {"without-0", "without-1", "without-2"}


def test_lost_state_is_replaced_by_joining_again(standalone: StandaloneCluster) -> None:
    """Even the first manager rejoins: it does not bootstrap while a join token exists."""
    standalone.start_all()
    _create_config(standalone.managers[1], "kept")
    lost = standalone.managers[0]
    before = {node["ID"] for node in standalone.managers[1].get("/nodes")}

    lost.kill()
    shutil.rmtree(lost.state)
    standalone.start(lost)

    standalone.wait_until_settled()
    after = {node["ID"] for node in standalone.managers[1].get("/nodes")}
    assert (len(after), len(before & after)) == (3, 2)
    assert _configs(lost) == {"kept"}
    _create_config(lost, "new")


def test_removed_managers_join_again_at_their_next_start(standalone: StandaloneCluster) -> None:
    """One is removed while online and one while offline, as when a StatefulSet is scaled."""
    standalone.start_all()
    first, online, offline = standalone.managers
    offline.kill()
    wait_until(lambda: _count_reachable(first) == 2)

    for manager in (offline, online):
        _remove(first, manager)

    standalone.start(offline)
    for manager in (online, offline):
        wait_until(lambda manager=manager: "joins the cluster as a new node" in manager.log())
        assert manager.stop() == 0
        standalone.start(manager)
    standalone.wait_until_settled()


def test_survivor_forces_a_new_cluster_and_the_others_join(standalone: StandaloneCluster) -> None:
    """Two of three volumes are lost; an operator creates a marker file, which is used once."""
    standalone.start_all()
    survivor, *others = standalone.managers
    _create_config(survivor, "kept")
    for manager in standalone.managers:
        manager.kill()
    for manager in others:
        shutil.rmtree(manager.state)
    marker = survivor.state / "force-new-cluster"
    marker.touch()

    for manager in standalone.managers:
        standalone.start(manager)

    standalone.wait_until_settled()
    assert not marker.exists()
    assert _configs(others[0]) == {"kept"}


def test_interrupted_bootstrap_is_repeated(standalone: StandaloneCluster) -> None:
    first = standalone.managers[0]
    standalone.start(first)
    first.kill()
    (first.state / "cluster.unfinished").touch()  # as if it had been killed before it served

    standalone.start(first)

    assert not (first.state / "cluster.unfinished").exists()
    wait_until(lambda: _node_states(first) == [("drain", "ready")])


def test_only_manager_does_not_bootstrap_again_after_losing_its_state(
    manager: ManagerProcess, tmp_path: Path
) -> None:
    token = tmp_path / "token"
    token.write_text("SWMTKN-1-x")

    startup = manager.start("--peer", manager.address, "--join-token-file", str(token))

    assert "restore a backup" in startup["error"]


def test_locked_manager_is_unlocked_by_a_key_file(manager: ManagerProcess, tmp_path: Path) -> None:
    orders = tmp_path / "orders"
    orders.write_text(json.dumps({"Request": {"AutoLockManagers": True}}))
    key = tmp_path / "key"
    flags = ("--peer", manager.address, "--orders", str(orders))
    assert manager.start(*flags)["ready"]
    unlock_key = manager.get("/swarm/unlockkey")["UnlockKey"]
    manager.kill()

    startup = manager.start(*flags, "--unlock-key-file", str(key))

    assert startup["locked"]
    key.write_text(unlock_key)
    wait_until(lambda: manager.request("GET", "/swarm").status == 200)


def test_locked_manager_unlocks_itself(manager: ManagerProcess, tmp_path: Path) -> None:
    orders = tmp_path / "orders"
    orders.write_text(json.dumps({"Request": {"AutoLockManagers": True}}))
    commands = {"command": {"encrypt": ["base64"], "decrypt": ["base64", "-d"]}}
    flags = ("--peer", manager.address, "--auto-unlock", json.dumps(commands))
    assert manager.start(*flags, "--orders", str(orders))["ready"]
    wait_until((manager.state / "unlock.json").exists)
    manager.kill()

    manager.start(*flags)

    wait_until(lambda: manager.request("GET", "/swarm").status == 200)
    assert manager.get("/swarm")["Spec"]["EncryptionConfig"]["AutoLockManagers"]


def test_certificate_is_renewed_in_a_root_rotation(manager: ManagerProcess) -> None:
    """A rotation ends only when each node has a certificate of the new root."""
    assert manager.start("--peer", manager.address)["ready"]
    swarm = manager.get("/swarm")
    spec = swarm["Spec"]
    spec["CAConfig"] = {**spec.get("CAConfig", {}), "ForceRotate": 1}

    version = swarm["Version"]["Index"]
    assert manager.request("POST", f"/swarm/update?version={version}", spec).status == 200

    def is_rotated() -> bool:
        now = manager.get("/swarm")
        return not now["RootRotationInProgress"] and now["TLSInfo"] != swarm["TLSInfo"]

    wait_until(is_rotated, timeout_s=40)
    _create_config(manager, "after")
    manager.kill()
    assert manager.start("--peer", manager.address)["ready"]
    wait_until(lambda: {"after"} == _configs(manager))


def test_plaintext_port_serves_only_health_and_metrics(
    manager: ManagerProcess, tmp_path: Path
) -> None:
    port = free_port()
    flags = ("--peer", manager.address, "--health", f"127.0.0.1:{port}")
    assert manager.start(*flags)["ready"]

    assert _status(port, "/health/live") == 200
    wait_until(lambda: _status(port, "/health/ready") == 200)
    assert _status(port, "/metrics") == 200
    assert _status(port, "/swarm") == 404


def test_docker_api_requires_a_client_certificate(manager: ManagerProcess, tmp_path: Path) -> None:
    files = make_certificates(tmp_path)
    port = free_port()
    startup = manager.start(
        *("--peer", manager.address, "--host", f"tcp://127.0.0.1:{port}"),
        *("--tlscert", str(files / "server.pem"), "--tlskey", str(files / "server-key.pem")),
        *("--tlscacert", str(files / "ca.pem")),
    )
    assert startup["ready"]
    context = create_context(files / "ca.pem")

    with pytest.raises((ssl.SSLError, ConnectionError, http.client.HTTPException)):
        _tls_get(port, context, "/info")

    context.load_cert_chain(files / "client.pem", files / "client-key.pem")
    assert _tls_get(port, context, "/v1.47/info")["Swarm"]["ControlAvailable"]
    assert len(_tls_get(port, context, "/v1.47/nodes")) == 1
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
