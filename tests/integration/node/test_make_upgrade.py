"""`make upgrade` in a clone with an editable installation, whose node runs an earlier release."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import threading
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from skep.api.formats import CLUSTER_SCHEMA
from skep.process.version import installed_version
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import (
    OFFLINE_PIP,
    RELEASES,
    create_environment,
)
from tests.integration.node.clones import create_clone, run_git
from tests.integration.node.images import busybox_archive
from tests.manual.pages import example
from tests.support.certificates import make_certificates
from tests.support.waiting import wait_until

REPOSITORY = Path(__file__).parents[3]


@dataclass
class CloneHost(Host):
    """A host whose daemon is the `skep` script of a clone, as after `make up`."""

    @property
    def daemon(self) -> list[str]:
        arguments = super().daemon
        arguments = arguments[arguments.index("daemon") :]
        return ["env", "-C", "/", str(self.root / "clone/.venv/bin/skep"), *arguments]


@dataclass
class Clone:
    """A repository with two commits, a release and this checkout, and the node that it runs."""

    directory: Path
    host: Host

    def git(self, *arguments: str) -> str:
        return run_git(self.directory, *arguments)

    def run(self, commands: str) -> tuple[int, str]:
        """Run commands in the clone on the host; return their exit code and output."""
        settings = {"SKEP_SOCKET": str(self.host.socket), "SKEP_STATE": str(self.host.root)}
        netns_flag = f"--net=/run/netns/{self.host.network.namespace(self.host.number)}"
        result = subprocess.run(
            ["nsenter", netns_flag, "bash", "-ec", commands],
            cwd=self.directory,
            env={**os.environ, **OFFLINE_PIP, **settings},
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
        )  # fmt: skip
        return result.returncode, result.stdout

    @property
    def pid(self) -> int:
        return int((self.host.root / "skep.pid").read_text())


@pytest.fixture
def clone(request: pytest.FixtureRequest) -> Iterator[Clone]:
    """Yield a clone in which the release `request.param` is checked out and installed."""
    with hosts_on_a_lan(1, CloneHost) as (host,):
        clone = Clone(create_clone(request.param, host.root / "clone"), host)
        clone.git("checkout", "-q", "old")
        create_environment(clone.directory / ".venv")
        code, output = clone.run("packaging/environment.sh run")
        assert code == 0, output
        try:
            yield clone
        finally:
            with suppress(FileNotFoundError, ProcessLookupError):
                os.kill(clone.pid, signal.SIGKILL)


@pytest.mark.parametrize("clone", ["0.1.0"], indirect=True)
@pytest.mark.timeout(600)  # five starts of a daemon, and five checks
def test_upgrade_checks_the_configuration_and_refuses_an_unsafe_downgrade(clone: Clone) -> None:
    host = clone.host
    files = make_certificates(host.root)
    keys = {
        "tls": True,
        "tlscert": str(files / "server.pem"),
        "tlskey": str(files / "server-key.pem"),
        "registry-mirrors": ["mirror.example.test"],
    }
    configuration = host.root / "daemon.json"
    configuration.write_text(json.dumps(keys))
    host.flags = (*host.flags, "--host", "tcp://127.0.0.1:2376")
    anonymous = ("curl", "-sk", "--noproxy", "*", "https://127.0.0.1:2376/_ping")
    host.start()
    host.docker("swarm", "init", "--autolock")
    key = host.docker("swarm", "unlock-key", "-q").stdout.encode()
    clone.git("checkout", "-q", "main")

    # A configuration that cannot start leaves the old daemon running.
    first_pid = clone.pid
    configuration.write_text(json.dumps({**keys, "tlskey": "/nowhere.pem"}))
    code, output = clone.run("make upgrade")
    assert (code, clone.pid) == (2, first_pid), output
    assert "WAIT: The daemon would not start: skep daemon: cannot use the TLS files" in output

    configuration.write_text(json.dumps(keys))
    code, output = clone.run("make upgrade")
    assert code == 0, output
    assert clone.pid != first_pid
    assert "invalid mirror 'mirror.example.test'" in output
    assert "There is no way back" in output
    assert "will be locked after the restart" in output
    assert "This manager is locked: run docker" in output
    assert host.run(*anonymous) == "OK"

    # The cluster's state is too new for the old version by now.
    host.docker("swarm", "unlock", stdin=key)
    wait_until(lambda: host.get("/cluster/status")["Schema"] == CLUSTER_SCHEMA, "the new schema")
    code, output = clone.run("make upgrade TO=old")
    assert (code, clone.git("describe", "--tags")) == (2, "new"), output
    assert f"WAIT: The cluster's state has schema {CLUSTER_SCHEMA}" in output

    host.docker("swarm", "leave", "--force")
    code, output = clone.run("make upgrade TO=old")
    assert (code, host.get("/version")["Version"]) == (0, "0.1.0"), output

    code, output = clone.run(example("upgrades.md", "upgrade"))
    assert (code, clone.git("describe", "--tags")) == (0, "new"), output
    assert host.get("/version")["Version"] != "0.1.0"


@pytest.mark.parametrize("clone", RELEASES, indirect=True)
@pytest.mark.timeout(600)
def test_container_keeps_running_through_an_upgrade_from_each_release(
    clone: Clone, request: pytest.FixtureRequest
) -> None:
    host, release = clone.host, request.node.callspec.params["clone"]
    host.start()
    host.docker("load", stdin=busybox_archive())
    host.docker("run", "-d", "--name", "web", "--stop-signal=KILL", "busybox", "sleep", "1000")
    state = ("inspect", "-f", "{{.State.Status}} {{.State.Pid}}", "web")
    before = host.docker(*state).stdout
    if release not in ("0.1.0", "0.2.0"):  # these have no such flag
        _, output = clone.run(
            f".venv/bin/skep upgrade --check -H {host.url} --release {REPOSITORY}"
        )
        assert "The daemon will start with its current configuration." in output

    clone.git("checkout", "-q", "main")
    code, output = clone.run("make upgrade")

    assert code == 0, output
    assert f"Restart the daemon to run Skep {installed_version()}." in output
    assert host.docker(*state).stdout == before


@pytest.mark.parametrize("clone", ["0.2.0", "0.3.0", "0.4.0", "0.5.0"], indirect=True)
@pytest.mark.timeout(600)
def test_script_of_a_release_upgrades_to_this_version_and_this_one_goes_back(clone: Clone) -> None:
    def list_versions() -> set[str]:
        return {component["Version"] for component in clone.host.get("/version")["Components"]}

    clone.host.start()
    # The script of 0.2.0 would take a daemon that nobody has reaped for a running one.
    threading.Thread(target=clone.host.process.wait, daemon=True).start()
    old_versions = list_versions()

    code, output = clone.run("make upgrade TO=new")
    assert code == 0, output
    assert installed_version() in list_versions()

    code, output = clone.run("make upgrade TO=old")
    assert code == 0, output
    assert list_versions() == old_versions
