"""`python -m bench.installation`: time the package, the daemon's start, a migration, the chart.

Needs root; the case `chart` runs only when named, after helm/kubernetes_tools.sh.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import tempfile
from pathlib import Path

from bench.cases import seconds
from bench.disk import copy_s
from tests.helm.kubernetes import kubernetes
from tests.integration.cluster.docker_host import REFERENCE_DIRECTORY, docker_beside_skep
from tests.integration.cluster.host import Host
from tests.integration.cluster.lan import run
from tests.integration.node.debian import RELEASES, boot_debian
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)

_LIBRARIES = "import gc; gc.disable(); import fastapi, sqlalchemy, structlog, uvicorn"


def main() -> None:
    """Measure and print."""
    cases = {"package": _package, "start": _start, "migration": _migration, "chart": _chart}
    parser = argparse.ArgumentParser(prog="bench.installation", description=__doc__)
    parser.add_argument("--only", choices=cases, help="one case")
    only = parser.parse_args().only
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    for name in [only] if only else ["package", "start", "migration"]:
        cases[name]()


def _show(name: str, took_s: float, beside: str = "", beside_s: float = 0) -> None:
    ratio = f"  {took_s / beside_s:.2f} of {beside} ({beside_s:.2f} s)" if beside else ""
    print(f"{name:45}{took_s:7.2f} s{ratio}", flush=True)


def _package() -> None:
    for system in RELEASES:
        with (
            tempfile.TemporaryDirectory() as root,
            boot_debian(system, Path(root, "root")) as machine,
        ):
            took_s = seconds(lambda: machine.run("dpkg", "-i", "/root/skep.deb"))
            machine.run("systemctl", "is-active", "skep")
            _show(f"package on {system}, until the daemon is ready", took_s)


def _start() -> None:
    with docker_beside_skep(packages=REFERENCE_DIRECTORY) as daemons:
        rounds = [[_restart_s(each) for each in daemons] for _ in range(7)]
    dockers_s, ours_s = map(statistics.median, zip(*rounds, strict=True))
    _show("start to the first ping", ours_s, "dockerd", dockers_s)
    imports = [seconds(lambda: run(sys.executable, "-c", _LIBRARIES)) for _ in range(7)]
    _show("  Python with the libraries alone", statistics.median(imports))


def _restart_s(daemon: Host) -> float:
    daemon.stop()
    return seconds(daemon.start)


def _migration() -> None:
    with docker_beside_skep(packages=REFERENCE_DIRECTORY) as (docker, skep):
        _fill(docker)
        migrate = ("migrate", "--yes", "--from", docker.url)
        for what, kinds, folder in (
            ("10 images, 0.5 GB", "images", "overlay2"),
            ("3 containers with volumes, 3 GB", "networks,volumes,containers", "volumes"),
        ):
            disk_s = copy_s(docker.root / "data" / folder)
            os.sync()
            took_s = seconds(lambda kinds=kinds: skep.skep(*migrate, "--only", kinds))
            _show(f"migration of {what}", took_s, "cp -a and sync", disk_s)


def _fill(docker: Host) -> None:
    for number in range(10):
        layers = [busybox_layer(), make_layer([ImageFile("app", os.urandom(50_000_000))])]
        docker.docker("load", stdin=docker_archive([ImageSpec([f"app:{number}"], layers)]))
    docker.docker("network", "create", "project")
    for name in ("one", "two", "three"):
        flags = (f"--name={name}", f"-v={name}:/data", "--network=project", "--stop-signal=KILL")
        docker.docker("run", "-d", *flags, "app:0", "sleep", "999")
        folder = Path(docker.get(f"/volumes/{name}")["Mountpoint"])
        for number in range(1000):
            (folder / str(number)).write_bytes(os.urandom(1_000_000))


def _chart() -> None:
    with kubernetes() as cluster:
        cluster.install()
        for _ in range(5):
            seen = cluster.roll_managers()
            _show("longest gap of writes in an upgrade", seen["gap_s"])
            print(f"  {len(seen['written'])} written, {len(seen['errors'])} failed")


if __name__ == "__main__":
    main()
