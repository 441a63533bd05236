"""`skep cluster upgrade` from each release, on booted systems under steady requests."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from skep.process.version import installed_version
from tests.integration.cluster.steady_client import steady_load
from tests.integration.machines.fleet import boot_fleet
from tests.integration.machines.internet import offer_wheels
from tests.integration.machines.old_releases import build_old_package, install_release
from tests.integration.machines.released_client import format_wheel_address, publish
from tests.integration.node.debian import package_for
from tests.integration.node.images import busybox_archive
from tests.manual.pages import example
from tests.support.release import build_release
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]

# The callers use an alias, which only the managers and the old daemon's memory know.
STACK = """
version: "3.8"
services:
  web:
    image: busybox
    command: [sh, -c, "mkdir /www; echo hello >/www/index.html; exec httpd -f -h /www"]
    ports: ["8080:80"]
    networks: {default: {aliases: [backend]}}
    deploy: {mode: global}
  caller:
    image: busybox
    command:
      - sh
      - -c
      - until [ -e /go ]; do sleep 0.2; done;
        while sleep 0.1; do timeout 10 wget -qO- http://backend/ 2>&1 || echo failed; done
    deploy: {mode: global}
"""
FROM_OLD_RELEASE = "skep cluster upgrade -H ssh://admin@node1 --ssh-user admin --yes"
DONE = f"All nodes run Skep {installed_version()}."


@contextmanager
def old_cluster(version, *systems, managers):
    """Yield a fleet that runs the stack on an old release. The first servers are managers."""
    for system in set(systems):
        build_old_package("0.2.0" if version == "0.1.0" else version, system)
    with boot_fleet(*systems) as fleet:
        (fleet.home / "busybox.tar").write_bytes(busybox_archive())
        (fleet.home / "stack.yml").write_text(STACK)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda server: install_release(server, version), fleet.servers))
        first = fleet.servers[0]
        first.docker("swarm", "init", "--advertise-addr", first.address)
        for server in fleet.servers:
            server.docker("load", "-i", str(fleet.home / "busybox.tar"))
            if server is not first:
                role = "manager" if server.number < managers else "worker"
                token = first.docker("swarm", "join-token", "-q", role)
                server.docker("swarm", "join", "--token", token, f"{first.address}:2377")
        stack = str(fleet.home / "stack.yml")
        first.docker("stack", "deploy", "-d", "--resolve-image=never", "-c", stack, "shop")
        wait_until(lambda: is_serving(fleet), "the stack", 120)
        yield fleet


def is_serving(fleet):
    tasks = fleet.servers[0].docker("stack", "ps", "shop", "--format={{.CurrentState}}")
    requests = (
        f"for _ in 1 2 3 4 5 6; do curl -sfm 2 http://{server.address}:8080/; done"
        for server in fleet.servers
    )
    with fleet.start("\n".join(requests)) as process:
        process.communicate()
    return tasks.count("Running") == 2 * len(fleet.servers) and process.returncode == 0


def list_processes(fleet):
    template = "{{.Name}} {{.State.Pid}} {{.State.StartedAt}}"
    return [
        server.docker("inspect", "-f", template, *sorted(server.docker("ps", "-aq").split()))
        for server in fleet.servers
    ]


@contextmanager
def undisturbed(fleet):
    """Check that no request fails and no container restarts in the block."""
    laptop = Path(fleet.enter[1].removeprefix("--net="))
    callers = {server: server.docker("ps", "-qf", "name=caller") for server in fleet.servers}
    processes = list_processes(fleet)
    for server, caller in callers.items():
        server.docker("exec", caller, "touch", "/go")
    with ExitStack() as stack:
        loads = [stack.enter_context(steady_load(laptop, x.address, 8080, 5)) for x in callers]
        yield
    assert [stats.lost for stats in loads] == [[]] * len(loads)
    for server, caller in callers.items():
        lines = server.docker("logs", "--timestamps", caller).splitlines()
        failures = [line for line in lines if line.partition(" ")[2] != "hello"]
        assert lines
        assert not failures, "\n".join([*failures, server.run("journalctl", "-u", "skep")])
    assert list_processes(fleet) == processes


def get_swarm_spec(server):
    return json.loads(server.docker("info", "-f", "{{json .Swarm.Cluster.Spec}}"))


def check_upgraded(fleet, spec):
    first = fleet.servers[0]
    nodes = first.docker("node", "ls", "--format={{.Status}} {{.EngineVersion}}").splitlines()
    assert nodes == [f"Ready {installed_version()}"] * len(fleet.servers)
    after = get_swarm_spec(first)
    assert (after["Labels"], after["Dispatcher"]) == (spec["Labels"], spec["Dispatcher"])
    for server in fleet.servers:
        assert server.run("ls", "/var/cache/skep") == "skep.deb\n"


def list_installed_nodes(output):
    return [line.partition(":")[0] for line in output.splitlines() if ": installing " in line]


@pytest.mark.soak
def test_upgrade_takes_over_the_clones_of_the_first_release():
    with old_cluster("0.1.0", "debian12", "debian12", managers=1) as fleet:
        spec = get_swarm_spec(fleet.servers[0])

        with undisturbed(fleet):
            output = fleet.run(f"{FROM_OLD_RELEASE} --package {package_for('debian12')}")

        assert list_installed_nodes(output) == ["node2", "node1"]
        check_upgraded(fleet, spec)


@pytest.mark.soak
def test_upgrade_of_locked_managers_on_two_systems_stops_at_a_broken_node_and_resumes():
    with old_cluster("0.2.0", "debian12", "debian13", "debian12", managers=3) as fleet:
        first, second, third = fleet.servers
        first.docker("swarm", "update", "--autolock")
        spec = get_swarm_spec(first)
        packages = (f"--package {package_for(system)}" for system in ("debian12", "debian13"))
        command = " ".join([FROM_OLD_RELEASE, *packages])
        config = third.root / "etc/skep/daemon.json"
        packaged = config.read_text()
        # This fault escapes the check: the service cannot start again.
        drop_in = second.root / "etc/systemd/system/skep.service.d/fault.conf"
        drop_in.parent.mkdir()

        with undisturbed(fleet):
            config.write_text('{"colour": "red"}')
            refusal = fleet.run(command, exit_code=1)
            config.write_text(packaged)
            # Without this period, the stop would let the managers give the node up.
            first.docker("swarm", "update", "--dispatcher-heartbeat=2m")
            drop_in.write_text("[Service]\nExecStartPre=/bin/false\n")
            stop = fleet.run(f"{command} --timeout 5s", exit_code=3)
            drop_in.unlink()
            second.run("systemctl", "daemon-reload")
            rest = fleet.run(command)
            first.docker("swarm", "update", "--dispatcher-heartbeat=5s")

        assert "no node was changed:\n  node3: The daemon would not start" in refusal
        assert list_installed_nodes(refusal) == []
        assert "node2 has not come back" in stop
        assert list_installed_nodes(stop) == ["node2"]
        returns = [line[:5] for line in rest.splitlines() if ": is back with " in line]
        assert returns == ["node2", "node3", "node1"]
        check_upgraded(fleet, spec)


@pytest.mark.parametrize("version", ["0.3.0", "0.4.0", "0.5.0"])
def test_upgrade_builds_the_package_in_the_clone(version):
    with old_cluster(version, "debian12", "debian12", "debian12", managers=2) as fleet:
        offer_wheels(fleet)
        spec = get_swarm_spec(fleet.servers[0])
        fleet.run("docker context create shop --docker host=ssh://admin@node1")
        fleet.run("docker context use shop")
        command = example("upgrade.md", "old-cluster", {"--ssh-user": "--yes --ssh-user"})

        with undisturbed(fleet):
            output = fleet.run(command, timeout_s=1200)

        assert list_installed_nodes(output) == ["node3", "node2", "node1"]
        assert output.endswith(f"{DONE}\n")
        check_upgraded(fleet, spec)
        (backup,) = fleet.home.glob(".docker/skep-backups/*.bak")
        fleet.run(f"skep cluster verify {backup} --key-file {backup.with_suffix('.key')}")
        again = fleet.run(example("upgrade.md", "cluster"))
        assert (list_installed_nodes(again), again.splitlines()[-1]) == ([], DONE)
        assert ("switch them on" in output, "switch them on" in again) == (True, False)


def test_upgrade_with_the_clients_wheel_takes_the_package_from_the_release():
    release = build_release()
    wheel = "https://example.com/skep/0.6.0/skep_client-0.6.0-py3-none-any.whl#sha256=DIGEST"
    with (
        old_cluster("0.5.0", "debian12", "debian12", managers=1) as fleet,
        publish(fleet, release) as list_requests,
    ):
        spec = get_swarm_spec(fleet.servers[0])
        fleet.variables |= {
            "PIPX_HOME": str(fleet.home / "pipx"),
            "PIPX_BIN_DIR": str(fleet.home / "bin"),
            "PIPX_DEFAULT_PYTHON": sys.executable,
        }
        fleet.run(example("upgrade.md", "wheel", {wheel: format_wheel_address(release)}))

        with undisturbed(fleet):
            output = fleet.run(FROM_OLD_RELEASE, timeout_s=1200)

        assert f"{release.package().name} (signature verified)" in output
        assert [name for name in list_requests() if ".deb" in name] == [release.package().name]
        assert list_installed_nodes(output) == ["node2", "node1"]
        check_upgraded(fleet, spec)
