"""The examples and promises of standby-copies.md, on three managers that lose power."""

from __future__ import annotations

import re
import time
from pathlib import Path

import pytest

from skep.process.times import from_api_time
from tests.integration.cluster.gateway import cut_power
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.services import load_busybox
from tests.integration.cluster.swarm import create_swarm, wait_for_node_state
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(600)]

SERVER = "image: busybox\n    command: httpd -f -h /data\n    stop_signal: KILL"
DATABASE = f"""
name: books
services:
  db:
    {SERVER}
    volumes: ["rows:/data"]
    deploy:
      labels:
        skep.backup.before: cp /data/row /frozen
        skep.backup.dump: tr a-z A-Z </frozen
        skep.backup.load: cat >/data/row
volumes:
  rows:
"""


@pytest.fixture(scope="module")
def hosts():
    with hosts_on_a_lan(3) as hosts:
        create_swarm(hosts, 3, heartbeat="2s")
        load_busybox(hosts)
        yield hosts


def deploy(host, text):
    (shell.home(host) / "compose.yaml").write_text(text)
    shell.run(host, "skep stack deploy --resolve-image=never")


def switch_off(host):
    # A kernel that still answers would make the leader assume that only the daemon has failed.
    host.network.unplug(host.number)
    cut_power(host)


def list_containers(host, service):
    return host.docker("ps", "-q", "--filter", f"name={service}\\.").stdout.split()


def find_home(hosts, service):
    return next(host for host in hosts if list_containers(host, service))


def find_data(host, name):
    return Path(host.get(f"/volumes/{name}")["Mountpoint"])


def read_files(host, name):
    return {path.name: path.read_text() for path in find_data(host, name).iterdir()}


def wait_copied(hosts, name, since_ns=1):
    """Wait for a complete pass that has started after a time, and return the copy's host."""

    def read():
        rows = hosts[0].get("/cluster/volumes")["Items"]
        return next(row["Standby"] for row in rows if row["Name"] == name)

    wait_until(lambda: from_api_time(read()["Time"]) > since_ns, "a pass", 120)
    return next(host for host in hosts if host.hostname == read()["Node"])


def read_left_files(host):
    problems = host.get("/cluster/overview")["Problems"]
    return "".join(p["Message"] for p in problems if p["Reason"] == "files-left-behind")


def test_uploads_outlast_two_power_cuts_and_left_files_come_back(hosts):
    deploy(hosts[0], example("standby-copies.md", "project", {"image: web:1": SERVER}))
    files = {}
    for turn in ("first", "second"):
        lost = find_home(hosts, "shop_web")
        data, files[turn] = find_data(lost, "shop_uploads"), "copied"
        (data / turn).write_text("copied")
        holder = wait_copied(hosts, "shop_uploads", time.time_ns())
        listing = shell.run(holder, example("standby-copies.md", "list"))
        holder.docker("volume", "prune", "--all", "--force")

        switch_off(lost)
        wait_until(lambda host=holder: list_containers(host, "shop_web"), "the takeover", 120)

        assert listing.split()[0] == holder.hostname
        assert read_files(holder, "shop_uploads") == files
        for name in (turn, f"late-{turn}"):  # the last writes before the cut
            files[name] = "left behind"
            (data / name).write_text(files[name])
        lost.network.plug(lost.number)
        lost.start()
        wait_until(lambda host=holder: "has 2 files" in read_left_files(host), "the report", 120)
        kept = re.search(r"lost-\w+", read_left_files(holder))[0]
        assert f"{kept}:/late-{turn}" in holder.skep("volume", "operations", "--format", "json")
        names = {"lost-k3x9q2mw": kept, "node3": holder.hostname}
        shell.run(holder, example("standby-copies.md", "fetch", names))
        shell.run(holder, example("standby-copies.md", "merge"))
        holder.skep("volume", "rm", "--yes", "shop_left")
        assert (read_files(holder, "shop_uploads"), read_left_files(holder)) == (files, "")

    holder = wait_copied(hosts, "shop_uploads")
    holder.skep("volume", "move", "shop_uploads", holder.hostname)
    assert read_files(holder, "shop_uploads") == files
    holder.docker("stack", "rm", "shop")
    wait_until(lambda: all("skep-sta" not in h.docker("volume", "ls").stdout for h in hosts), "rm")
    assert "STANDBY" not in holder.skep("volume", "ls")


def test_recovery_loads_the_dump_of_a_label_that_was_added_later(hosts):
    deploy(hosts[0], DATABASE)
    lost = find_home(hosts, "books_db")
    (find_data(lost, "books_rows") / "row").write_text("order")
    containers = list_containers(lost, "books_db")
    deploy(hosts[0], DATABASE + "    labels: {skep.standby: 1m}\n")
    holder = wait_copied(hosts, "books_rows")
    assert list_containers(lost, "books_db") == containers
    assert re.search(rf"books_rows .* {holder.hostname}, .* ago", holder.skep("volume", "ls"))

    switch_off(lost)
    wait_for_node_state(holder, lost, "down")
    output = shell.run(holder, f"skep node recover {lost.hostname}")

    assert f"restoring books_rows on {holder.hostname} from the standby copy of " in output
    assert f"are lost, unless {lost.hostname} returns" in output
    assert "books_rows gets back only what its dump contains" in output
    assert read_files(holder, "books_rows") == {"row": "ORDER"}
