"""Certificates on real hosts: root CA rotation, with nodes offline, and autolock."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.support.waiting import wait_until

StartHosts = Callable[[int], Cluster]


def init(host: Host, *flags: str) -> str:
    """Run `docker swarm init`; return the CLI's output."""
    return host.docker("swarm", "init", "--advertise-addr", host.address, *flags).stdout


def join_token(host: Host, role: str) -> str:
    """Return the current join token of a role."""
    return host.docker("swarm", "join-token", "-q", role).stdout.strip()


def join(host: Host, through: Host, token: str) -> None:
    """Join a swarm with a token."""
    host.docker(
        "swarm", "join", "--token", token, "--advertise-addr", host.address,
        f"{through.address}:2377",
    )  # fmt: skip


def nodes(host: Host) -> dict[str, dict[str, Any]]:
    """Return the nodes by host name."""
    ids = host.docker("node", "ls", "-q").stdout.split()
    inspected = json.loads(host.docker("node", "inspect", *ids).stdout)
    return {node["Description"]["Hostname"]: node for node in inspected}


def are_ready(host: Host, count: int) -> bool:
    """Return whether the swarm has exactly `count` nodes, all ready."""
    return ["ready"] * count == [node["Status"]["State"] for node in nodes(host).values()]


def root_certificate(host: Host) -> str:
    """Return the current root certificate."""
    return host.docker("swarm", "ca").stdout


def is_rotating(host: Host) -> bool:
    """Return whether the root is being rotated."""
    result = host.docker("info", "-f", "{{.Swarm.Cluster.RootRotationInProgress}}")
    return result.stdout.strip() == "true"


@pytest.fixture
def cluster(start_hosts: StartHosts) -> Cluster:
    """Provide two managers and a worker."""
    first, second, worker = start_hosts(3)
    init(first)
    join(second, first, join_token(first, "manager"))
    join(worker, first, join_token(first, "worker"))
    wait_until(lambda: are_ready(first, 3), "all nodes to be ready")
    return [first, second, worker]


def test_root_rotation_waits_for_an_offline_node(cluster: Cluster) -> None:
    first, second, worker = cluster
    before, old_token = root_certificate(first), join_token(first, "worker")
    worker.stop()
    assert "session.paused" in first.log.read_text(), "a graceful stop pauses the session"

    first.docker("swarm", "ca", "--rotate", "--detach")
    wait_until(lambda: is_renewed(first) and is_renewed(second), "the managers to renew")
    assert is_rotating(first)
    assert old_token == join_token(first, "worker")

    worker.start()
    wait_until(lambda: not is_rotating(first), "the rotation to end", 60)
    wait_until(lambda: are_ready(first, 3), "all nodes to be ready")

    after = root_certificate(second)
    assert before.strip() != after.strip()
    assert old_token != join_token(first, "worker")
    for host in cluster:
        wait_until(partial(trusts_only, host, after), "the old root to be gone")

    def reported_root() -> str:
        return nodes(first)[worker.hostname]["Description"]["TLSInfo"]["TrustRoot"].strip()

    wait_until(lambda: after.strip() == reported_root(), "the worker to report the new root alone")


def trusts_only(host: Host, root: str) -> bool:
    """Return whether a host trusts this root and no other."""
    trusted = (host.root / "data/swarm/certificates/root.crt").read_text()
    return trusted.strip() == root.strip()


def is_renewed(host: Host) -> bool:
    """Return whether the new root signed a host's certificate: its chain has the cross-cert."""
    chain = (host.root / "data/swarm/certificates/node.crt").read_text()
    return chain.count("BEGIN CERTIFICATE") == 2


def test_node_removed_during_root_rotation_is_told_to_leave(cluster: Cluster) -> None:
    """The removed node does not block the rotation, and can rejoin after it leaves."""
    first, second, worker = cluster
    worker.stop()
    first.docker("swarm", "ca", "--rotate", "--detach")
    first.docker("node", "rm", "--force", worker.hostname)
    wait_until(lambda: not is_rotating(first), "the rotation to end", 60)
    # A manager that still has the old root would refuse the node for its removal instead.
    for manager in (first, second):
        wait_until(partial(trusts_only, manager, root_certificate(first)), "the old root to go")

    worker.start()
    wait_until(lambda: "leave --force" in worker.info()["Error"], "the node to know", 60)
    assert "root certificate" in worker.info()["Error"]

    worker.docker("swarm", "leave", "--force")
    join(worker, first, join_token(first, "worker"))
    wait_until(lambda: are_ready(first, 3), "all nodes to be ready")


