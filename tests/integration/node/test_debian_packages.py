"""Installation, use and removal of the Debian package on fresh systems booted with systemd."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from skep.process.version import installed_version
from tests.integration.cluster.docker_host import DOCKER_26, docker_beside_skep
from tests.integration.cluster.releases import FIRST_RELEASE, unpack_release
from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.debian import boot_debian, build_image
from tests.integration.node.images import busybox_archive
from tests.integration.node.node import Node, answers_ping
from tests.integration.node.systemd_machine import SystemdMachine
from tests.manual.pages import example
from tests.suite.namespaces import machine_network
from tests.support.source_packages import check_installed_dashboard
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]

INSTALL = ("apt-get", "install", "-y", "--no-install-recommends", "/root/skep.deb")


def _docker(machine: SystemdMachine, *arguments: str, stdin: bytes | None = None) -> str:
    """Run the host's docker CLI against the machine's socket."""
    socket = machine.mounted_root / "run/skep.sock"
    result = subprocess.run(
        ["docker", "-H", f"unix://{socket}", *arguments],
        capture_output=True,
        check=False,
        input=stdin,
    )
    assert result.returncode == 0, result.stderr.decode()
    return result.stdout.decode().strip()


@pytest.fixture(
    scope="module", params=["debian12", pytest.param("debian13", marks=pytest.mark.soak)]
)
def machine(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[SystemdMachine]:
    """Yield a booted system with the package installed from a file."""
    with boot_debian(request.param, tmp_path_factory.mktemp(request.param) / "root") as machine:
        machine.run(*INSTALL)
        _docker(machine, "load", stdin=busybox_archive())
        yield machine


def test_installed_service_runs_containers(machine: SystemdMachine) -> None:
    assert "Skep can run here." in machine.run("skep", "check")
    assert machine.run("getent", "group", "docker").startswith("docker:")

    _docker(machine, "run", "-d", "--name=web", "-p=8080:80", "--restart=unless-stopped",
            "--stop-signal=KILL", "busybox", "httpd", "-f", "-p", "80")  # fmt: skip

    assert "HTTP/1." in machine.run("curl", "-sI", "--retry-connrefused", "--retry", "9",
                                    "http://127.0.0.1:8080", is_inside=False)  # fmt: skip


def test_package_has_the_libraries_that_read_compose_files(machine: SystemdMachine) -> None:
    command = "echo 'services: {web: {image: busybox}}' | skep stack config -c - shop"

    assert "shop_web" in machine.run("sh", "-c", command)


def test_package_has_the_dashboard(machine: SystemdMachine) -> None:
    (folder,) = machine.root.glob("usr/lib/skep/lib/*/site-packages/skep/dashboard")

    check_installed_dashboard(folder)
    machine.run("/usr/lib/skep/bin/python3", "-Ic", "import skep.client.dashboard.run")


def test_requests_wait_and_containers_run_on_while_the_daemon_restarts(
    machine: SystemdMachine,
) -> None:
    before = _docker(machine, "inspect", "-f", "{{.State.Pid}}", "web")

    machine.run("systemctl", "kill", "--signal=KILL", "--kill-who=main", "skep")
    after_crash = _docker(machine, "inspect", "-f", "{{.State.Pid}}", "web")
    machine.run("systemctl", "restart", "--no-block", "skep")
    after_restart = _docker(machine, "inspect", "-f", "{{.State.Pid}}", "web")

    assert [before] * 2 == [after_crash, after_restart]


def test_containers_stop_by_their_own_signal_at_shutdown_and_start_at_boot(
    machine: SystemdMachine,
) -> None:
    _docker(machine, "run", "-d", "--name=database", "--stop-signal=USR1", "busybox",
            "sh", "-c", "trap 'exit 7' USR1; while :; do sleep 0.1; done")  # fmt: skip

    machine.power_off()
    machine.boot()

    assert _docker(machine, "inspect", "-f", "{{.State.ExitCode}}", "database") == "7"
    wait_until(lambda: _docker(machine, "ps", "-q", "-f=name=web") != "", "the container at boot")


def test_package_upgrade_leaves_containers_running(machine: SystemdMachine) -> None:
    before = _docker(machine, "inspect", "-f", "{{.State.Pid}}", "web")
    daemon = machine.run("systemctl", "show", "--value", "-p", "MainPID", "skep")

    machine.run("apt-get", "install", "-y", "--reinstall", "/root/skep.deb")

    assert before == _docker(machine, "inspect", "-f", "{{.State.Pid}}", "web")
    assert daemon != machine.run("systemctl", "show", "--value", "-p", "MainPID", "skep")


def test_upgrade_keeps_the_old_daemon_if_the_new_one_cannot_start(
    machine: SystemdMachine,
) -> None:
    daemon = machine.run("systemctl", "show", "--value", "-p", "MainPID", "skep")
    file = machine.root / "etc/skep/daemon.json"
    packaged = file.read_text()
    file.write_text('{"colour": "red"}')

    try:
        output = machine.run("sh", "/var/lib/dpkg/info/skep.postinst", "configure", "0.2.0")
    finally:
        file.write_text(packaged)

    assert "WAIT: The daemon would not start" in output
    assert machine.run("systemctl", "show", "--value", "-p", "MainPID", "skep") == daemon


def test_haproxy_service_is_disabled_only_if_installed_with_the_package(
    machine: SystemdMachine,
) -> None:
    def state() -> list[str]:
        queries = "is-enabled", "is-active"
        return [
            machine.run("systemctl", query, "haproxy", check=False).strip() for query in queries
        ]

    assert state() == ["enabled", "active"]

    # While apt installs both packages, the configuration of haproxy appears after this script.
    machine.run("mv", "/etc/haproxy", "/etc/haproxy.later")
    machine.run("sh", "/var/lib/dpkg/info/skep.preinst", "upgrade", "0.2.0")
    machine.run("mv", "/etc/haproxy.later", "/etc/haproxy")
    machine.run("sh", "/var/lib/dpkg/info/skep.postinst", "configure", "0.2.0")

    assert state() == ["disabled", "inactive"]


def test_dockers_socket_and_configuration_are_taken_over(machine: SystemdMachine) -> None:
    (machine.root / "etc/docker").mkdir()
    (machine.root / "etc/docker/daemon.json").write_text('{"labels": ["from=docker"]}')

    machine.run("sh", "-ec", example("take-over-docker.md", "replace-docker"))

    assert _docker(machine, "info", "-f", "{{.Labels}}") == "[from=docker]"
    assert machine.run("realpath", "/var/run/docker.sock") == "/run/skep.sock\n"
    assert machine.run("findmnt", "-no", "OPTIONS", "/var/lib/docker/containers").startswith("ro,")


def test_purge_removes_everything_but_the_data(machine: SystemdMachine) -> None:
    _docker(machine, "network", "create", "other")

    machine.run("apt-get", "purge", "-y", "skep")

    assert machine.run("pgrep", "-a", "conmon|runc|skep|httpd", check=False) == ""
    assert machine.run("nft", "list", "ruleset", is_inside=False) == ""
    links = machine.run("ip", "-o", "link", is_inside=False).splitlines()
    assert [link[:5] for link in links] == ["1: lo"]
    assert not [*(machine.mounted_root / "run").glob("skep*")]
    assert not (machine.root / "usr/lib/skep").exists()
    assert machine.run("findmnt", "/var/lib/docker/containers", check=False) == ""
    assert (machine.root / "var/lib/skep/engine.db").exists()


def test_package_takes_over_a_running_node_of_the_first_release(machine: SystemdMachine) -> None:
    """That release ran from a clone. Here it uses the libraries of the unpacked package."""
    machine.run("rm", "-rf", "/var/lib/skep")
    machine.run("dpkg", "-x", "/root/skep.deb", "/root/first")
    unpack_release(FIRST_RELEASE, "0.1.0", machine.root / "root/first")
    machine.run("systemd-run", "--working-directory=/root/first", "-pKillMode=process",
                "/root/first/usr/lib/skep/bin/python3", "-m", "agent", "daemon")  # fmt: skip
    wait_until(
        lambda: answers_ping(machine.mounted_root / "run/skep.sock"), "the first release", 90
    )
    assert _docker(machine, "version", "-f", "{{.Server.Version}}") == "0.1.0"
    _docker(machine, "load", stdin=busybox_archive())
    _docker(machine, "run", "-d", "--name=db", "-v=data:/data", "busybox", "sleep", "999")
    _docker(machine, "exec", "db", "touch", "/data/rows")
    before = _docker(machine, "inspect", "-f", "{{.State.Pid}}", "db")

    machine.run(*INSTALL)

    template = '{{range .Server.Components}}{{if eq .Name "Skep"}}{{.Version}}{{end}}{{end}}'
    assert _docker(machine, "version", "-f", template) == installed_version()
    assert before == _docker(machine, "inspect", "-f", "{{.State.Pid}}", "db")
    assert _docker(machine, "exec", "db", "ls", "/data") == "rows"


@pytest.fixture(scope="module")
def builder() -> Iterator[Node]:
    """Yield a daemon that has built the image, whose steps fetch Debian's packages."""
    with machine_network(), with_busybox(new_node()) as node:
        build_image(node, "skep")
        yield node


