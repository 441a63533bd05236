"""Record what a release does with the examples of its own manual.

`python -m tests.releases.record VERSION`, as root, writes tests/data/releases/VERSION.txt. Only the
release's own daemon and `skep` command take part. Run it again after a change to the steps.
"""

from __future__ import annotations

import shlex
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.releases import RELEASES, UpgradableHost, unpack_release
from tests.integration.cluster.swarm import create_swarm
from tests.integration.node.images import ImageSpec, busybox_layer, docker_archive
from tests.releases.examples import STEPS
from tests.releases.transcript import run_steps

TRANSCRIPTS = Path(__file__).parents[1] / "data" / "releases"
_SERVERS = ("web:1", "web:2", "web:3", "web:4", "blog:1", "blog:2", "db:1", "backup:1")
_SERVE = '[ "$1" = migrate ] || { echo hello > /index.html; exec httpd -f -h /; }'


@contextmanager
def start_cluster(release: Path) -> Iterator[Cluster]:
    """Yield a manager and a worker that run a release, and have the images of the examples."""
    layers = [busybox_layer()]
    config = {"Entrypoint": ["sh", "-c", _SERVE, "-"], "StopSignal": "SIGKILL"}
    servers = [
        ImageSpec([name], layers, {**config, "Env": ["PATH=/bin", f"IMAGE={name}"]})
        for name in _SERVERS
    ]
    archive = docker_archive([ImageSpec(["busybox:latest", "skep-demo:latest"], layers), *servers])
    with hosts_on_a_lan(2, partial(UpgradableHost, program=release)) as hosts:
        create_swarm(hosts, managers=1, heartbeat="1m")
        for host in hosts:
            host.docker("load", stdin=archive)
        yield hosts


def write_command(source: Path, bin_dir: Path) -> Path:
    """Write a `skep` command that runs this source; return its directory."""
    bin_dir.mkdir()
    python, path = shlex.quote(sys.executable), shlex.quote(str(source))
    (bin_dir / "skep").write_text(f'#!/bin/sh\nPYTHONPATH={path} exec {python} -m agent "$@"\n')
    (bin_dir / "skep").chmod(0o755)
    return bin_dir


def main() -> None:
    """Write the transcript of the release that the command line names."""
    [version] = sys.argv[1:]
    with tempfile.TemporaryDirectory(prefix="skep-release-") as directory:
        release = unpack_release(RELEASES[version], version, Path(directory))
        with start_cluster(release) as hosts:
            bin_dir = write_command(release, release / "test-bin")
            transcript = run_steps(hosts, release, STEPS[version], bin_dir)
    (TRANSCRIPTS / f"{version}.txt").write_text(transcript)


if __name__ == "__main__":
    main()
