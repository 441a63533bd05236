"""Time the package, the daemon's start, a migration, the chart.

Run it with `python -m bench.node.installation`.

Needs root; the case `chart` runs only when named, after helm/kubernetes_tools.sh.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import tempfile
from pathlib import Path

from bench.containers.cases import seconds
from bench.harness.disk import copy_s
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

_LIBRARIES = "import gc; gc.disable(); import starlette.responses, structlog, uvicorn"


def main() -> None:
    """Measure and print."""
    cases = {
        "package": _measure_package,
        "start": _measure_start,
        "migration": _measure_migration,
        "chart": _measure_chart,
    }
    parser = argparse.ArgumentParser(prog="bench.node.installation", description=__doc__)
    parser.add_argument("--only", choices=cases, help="one case")
    only = parser.parse_args().only
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    for name in [only] if only else ["package", "start", "migration"]:
        cases[name]()


def _print_result(name: str, elapsed_s: float, baseline: str = "", baseline_s: float = 0) -> None:
    ratio = f"  {elapsed_s / baseline_s:.2f} of {baseline} ({baseline_s:.2f} s)" if baseline else ""
    print(f"{name:45}{elapsed_s:7.2f} s{ratio}", flush=True)


def _measure_package() -> None:
    for system in RELEASES:
        with (
            tempfile.TemporaryDirectory() as root,
            boot_debian(system, Path(root, "root")) as machine,
        ):
            elapsed_s = seconds(lambda: machine.run("dpkg", "-i", "/root/skep.deb"))
            machine.run("systemctl", "is-active", "skep")
            _print_result(f"package on {system}, until the daemon is ready", elapsed_s)


def _measure_start() -> None:
    with docker_beside_skep(packages=REFERENCE_DIRECTORY) as daemons:
        rounds = [[_restart_s(daemon) for daemon in daemons] for _ in range(7)]
    dockerd_s, skep_s = map(statistics.median, zip(*rounds, strict=True))
    _print_result("start to the first ping", skep_s, "dockerd", dockerd_s)
    imports = [seconds(lambda: run(sys.executable, "-c", _LIBRARIES)) for _ in range(7)]
    _print_result("  Python with the libraries alone", statistics.median(imports))


def _restart_s(daemon: Host) -> float:
    daemon.stop()
    return seconds(daemon.start)


def _measure_migration() -> None:
    with docker_beside_skep(packages=REFERENCE_DIRECTORY) as (docker, skep):
        _populate(docker)
        migrate = ("migrate", "--yes", "--from", docker.url)
        for label, kinds, directory in (
            ("10 images, 0.5 GB", "images", "overlay2"),
            ("3 containers with volumes, 3 GB", "networks,volumes,containers", "volumes"),
        ):
            disk_s = copy_s(docker.root / "data" / directory)
            os.sync()
            elapsed_s = seconds(lambda kinds=kinds: skep.skep(*migrate, "--only", kinds))
            _print_result(f"migration of {label}", elapsed_s, "cp -a and sync", disk_s)


def _populate(docker: Host) -> None:
    for number in range(10):
        layers = [busybox_layer(), make_layer([ImageFile("app", os.urandom(50_000_000))])]
        docker.docker("load", stdin=docker_archive([ImageSpec([f"app:{number}"], layers)]))
    docker.docker("network", "create", "project")
    for name in ("one", "two", "three"):
        flags = (f"--name={name}", f"-v={name}:/data", "--network=project", "--stop-signal=KILL")
        docker.docker("run", "-d", *flags, "app:0", "sleep", "999")
        directory = Path(docker.get(f"/volumes/{name}")["Mountpoint"])
        for number in range(1000):
            (directory / str(number)).write_bytes(os.urandom(1_000_000))


def _measure_chart() -> None:
    with kubernetes() as cluster:
        cluster.install()
        for _ in range(5):
            result = cluster.roll_managers()
            _print_result("longest gap of writes in an upgrade", result["gap_s"])
            print(f"  {len(result['written'])} written, {len(result['errors'])} failed")


if __name__ == "__main__":
    main()
