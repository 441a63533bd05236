"""`make upgrade` in a clone whose node runs release 0.1.0."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from skep.api.formats import CLUSTER_SCHEMA
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import FIRST_RELEASE, UpgradableHost, unpack_release
from tests.manual.pages import example
from tests.support.certificates import make_certificates
from tests.support.waiting import wait_until

REPOSITORY = Path(__file__).parents[3]
SOURCE = (
    "agent", "api", "client", "engine", "manager", "pki", "process", "protos", "registry",
    "signatures", "transport", "vault", "packaging",
    "pyproject.toml",
    "Makefile",
)  # fmt: skip


@dataclass
class Clone:
    """A repository with two commits, release 0.1.0 and this checkout, and the node that it runs."""

    directory: Path
    host: UpgradableHost

    def git(self, *arguments: str) -> str:
        identity = ("-c", "user.name=test", "-c", "user.email=test@example.test")
        command = ["git", "-C", str(self.directory), *identity, *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()

    def commit(self, tag: str) -> None:
        """Commit the files, with install scripts stubbed out: the tests' environment is used."""
        for name in ("environment.sh", "system_packages.sh"):
            (self.directory / "packaging" / name).write_text("#!/bin/sh\n")
        self.git("add", "--all")
        self.git("commit", "-qm", tag)
        self.git("tag", tag)

    def run(self, commands: str) -> tuple[int, str]:
        """Run commands in the clone on the host; return their exit code and output."""
        settings = {"SKEP_SOCKET": str(self.host.socket), "SKEP_STATE": str(self.host.root)}
        netns_flag = f"--net=/run/netns/{self.host.network.namespace(self.host.number)}"
        result = subprocess.run(
            ["nsenter", netns_flag, "bash", "-ec", commands],
            cwd=self.directory,
            env={**os.environ, **settings},
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
        )  # fmt: skip
        return result.returncode, result.stdout

    @property
    def pid(self) -> int:
        return int((self.host.root / "skep.pid").read_text())


@pytest.fixture
def clone(tmp_path: Path) -> Iterator[Clone]:
    directory = tmp_path / "clone"
    (directory / ".venv/bin").mkdir(parents=True)
    launcher = directory / ".venv/bin/skep"
    launcher.write_text(f'#!/bin/sh\nexec {sys.executable} -m agent "$@"\n')
    launcher.chmod(0o755)
    unpack_release(FIRST_RELEASE, "0.1.0", directory)
    for name in ("tests", "docs", "bench"):
        shutil.rmtree(directory / name)
    with hosts_on_a_lan(1, UpgradableHost) as (host,):
        host.program = directory
        clone = Clone(directory, host)
        clone.git("init", "-qb", "main")
        clone.git("add", "--force", "skep-0.1.0.dist-info")
        clone.commit("old")
        clone.git("rm", "-rq", "--ignore-unmatch", "skep-0.1.0.dist-info", *SOURCE)
        subprocess.run(["cp", "-r", *SOURCE, str(directory)], cwd=REPOSITORY, check=True)
        without_web = shutil.ignore_patterns("web")
        shutil.copytree(REPOSITORY / "dashboard", directory / "dashboard", ignore=without_web)
        clone.commit("new")
        try:
            yield clone
        finally:
            with suppress(FileNotFoundError, ProcessLookupError):
                os.kill(clone.pid, signal.SIGKILL)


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
    clone.git("checkout", "-q", "old")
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

    code, output = clone.run(example("swarm.md", "upgrade"))
    assert (code, clone.git("describe", "--tags")) == (0, "new"), output
    assert host.get("/version")["Version"] != "0.1.0"
