"""A host that runs Debian's dockerd instead of Skep, in the same kind of network namespace."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan, start_all

_BUILDERS = Path(__file__).parents[3] / "build/builders"  # from packaging/other_builders.sh
REFERENCE_DIRECTORY = _BUILDERS / "docker-newest"
DOCKER_26 = _BUILDERS / "docker-26.1"


def find_dockerd(directory: Path) -> str | None:
    """Return the dockerd of unpacked packages, if they are there; never the host's own."""
    return shutil.which("dockerd", path=f"{directory}/usr/bin:{directory}/usr/sbin")


def path_with(directory: Path) -> str:
    """Return PATH with unpacked packages in front."""
    return f"{directory}/usr/bin:{directory}/usr/sbin:{os.environ['PATH']}"


@dataclass
class DockerHost(Host):
    """A dockerd with its own containerd, bridge and firewall rules."""

    packages: Path = REFERENCE_DIRECTORY
    configuration: str = "{}"

    @property
    def daemon(self) -> list[str]:
        """The daemon's command line inside the host."""
        path = path_with(self.packages)
        dockerd = find_dockerd(self.packages)
        assert dockerd is not None, f"packaging/other_builders.sh unpacks {self.packages}"
        return [
            # containerd leaves its stacks in TMPDIR when it is slow to start.
            "env", f"PATH={path}", f"TMPDIR={self.root}", dockerd,
            "--config-file", str(self.root / "daemon.json"),
            "-H", self.url,
            "--data-root", str(self.root / "data"),
            "--exec-root", str(self.root / "exec"),
            "--pidfile", str(self.root / "docker.pid"),
            "--init-path", "/usr/bin/tini-static",
            *self.flags,
        ]  # fmt: skip

    def start(self) -> None:
        """Start the daemon and return when it answers a ping."""
        self.root.mkdir(parents=True, exist_ok=True)
        (self.root / "daemon.json").write_text(self.configuration)
        super().start()

    def destroy(self) -> None:
        """Destroy the host, and its shims' sockets, which are outside of its directories."""
        sockets = self.run("cat", "/proc/net/unix", check=False)
        super().destroy()
        for path in re.findall(r"/run/containerd/s/\w+", sockets):
            Path(path).unlink(missing_ok=True)


@contextmanager
def docker_beside_skep(
    configuration: str = "{}", packages: Path = DOCKER_26
) -> Iterator[tuple[DockerHost, Host]]:
    """Run dockerd and Skep on one host, as before a migration."""
    with hosts_on_a_lan(1) as (skep,):
        docker = DockerHost(
            skep.root / "d", skep.name, (*skep.flags, "--exec-opt=native.cgroupdriver=cgroupfs"),
            lan=skep.lan, packages=packages, configuration=configuration,
        )  # fmt: skip
        try:
            start_all([docker, skep])
            yield docker, skep
            # Its shims have sockets outside of its directories.
            docker.remove_containers()
        finally:
            docker.destroy()