def test_image_is_built_by_skep_and_runs_a_node_in_skep(builder: Node) -> None:
    _run_node_on(builder)


@pytest.mark.soak
@pytest.mark.skipif(not DOCKER_26.exists(), reason="needs dockerd: packaging/other_builders.sh")
def test_image_runs_a_node_in_docker(builder: Node) -> None:
    archive = str(builder.root / "skep.tar")
    builder.docker("save", "-o", archive, "skep", timeout_s=300)
    with docker_beside_skep() as (docker, _):
        docker.docker("load", "-i", archive, timeout_s=300)
        _run_node_on(docker)


def _run_node_on(host: Node) -> None:
    inner = Node(host.root / "inner", "inner")

    host.docker("run", "-d", "--name=node", "--privileged", f"-v={inner.root}:/api",
                "skep", "daemon", "-H", "unix:///api/skep.sock")  # fmt: skip

    wait_until(lambda: answers_ping(inner.socket), "the daemon in the container", 60)
    inner.docker("load", stdin=busybox_archive())
    assert inner.docker("run", "--rm", "-m=32m", "busybox", "echo", "hi").stdout == "hi\n"
    inner.docker("swarm", "init", "--advertise-addr=eth0")
    assert "Leader" in inner.docker("node", "ls").stdout
    host.docker(
        "cp", "node:/usr/lib/skep/lib/python3.11/site-packages/skep/dashboard", str(host.root)
    )
    check_installed_dashboard(host.root / "dashboard")
    host.docker("stop", "-t=60", "node")
    assert host.inspect("node")["State"]["ExitCode"] == 0