@pytest.fixture
def node(start_hosts: StartHosts) -> Host:
    """Provide a host in no swarm."""
    return start_hosts(1)[0]


def unlock(host: Host, key: str) -> str:
    """Run `docker swarm unlock` with a key; return the CLI's stderr."""
    return host.docker("swarm", "unlock", stdin=f"{key}\n".encode(), check=False).stderr


def parse_unlock_key(text: str) -> str:
    """Return the unlock key in the CLI's output."""
    match = re.search(r"SWMKEY-1-\S{43}", text)
    assert match is not None, text
    return match[0]


def restart_by_crash(host: Host) -> None:
    """Kill the daemon and the manager, and start the daemon again."""
    host.crash()
    host.start()


def is_locked(host: Host) -> bool:
    """Return whether the host waits for its key."""
    return bool(host.info()["LocalNodeState"] == "locked")


def is_ready(host: Host) -> bool:
    """Return whether the only node is ready."""
    return "ready" in host.docker("node", "inspect", "self", check=False).stdout


def test_init_with_autolock_requires_the_key_after_a_restart(node: Host) -> None:
    key = parse_unlock_key(init(node, "--autolock"))
    wait_until(lambda: is_ready(node), "the node to be ready")
    assert key == parse_unlock_key(node.docker("swarm", "unlock-key").stdout)

    restart_by_crash(node)
    wait_until(lambda: is_locked(node), "the lock")
    refused = node.docker("node", "ls", check=False).stderr
    assert "Swarm is encrypted and needs to be unlocked before it can be used" in refused
    assert "invalid key provided" in unlock(node, "SWMKEY-1-" + "A" * 43)
    assert is_locked(node)

    assert unlock(node, key) == ""
    wait_until(lambda: is_ready(node), "the node to be ready")


def test_node_of_the_only_manager_does_not_load_grpcio(node: Host) -> None:
    init(node)
    wait_until(lambda: is_ready(node), "the node to be ready")

    libraries = Path(f"/proc/{node.daemon_pids()[0]}/maps").read_text()

    assert "/google/_upb/" in libraries
    assert "/grpc/" not in libraries


def test_unlock_key_is_rotated_and_autolock_is_disabled(node: Host) -> None:
    init(node)
    old = parse_unlock_key(node.docker("swarm", "update", "--autolock=true").stdout)
    assert not is_on_disk(node, 'kek": "')
    new = parse_unlock_key(node.docker("swarm", "unlock-key", "--rotate").stdout)

    restart_by_crash(node)
    wait_until(lambda: is_locked(node), "the lock")
    assert "invalid key provided" in unlock(node, old)
    assert unlock(node, new) == ""
    wait_until(lambda: is_ready(node), "the node to be ready")

    node.docker("swarm", "update", "--autolock=false")
    assert is_on_disk(node, 'kek": "')
    restart_by_crash(node)
    wait_until(lambda: is_ready(node), "the node to be ready")


def is_on_disk(host: Host, text: str) -> bool:
    """Return whether keys.json contains a text."""
    return text in (host.root / "data/swarm/keys.json").read_text()


def test_disk_of_a_locked_manager_has_no_plaintext_secrets(node: Host) -> None:
    key = parse_unlock_key(init(node, "--autolock"))
    node.docker("secret", "create", "s", "-", stdin=b"correct horse battery")
    tokens = [join_token(node, role) for role in ("worker", "manager")]
    wait_until(lambda: is_ready(node), "the node to be ready")
    node.crash()

    files = {
        path.name: path.read_bytes()
        for path in (node.root / "data/swarm").rglob("*")
        if path.is_file()
    }
    logs = node.log.read_bytes()

    raw = base64.b64decode(key.removeprefix("SWMKEY-1-") + "=")
    secrets = [token.rpartition("-")[2].encode() for token in tokens]
    for needle in (key[9:].encode(), raw, b"correct horse battery", b"BEGIN EC", *secrets):
        assert [name for name, content in files.items() if needle in content] == []
        assert needle not in logs
    assert b"BEGIN ENCRYPTED PRIVATE KEY" in files["node.key"]
    keys = [name for name, content in files.items() if b"BEGIN PRIVATE KEY" in content]
    assert keys == []
    node.start()
