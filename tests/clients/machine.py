"""A user's machine: a swarm node and a registry in a network namespace without internet access."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.integration.cluster.docker_host import DOCKER_26, DockerHost
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.node.images import busybox_archive
from tests.support.docker_plugins import CONFIGS
from tests.support.waiting import wait_until

PROGRAMS = Path(__file__).parents[2] / "build/clients"  # from packaging/client_programs.sh
JOBS = Path(__file__).parent / "jobs"
REGISTRY = "127.0.0.1:5000"
IMAGE = f"{REGISTRY}/busybox:1"
# A command for IMAGE that answers "hello" on port 80, and ends at SIGTERM.
WEB_SERVER = "trap exit TERM; echo hello >/tmp/index.html; httpd -h /tmp; echo up; sleep 999 & wait"
TIMEOUT_S = 300

_BINARIES = ("conda/env/bin", "python/env/bin", "tools/bin")
_NO_UPDATE_CHECKS = {
    "ACT_DISABLE_VERSION_CHECK": "1",
    "CHECKPOINT_DISABLE": "1",
    "DO_NOT_TRACK": "1",
    "MINIKUBE_WANTUPDATENOTIFICATION": "false",
    "SYFT_CHECK_FOR_APP_UPDATE": "false",
}


@dataclass
class Machine:
    """The node, and the home and working directory of a test's programs."""

    host: Host
    home: Path

    def docker(self, *arguments: str, stdin: bytes | None = None) -> str:
        """Run the docker command; return its output."""
        result = self.host.docker(*arguments, stdin=stdin, environment=self._environment({}))
        return result.stdout.strip()

    def inspect(self, *arguments: str) -> Any:
        """Return `docker inspect` of one object."""
        return json.loads(self.docker("inspect", *arguments))[0]

    def write(self, name: str, text: str) -> Path:
        """Write a file below the home."""
        path = self.home / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def run(self, *command: str | Path, check: bool = True, **variables: str) -> str:
        """Run a program to completion in the machine's network namespace; return its stdout."""
        result = subprocess.run(
            self._in_network(command),
            env=self._environment(variables), cwd=self.home, stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=TIMEOUT_S, check=False,
        )  # fmt: skip
        assert result.returncode == 0 or not check, f"{command}:\n{result.stdout}\n{result.stderr}"
        return result.stdout

    @contextmanager
    def serve(self, *command: str | Path) -> Iterator[Path]:
        """Run a program while the block runs; yield the file that has its standard output."""
        output = self.home / f"{Path(command[0]).name}.out"
        with output.open("wb") as file:
            process = subprocess.Popen(
                self._in_network(command),
                env=self._environment({}), cwd=self.home, stdin=subprocess.DEVNULL, stdout=file,
                start_new_session=True,
            )  # fmt: skip
        try:
            yield output
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def fetch(self, url: str, *flags: str) -> str:
        """Return the body of a successful GET; "" for any failure."""
        return self.run("curl", "-sf", "-m5", *flags, url, check=False)

    def _in_network(self, command: tuple[str | Path, ...]) -> list[str | Path]:
        namespace = self.host.network.namespace(self.host.number)
        # An empty /run hides the sockets of a real Docker, to which programs would fall back.
        hide_sockets = ("sh", "-c", 'mount -t tmpfs run /run && exec "$@"', "-")
        return [
            "nsenter", f"--net=/run/netns/{namespace}",
            "unshare", "--mount", "--propagation=slave", *hide_sockets, *command,
        ]  # fmt: skip

    def _environment(self, variables: Mapping[str, str]) -> dict[str, str]:
        directories = [str(PROGRAMS / directory) for directory in _BINARIES]
        return {
            "PATH": os.pathsep.join([*directories, os.environ["PATH"]]),
            "HOME": str(self.home),
            "ANSIBLE_REMOTE_TEMP": str(self.home),
            "LANG": "C.UTF-8",
            "DOCKER_HOST": self.host.url,
            "DOCKER_CONFIG": str(self.host.root / "cli"),
            "IMAGE": IMAGE,
            "WEB_SERVER": WEB_SERVER,
            **_NO_UPDATE_CHECKS,
            **variables,
        }


@contextmanager
def start_machine(*, is_dockerd: bool) -> Iterator[Machine]:
    """Start a swarm of one node, and a registry that has IMAGE."""
    with hosts_on_a_lan(1, DockerHost if is_dockerd else Host) as (host,):
        if isinstance(host, DockerHost):
            host.packages = DOCKER_26
            host.flags = (*host.flags, "--exec-opt=native.cgroupdriver=cgroupfs")
        else:  # with JSON logs, the daemon would mount them in this machine's /var/lib/docker
            host.flags = (*host.flags, "--docker-paths", "--json-log-files=false")
        machine = Machine(host, host.root / "registry")
        config = {
            "version": "0.1",
            "log": {"level": "error", "accesslog": {"disabled": True}},
            "storage": {"filesystem": {"rootdirectory": str(machine.home)}},
            "http": {"addr": REGISTRY, "secret": "test"},
        }
        plugins = {"cliPluginsExtraDirs": [str(directory / "cli-plugins") for directory in CONFIGS]}
        machine.write("../cli/config.json", json.dumps(plugins))
        host.start()
        with machine.serve("docker-registry", "serve", machine.write("c.yml", json.dumps(config))):
            machine.docker("swarm", "init", "--advertise-addr", host.address)
            wait_until(lambda: bool(machine.fetch(f"http://{REGISTRY}/v2/")), "the registry")
            machine.docker("load", stdin=busybox_archive(IMAGE))
            machine.docker("push", IMAGE)
            machine.docker("rmi", IMAGE)
            yield machine


def reset(machine: Machine) -> None:
    """Remove everything that a test created on the node."""
    for kind in ("service", "secret", "config"):
        if ids := machine.docker(kind, "ls", "-q").split():
            machine.docker(kind, "rm", *ids)

    def remove_containers() -> bool:
        ids = machine.docker("ps", "-aq").split()
        if ids:  # the agent may remove a task's container at the same time
            machine.host.docker("rm", "-fv", *ids, check=False)
        return not ids

    wait_until(remove_containers, "the removal of all containers", 60)
    machine.docker("system", "prune", "-af")
    machine.docker("volume", "prune", "-af")
