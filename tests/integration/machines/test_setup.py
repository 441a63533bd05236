"""`skep cluster init` and `skep node add` on booted systems."""

import json
import os
import signal

import pytest

from tests.integration.machines.fleet import SUDO_PASSWORD, boot_fleet
from tests.integration.node.debian import package_for
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.release, pytest.mark.timeout(2400)]

_INSTALL = "apt-get update -qq; apt-get install -y -qq --no-install-recommends"
_NFTABLES = """flush ruleset
table inet filter {
    chain input {
        type filter hook input priority 0; policy drop;
        iif lo accept
        ct state established,related accept
        tcp dport 22 accept
    }
}
"""
_LIST_NODES = (
    "docker node ls --format '{{.Hostname}} {{.Status}} {{.Availability}} {{.ManagerStatus}}'"
)


def read_record(server):
    return json.loads(server.run("cat", "/var/lib/skep-setup/record.json"))


def test_setup_continues_after_a_kill_during_apt_and_names_a_firewall_outside():
    package = package_for("debian12")
    with boot_fleet("debian12", "debian12", is_fresh=True) as fleet:
        node1, node2 = fleet.servers
        init = f"skep cluster init root@node1 --no-wireguard --package {package} --yes"
        log = node1.root / "var/log/dpkg.log"
        with fleet.start(init) as process:
            wait_until(lambda: "unpacked conmon" in log.read_text(), "dpkg", 600)
            os.killpg(process.pid, signal.SIGKILL)

        fleet.run(init, timeout_s=1200)

        assert {"skep", "conmon", "haproxy"} <= set(read_record(node1)["packages"])
        assert "sudo" not in read_record(node1)["packages"]

        fleet.lan.partition(0)
        refusal = fleet.run("skep node add admin@node2 --yes", exit_code=1)
        assert "allow 2377/tcp and 2378/tcp outside it" in refusal
        assert not (node2.root / "usr/bin/skep").exists()

        fleet.lan.heal()
        assert "node2 is now a worker" in fleet.run("skep node add admin@node2 -y", timeout_s=1200)
        assert fleet.run(_LIST_NODES).splitlines()[1] == "node2 Ready Active "


def test_manual_sets_up_three_managers_behind_their_own_firewalls():
    package = package_for("debian12")
    with boot_fleet("debian12", "debian12", "debian12") as fleet:
        node1, node2, node3 = fleet.servers
        node1.run("sh", "-ec", f"{_INSTALL} ufw; ufw allow 22/tcp; ufw --force enable")
        node2.run("sh", "-ec", f"{_INSTALL} nftables")
        (node2.root / "etc/nftables.conf").write_text(_NFTABLES)
        node2.run("systemctl", "enable", "--now", "nftables")
        node3.run("sed", "-i", "1i echo Welcome", "/home/careful/.bashrc")
        (fleet.home / "password").write_text(f"{SUDO_PASSWORD}\r\n")
        init = f"skep cluster init admin@node1 --package {package}"
        add = "skep node add admin@node2 careful@node3 --sudo-password-file password"

        assert "add --yes" in fleet.run(init, exit_code=1)
        assert "unset DOCKER_HOST" in fleet.run(f"DOCKER_HOST=ssh://node3 {init} -y", exit_code=1)
        assert node1.run("sh", "-c", "ls -d /var/lib/skep* /var/cache/skep", check=False) == ""
        assert "ufw allow 2377/tcp" in fleet.run(f"{init} --yes")
        assert "its own ufw blocks 2377/tcp" in fleet.run(f"{add} --yes", exit_code=1)
        assert "2377" not in node1.run("ufw", "status")

        consent = " --yes --open-firewall"
        commands = {
            "skep cluster init admin@node1": init + consent,
            "skep node add admin@node2 admin@node3": add + consent,
        }
        output = fleet.run(example("machines.md", "setup", commands), timeout_s=1200)

        assert "SWMTKN" not in output
        assert fleet.run(_LIST_NODES).splitlines() == [
            "node1 Ready Active Leader",
            "node2 Ready Active Reachable",
            "node3 Ready Active Reachable",
        ]
        assert SUDO_PASSWORD not in node3.run("journalctl", "--no-pager")
        assert fleet.run(f"{init}; {add}").count("nothing to change") == 4

        node2.run("systemctl", "reload", "nftables")
        wait_until(
            lambda: node2.run("nft", "list", "ruleset").count("skep-setup") == 4, "the rules"
        )
        node2.reboot()
        assert node2.run("nft", "list", "ruleset").count("skep-setup") == 4
