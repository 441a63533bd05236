"""`skep node rm` on three fresh servers, which end as they were before they were added."""

import json
import os
import signal

import pytest

from tests.integration.machines.fleet import boot_fleet
from tests.integration.node.debian import package_for
from tests.integration.node.images import busybox_archive
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.release, pytest.mark.timeout(3600)]

# apt and systemd keep their own indexes, logs and backups.
_DESCRIBE = r"""
dpkg-query -W -f 'package ${db:Status-Status} ${Package}\n' | grep -v not-installed
getent group docker
find / /run -xdev \( -path /var/log -o -path /var/cache/apt -o -path /var/lib/apt \
    -o -path /var/lib/systemd -o -path /tmp -o -path /var/tmp \) -prune \
    -o \( -ipath '*skep*' -o -ipath '*wireguard*' -o -name '*.key' \) -print
awk '$2 !~ "^/run/user" { print "mount " $2 }' /proc/mounts
cat /proc/[0-9]*/comm 2>/dev/null | grep -E 'skep|python|conmon|haproxy|wireguard' || true
"""
# IPv6 forwarding, which stays on until the next boot, brings anycast routes.
_NETWORK = "ip -br link; ip route show table all | grep -v ^anycast; ip rule; nft list ruleset"
_WRITE_ROWS = "echo start >>/rows/log; exec sleep 100000"
_ALWAYS_KEPT = {f"package installed {name}" for name in ("ca-certificates", "openssl")}


def describe(server):
    inside = server.run("sh", "-c", _DESCRIBE)
    network = server.run("sh", "-c", _NETWORK, is_inside=False)
    return set((inside + network).splitlines()) - _ALWAYS_KEPT


@pytest.fixture(scope="module")
def fleet():
    package = package_for("debian12")
    with boot_fleet("debian12", "debian12", "debian12", is_fresh=True) as fleet:
        fleet.before = [describe(server) for server in fleet.servers]
        fleet.add = f"--yes --package {package}"
        fleet.run(f"skep cluster init admin@node3 {fleet.add}")
        fleet.run(f"skep node add admin@node1 admin@node2 {fleet.add}")
        (fleet.home / "busybox.tar").write_bytes(busybox_archive())
        yield fleet


def list_nodes(fleet):
    return sorted(fleet.run("skep node ls --format {{.Hostname}}").split())


def find_task_host(fleet):
    (server,) = (s for s in fleet.servers[:2] if s.docker("ps", "-qf", "name=^db"))
    return server


def test_contexts_manager_leaves_with_its_data_and_its_image(fleet):
    node3 = fleet.servers[2]
    node3.docker("load", "-i", str(fleet.home / "busybox.tar"))
    node3.docker(
        "service", "create", "-q", "--name=db", "--label=skep.stateful=true", "-p", "8080:80",
        "--constraint=node.hostname==node3", "--mount=src=rows,dst=/rows", "--stop-signal=KILL",
        "busybox", "sh", "-c", _WRITE_ROWS,
    )  # fmt: skip
    refusal = fleet.run("skep node rm node3 --yes", exit_code=1)
    assert "nothing was changed" in refusal
    assert "cannot move rows" in refusal
    node3.docker("service", "update", "-q", "--constraint-rm=node.hostname==node3", "db")
    rows = node3.docker("exec", node3.docker("ps", "-qf", "name=^db"), "cat", "/rows/log")
    node3.run("sh", "-c", "echo secret >/etc/skep/backup.key")

    output = fleet.run(example("maintain-a-node.md", "rm", {"rm node3\n": "rm node3 --yes\n"}))

    assert "two managers are left" in output
    assert list_nodes(fleet) == ["node1", "node2"]
    host = find_task_host(fleet)
    moved = host.docker("exec", host.docker("ps", "-qf", "name=^db"), "cat", "/rows/log")
    assert moved == f"{rows}\nstart"
    assert "kept /etc/skep, which has your backup.key" in output
    assert node3.run("cat", "/etc/skep/backup.key").strip() == "secret"
    changes = describe(node3) ^ fleet.before[2]
    kept = "/etc/skep", "/var/lib/dpkg/info/skep.", "package config-files skep"
    assert {line for line in changes if not line.startswith(kept)} == set()


def test_dead_machine_takes_force_and_is_cleaned_when_it_returns(fleet):
    node3 = fleet.servers[2]
    fleet.run(f"skep node add admin@node3 {fleet.add}")
    node3.run("rm", "/etc/skep/backup.key")
    node3.docker("volume", "create", "notes")
    node3.power_off()

    assert "--force" in fleet.run("skep node rm node3 --yes", exit_code=1)
    wait_until(lambda: "Down" in fleet.run("skep node ls"), "node3 to be down", 120)
    fleet.run("skep node rm node3 --yes --force")
    assert list_nodes(fleet) == ["node1", "node2"]

    node3.boot()
    output = fleet.run("skep node rm admin@node3 --yes")
    assert "kept /var/lib/skep, which has the only copy of the volume notes" in output
    changes = describe(node3) ^ fleet.before[2]
    assert "/var/lib/skep/volumes/notes/_data" in changes
    assert {
        line for line in changes if "key" in line or not line.startswith("/var/lib/skep")
    } == set()


def test_removal_goes_on_after_a_kill_and_a_running_container_stops_it(fleet):
    server = find_task_host(fleet)
    command = f"skep node rm {server.hostname} --yes"
    image = server.docker("images", "-q").split()[0]
    server.docker("run", "-d", "--name=vpn", "--stop-signal=KILL", image, "sleep", "1000")
    assert "would stop with Skep: vpn" in fleet.run(command, exit_code=1)
    server.docker("rm", "-f", "vpn")

    with fleet.start(f"PYTHONUNBUFFERED=1 {command}") as process:
        assert any("cleaning the machine" in line for line in process.stdout)
        wait_until(lambda: not (server.root / "usr/bin/skep").exists(), "the purge", 300)
        os.killpg(process.pid, signal.SIGKILL)
    fleet.run(command)

    assert len(list_nodes(fleet)) == 1
    assert json.loads(fleet.run("skep service ls --format json"))["Replicas"] == "1/1"
    assert describe(server) ^ fleet.before[server.number] == set()


def test_last_node_ends_the_cluster_only_with_the_flag(fleet):
    (name,) = list_nodes(fleet)
    server = next(server for server in fleet.servers if server.hostname == name)

    assert "--delete-data" in fleet.run(f"skep node rm {name} --yes --force", exit_code=1)
    fleet.run(f"skep node rm {name} --yes --delete-data")

    assert describe(server) ^ fleet.before[server.number] == set()
