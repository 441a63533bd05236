"""The build and installation of the package, on a system that has none of its dependencies."""

import os
import shlex
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from skep.api.errors import InvalidArgument, Unavailable
from skep.client.machines import apt
from skep.client.machines.core.destination import Destination
from skep.client.machines.packages.files import read_package
from skep.client.machines.packages.install import (
    KEPT_PACKAGE,
    Superseded,
    fetch_package,
    install_package,
    read_installation,
    reserve_installation,
    stage_package,
)
from skep.client.machines.ssh import SshMachine
from tests.integration.cluster.releases import OFFLINE_PIP, copy_checkout, create_environment
from tests.integration.machines.fleet import boot_fleet
from tests.integration.machines.systems import download_wheels
from tests.integration.node.debian import REPOSITORY
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]

OWN_CONFIG = '{"labels": ["password=hunter2"]}'
_FIND_PACKAGE = """
import shutil
from skep.client.machines.connections import SshConnections
from skep.client.machines.core.destination import Destination
from skep.client.machines.facts import read_facts
from skep.client.machines.packages.finder import PackageFinder, get_platform
with SshConnections() as ssh, PackageFinder([]) as finder:
    machine = ssh.open(Destination("node1", "admin"))
    shutil.copy(finder.find_newest(machine, get_platform(read_facts(machine))).path, "skep.deb")
"""


@pytest.fixture(scope="module")
def fleet():
    with boot_fleet("debian12", is_fresh=True) as fleet:
        yield fleet


@pytest.fixture(scope="module")
def machine(fleet):
    command = [*fleet.enter, str(fleet.home / "bin/ssh"), "root@node1"]
    machine = SshMachine(Destination("node1", "root"), command)
    yield machine
    machine.api.close()


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    """Return the Python of a client that pip has installed, and whose clone is gone."""
    python = create_environment(tmp_path_factory.mktemp("venv"))
    clone = copy_checkout(tmp_path_factory.mktemp("clone"))
    shutil.copytree(REPOSITORY / "docs", clone / "docs")
    pip = [python, "-m", "pip", "install", "-q", "--no-compile", clone]
    subprocess.run(pip, env=os.environ | OFFLINE_PIP, check=True)
    shutil.rmtree(clone)
    return python


@pytest.fixture(scope="module")
def fresh_files(fleet, machine):
    """Give the server a stand-in for PyPI, and return its files."""
    shutil.copytree(download_wheels("debian12"), fleet.servers[0].root / "srv/wheels")
    machine.write_file("/etc/pip.conf", b"[global]\nno-index = 1\nfind-links = /srv/wheels\n")
    return list_files(machine)


@pytest.fixture(scope="module")
def package(fleet, client, fresh_files):
    """Return the package that the server has built for that client."""
    fleet.run(f"{client} -c {shlex.quote(_FIND_PACKAGE)}", timeout_s=900)
    return read_package(fleet.home / "skep.deb", "the test")


def list_files(machine):
    folders = "/usr /etc /root /tmp /var/lib /var/tmp /var/cache"
    return set(machine.run(f"find {folders} -type f -o -name '*skep*'").stdout.splitlines())


def get_daemon_pid(machine):
    return machine.run("systemctl show --value -p MainPID skep").stdout


@pytest.mark.usefixtures("package")
def test_server_without_python_builds_its_package_and_keeps_nothing(machine, fresh_files):
    assert "/usr/bin/python3.11" not in fresh_files
    assert list_files(machine) == fresh_files


def test_damaged_package_is_refused_and_leaves_nothing(machine, package, tmp_path):
    content = bytearray(package.path.read_bytes())
    content[-2000000:-1000000] = bytes(1000000)
    (tmp_path / "skep.deb").write_bytes(content)

    with pytest.raises(InvalidArgument, match="is damaged"):
        stage_package(machine, read_package(tmp_path / "skep.deb", "the test"))

    assert machine.run("ls /var/cache/skep", check=False).exit_code != 0


def test_installation_repairs_dpkg_keeps_the_configuration_and_outlives_the_connection(
    machine, package, monkeypatch
):
    machine.run("apt-get update; cd /root; apt-get download rsync; dpkg --unpack rsync*.deb")
    machine.write_file("/etc/skep/daemon.json", OWN_CONFIG.encode())
    stage_package(machine, package)
    monkeypatch.setattr(apt, "INSTALL_TIMEOUT_S", 3)  # which ends ssh

    with pytest.raises(Unavailable):
        install_package(machine, package, ["wireguard-tools"])
    wait_until(lambda: read_installation(machine).info == package.info, "the installation", 600)

    assert machine.api.get("/info", dict)["Labels"] == ["password=hunter2"]
    assert machine.api.get("/version", dict)["GitCommit"] == package.info.build.revision
    assert machine.run("command -v wg; dpkg --audit").stdout == "/usr/bin/wg\n"
    assert machine.run("ls /var/cache/skep").stdout == "skep.deb\n"


def test_node_serves_the_package_that_it_has_kept(machine, package, tmp_path):
    assert fetch_package(machine, tmp_path).sha256 == package.sha256


def test_node_that_was_installed_by_hand_serves_an_equal_package(machine, package, tmp_path):
    def unpack(path, name):
        subprocess.run(["dpkg-deb", "--raw-extract", path, tmp_path / name], check=True)
        (tmp_path / name / "DEBIAN/control").unlink()
        return tmp_path / name

    machine.run('rm "$1"', KEPT_PACKAGE)

    fetched = fetch_package(machine, tmp_path)

    assert fetched.info == package.info
    trees = unpack(package.path, "built"), unpack(fetched.path, "fetched")
    subprocess.run(["diff", "-rq", "--no-dereference", *trees], check=True)
    assert stage_package(machine, fetched)


def test_installation_waits_for_the_lock_and_a_superseded_one_restarts_nothing(machine, package):
    hold_lock = """exec /usr/lib/skep/bin/python3 -c "
import fcntl, os, subprocess, time
file = open('/var/lib/dpkg/lock-frontend', 'w')
fcntl.lockf(file, fcntl.LOCK_EX)
open('/run/locked', 'w')
while subprocess.run(['pgrep', '-xf', 'sleep 2']).returncode: time.sleep(0.1)"
"""
    first_pid = get_daemon_pid(machine)
    reserve_installation(machine, "first")
    reserve_installation(machine, "second")

    with ThreadPoolExecutor() as pool:
        holder = pool.submit(machine.run, hold_lock)
        wait_until(lambda: machine.read_file("/run/locked") is not None, "the lock")
        install_package(machine, package, reservation="second")
        holder.result()
    second_pid = get_daemon_pid(machine)
    with pytest.raises(Superseded):
        install_package(machine, package, reservation="first")

    assert first_pid != second_pid == get_daemon_pid(machine)
