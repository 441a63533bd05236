"""Record what a release does with the examples of its own manual.

`python -m tests.releases.record CHAPTER`, as root, writes tests/data/releases/CHAPTER.txt. Only the
release's own daemon and `skep` command take part. Run it again after a change to the steps.
"""

from __future__ import annotations

import shlex
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from tests.integration.cluster.access import add_tls_ports
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.lan_registry import LanRegistry, run_lan_registry
from tests.integration.cluster.releases import UpgradableHost, cache_release, find_python
from tests.integration.cluster.swarm import create_swarm
from tests.integration.node.images import ImageSpec, busybox_layer, docker_archive
from tests.manual import shell
from tests.releases.examples import CHAPTERS, Chapter
from tests.releases.transcript import SERVERS_FILE, run_steps

TRANSCRIPTS = Path(__file__).parents[1] / "data" / "releases"
_SERVERS = ("web:1", "web:2", "web:3", "web:4", "blog:1", "blog:2", "blog:3", "db:1", "backup:1")
_SERVE = """
[ "$1" = migrate ] && exit
mkdir /orders; echo hello > /index.html; echo $IMAGE > /image; echo $IMAGE > /orders/7
exec httpd -f -h /
"""


@contextmanager
def start_cluster(release: Path, chapter: Chapter) -> Iterator[Cluster]:
    """Yield a manager and a worker that run a release, and have the images of the examples."""
    layers = [busybox_layer()]
    config = {"Entrypoint": ["sh", "-c", _SERVE, "-"], "StopSignal": "SIGKILL"}
    servers = [
        ImageSpec([name], layers, {**config, "Env": ["PATH=/bin", f"IMAGE={name}"]})
        for name in _SERVERS
    ]
    servers.append(ImageSpec(["web:bad"], layers, {"Entrypoint": ["/bin/sh", "-c", "exit 1"]}))
    archive = docker_archive([ImageSpec(["busybox:latest", "skep-demo:latest"], layers), *servers])
    with hosts_on_a_lan(2, partial(UpgradableHost, program=release)) as hosts, ExitStack() as stack:
        if chapter.has_tls:
            add_tls_ports(hosts)
        create_swarm(hosts, managers=1, heartbeat=chapter.heartbeat)
        for host in hosts:
            host.docker("load", stdin=archive)
        if chapter.has_registry:
            variables = _fill_registry(stack.enter_context(run_lan_registry(hosts)))
            (shell.home(hosts[0]) / SERVERS_FILE).write_text(variables)
        yield hosts


def _fill_registry(registry: LanRegistry) -> str:
    """Push the images of the examples; return the shell variables that name them."""
    images = {
        architecture: registry.local.push(
            "base", architecture, [busybox_layer()], architecture=architecture
        )
        for architecture in ("amd64", "arm64", "s390x")
    }
    registry.local.push_index("base", "1", images)
    digest = registry.local.push_blob("rootfs", busybox_layer())
    return f"REGISTRY={registry.host} ROOTFS_URL=http://{registry.host}/v2/rootfs/blobs/{digest}\n"


def write_command(source: Path, bin_dir: Path) -> Path:
    """Write a `skep` command that runs this source; return its directory."""
    bin_dir.mkdir()
    python, path = shlex.quote(find_python(source)), shlex.quote(str(source))
    (bin_dir / "skep").write_text(f'#!/bin/sh\nPYTHONPATH={path} exec {python} -m agent "$@"\n')
    (bin_dir / "skep").chmod(0o755)
    return bin_dir


def main() -> None:
    """Write the transcript of the chapter that the command line names."""
    [name] = sys.argv[1:]
    chapter = CHAPTERS[name]
    release = cache_release(chapter.version)
    with tempfile.TemporaryDirectory() as directory, start_cluster(release, chapter) as hosts:
        bin_dir = write_command(release, Path(directory, "bin"))
        transcript = run_steps(hosts, release, chapter.steps, bin_dir)
    (TRANSCRIPTS / f"{name}.txt").write_text(transcript)


if __name__ == "__main__":
    main()
