"""Moves between real nodes keep every file, and survive kill -9, a cut link and a full disk."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from skep.api.types.data.volume_steps import STEP_PATH
from skep.client.connection.api_client import ErrorResponse, connect_socket
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.lan import descendants, is_alive, read_cmdline
from tests.integration.cluster.services import load_busybox
from tests.integration.cluster.swarm import create_swarm
from tests.integration.node.file_trees import describe_tree, fill_tree
from tests.integration.node.subordinate_ids import assign_subordinate_ids
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(300)

FILE_BYTES = 24 << 20


@pytest.fixture(scope="module")
def ids():
    with assign_subordinate_ids() as assigned:
        yield assigned


@pytest.fixture(scope="module")
def hosts(ids):
    """Yield a manager with userns-remap, a source with a slow link, and a target with 256 MiB."""
    with hosts_on_a_lan(3) as hosts:
        manager, source, target = hosts
        manager.root.chmod(0o711)
        manager.flags = (*manager.flags, f"--userns-remap={ids.user}")
        target.limit_disk(256)
        create_swarm(hosts, 1, heartbeat="5s")
        load_busybox(hosts)
        limit_link(source)
        yield hosts


def limit_link(host, rate="50mbit"):
    bucket = ("root", "tbf", "rate", rate, "burst", "128k", "latency", "50ms")
    host.run("tc", "qdisc", "replace", "dev", "eth0", *bucket)


def find_data(host, name):
    return Path(host.get(f"/volumes/{name}")["Mountpoint"])


def list_volumes(host, prefix):
    return [v["Name"] for v in host.get("/volumes")["Volumes"] if v["Name"].startswith(prefix)]


def create_volume(hosts, name):
    manager, source, _ = hosts
    source.docker("volume", "create", "--label=tier=data", name)
    wait_until(lambda: name in manager.skep("volume", "ls").split(), "the inventory")
    return find_data(source, name)


def start_move(hosts, name):
    """Start a move, and return its id and the files once a part of them has arrived.

    The copy is slow until `wait_for_end`, so that it outlasts the test's next steps.
    """
    manager, source, target = hosts
    limit_link(source, "4mbit")
    data = create_volume(hosts, name)
    (data / "rows").write_bytes(random.randbytes(FILE_BYTES))
    operation = manager.skep("volume", "move", "--detach", name, target.hostname).strip()
    copy = target.root / f"data/volumes/skep-staging-{operation}-0/_data/rows"
    wait_until(lambda: copy.exists() and copy.stat().st_size > 1 << 20, "the first bytes")
    return operation, describe_tree(data)


def fetch_status(manager, operation):
    return manager.get(f"/cluster/volume-operations/{operation}")


def wait_for_end(hosts, operation):
    manager, source, _ = hosts
    limit_link(source)
    wait_until(
        lambda: fetch_status(manager, operation)["Phase"] in ("completed", "failed"), "the end", 150
    )
    status = fetch_status(manager, operation)
    return status["Phase"], status["Message"]


def list_sandboxed(host):
    """Return the host's processes that belong to a copy."""
    pids = host.network.processes(host.number)
    return [pid for pid in descendants(pids) if b"rsync" in read_cmdline(pid)]


def test_files_survive_a_move_into_and_out_of_userns_remap(hosts, ids):
    manager, source, target = hosts
    fill_tree(data := create_volume(hosts, "tree"))
    expected = describe_tree(data)

    manager.skep("volume", "move", "tree", manager.hostname)
    remapped = describe_tree(find_data(manager, "tree"), ids.first)
    manager.skep("volume", "move", "tree", target.hostname)

    assert remapped == expected
    assert describe_tree(find_data(target, "tree")) == expected
    assert target.get("/volumes/tree")["Labels"] == {"tier": "data"}
    wait_until(lambda: list_volumes(source, "tree."), "the kept copy")
    source.docker("volume", "prune", "--all", "--force")
    assert describe_tree(find_data(source, *list_volumes(source, "tree"))) == expected


@pytest.mark.parametrize("number", [1, 2], ids=["source", "target"])
def test_move_completes_after_a_daemon_is_killed_in_mid_copy(hosts, number):
    victim, name = hosts[number], f"killed-{number}"
    operation, expected = start_move(hosts, name)
    programs = list_sandboxed(victim)

    victim.kill()
    wait_until(lambda: not any(map(is_alive, programs)), "rsync to die with its daemon")
    victim.start()

    assert programs != []
    assert wait_for_end(hosts, operation) == ("completed", f"{name} is now on host2")
    assert describe_tree(find_data(hosts[2], name)) == expected


def test_move_names_a_cut_link_and_completes_when_it_is_back(hosts):
    manager, source, target = hosts
    operation, expected = start_move(hosts, "cut")

    source.network.cut(source.number, to=[target.number])
    try:
        wait_until(
            lambda: "trying again" in fetch_status(manager, operation)["Message"], "the error", 90
        )
        message = fetch_status(manager, operation)["Message"]
    finally:
        source.network.heal()

    assert message.startswith("host2: ")
    assert wait_for_end(hosts, operation) == ("completed", "cut is now on host2")
    assert describe_tree(find_data(target, "cut")) == expected


def test_disk_that_fills_in_mid_copy_fails_the_move_and_leaves_no_staging_volume(hosts):
    _, source, target = hosts
    operation, expected = start_move(hosts, "full")

    target.fill_disk()
    try:
        phase, message = wait_for_end(hosts, operation)
        wait_until(lambda: not list_volumes(target, "skep-staging"), "the clean-up")
    finally:
        target.free_disk()

    assert (phase, message.rpartition(": ")[0]) == ("failed", "host2: no space left on device")
    assert describe_tree(find_data(source, "full")) == expected


def test_not_even_root_may_send_a_step(hosts):
    client = connect_socket(hosts[1].socket)

    with pytest.raises(ErrorResponse) as refusal, client.open("POST", STEP_PATH):
        pass

    assert refusal.value.http_status == 403
    assert "only the swarm's leader" in refusal.value.message
