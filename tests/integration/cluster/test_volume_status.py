"""The list of volumes and the reports about backups, as monitoring.md describes them."""

from __future__ import annotations

import json

import pytest

from tests.integration.cluster.services import running_tasks
from tests.integration.cluster.swarm import wait_until_settled
from tests.integration.cluster.webhook_receiver import run_receiver
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

NEEDS_NEW_SWARM = True
METRICS = "127.0.0.1:9323"
STACK = """
services:
  db:
    image: busybox
    command: [sh, -c, "test -e /data/rows || head -c 4096 /dev/zero >/data/rows; exec sleep 1000"]
    stop_signal: KILL
    volumes: ["rows:/data"]
volumes:
  rows:
"""


@pytest.fixture(scope="module")
def manager(swarm):
    manager = swarm[0]
    manager.stop()
    manager.flags = (*manager.flags, f"--metrics-addr={METRICS}")
    manager.start()
    wait_until_settled(swarm, 1)
    (shell.home(manager) / "shop.yml").write_text(STACK)
    shell.run(manager, "skep stack deploy --resolve-image never -c shop.yml shop")
    return manager


def get_volume(manager):
    [volume] = map(json.loads, manager.skep("volume", "ls", "--json").splitlines())
    return volume


def test_volume_without_a_backup_gets_advice_that_fails_nothing(manager):
    output = shell.run(manager, "skep status --strict 2>&1")

    assert "Advice: shop_rows has a home node and no backup" in output


def test_copy_that_a_move_keeps_is_listed_until_it_is_pruned(swarm, manager):
    [task] = running_tasks(manager, "shop_db")
    old = next(host for host in swarm if host.info()["NodeID"] == task["NodeID"])
    new = next(host for host in swarm if host is not old)
    manager.skep("volume", "move", "shop_rows", new.hostname)
    volume = get_volume(manager)
    [copy] = volume["Copies"]
    assert (volume["Size"], volume["Services"]) == (4096, ["shop_db"])
    assert (copy["Node"], copy["Size"], copy["IsKept"]) == (old.hostname, 4096, True)
    assert f"{old.hostname} (kept, " in shell.run(manager, example("monitoring.md", "volumes"))

    shell.run(manager, example("monitoring.md", "prune-volumes"))
    assert get_volume(manager)["Copies"] == [copy]
    shell.run(manager, "echo y | skep volume prune shop_rows")

    assert old.docker("volume", "ls", "-q").stdout == ""
    assert get_volume(manager) == volume | {"Copies": []}


@pytest.mark.timeout(360)  # a notification waits 20 s for the start, and 30 s or more for the end
def test_failing_backup_is_reported_until_one_succeeds(manager):
    def set_hook(command):
        label = f"skep.backup.before={command}"
        manager.docker("service", "update", "-d", "--label-add", label, "shop_db")

    home = shell.home(manager)
    repository = f"RESTIC_REPOSITORY={home}/backups\nRESTIC_PASSWORD=s3cret\n"
    manager.docker("secret", "create", "backups", "-", stdin=repository.encode())
    manager.skep("cluster", "label", "skep.backup.repository=backups")
    manager.docker("service", "update", "-d", "--label-add=skep.backup.schedule=@yearly", "shop_db")
    with run_receiver(manager, home) as receiver:
        address = f"{receiver.address}/on-call\n{(home / 'ca.pem').read_text()}"
        (home / "webhook-address.txt").write_text(address)
        shell.run(manager, example("watch-a-cluster.md", "notify"))
        set_hook("exit 3")
        shell.run(manager, "skep volume backup shop_rows", exit_code=1)
        wait_until(
            lambda: receiver.list_events("/on-call", "shop_rows"),
            "the notification of the failure",
            90,
        )
        status = shell.run(manager, "skep status --strict", exit_code=1)
        metrics = manager.run("busybox", "wget", "-qO-", f"http://{METRICS}/metrics")
        set_hook("true")
        shell.run(manager, "skep volume backup shop_rows")
        wait_until(
            lambda: receiver.list_events("/on-call", "shop_rows")[1:],
            "the notification of its end",
            120,
        )

    assert "volume/shop_rows: the last backup has failed, and there is no good one" in status
    assert 'skep_backup_failures{kind="volume",name="shop_rows"} 1' in metrics
    assert receiver.list_events("/on-call", "shop_rows") == ["problem", "resolved"]
    assert get_volume(manager)["LastBackup"] != ""
    assert "Advice" not in shell.run(manager, "skep status --strict 2>&1")
