"""`make bench-durability`: the cost of fsync, compared with a release that syncs nothing.

Both daemons run concurrently, and their rounds alternate. The result depends on the disk: set
TMPDIR to a directory on the disk of your data root.
"""

from __future__ import annotations

import os
import secrets
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.releases import UpgradableHost, unpack_release
from tests.integration.cluster.services import load_busybox
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer

_UNSYNCED = "8131e9b", "0.2.0"
_ROUNDS = 9
_STEPS = b"FROM busybox\n" + b"".join(b"RUN echo %d >/%d\n" % (n, n) for n in range(12))


def _time_docker(host: Host, *args: str, stdin: bytes | None = None) -> float:
    os.sync()  # neither daemon pays for the writes of the other
    start_s = time.perf_counter()
    host.docker(*args, stdin=stdin, environment={"DOCKER_BUILDKIT": "0"})
    return time.perf_counter() - start_s


def _load(host: Host) -> float:
    files = [ImageFile(f"small/{number}", os.urandom(4096)) for number in range(3000)]
    layer = make_layer([*files, ImageFile("large", os.urandom(108 << 20))])
    archive = host.root / "image.tar"
    archive.write_bytes(docker_archive([ImageSpec(["large:1"], [layer])]))
    elapsed_s = _time_docker(host, "load", "-i", str(archive))
    host.docker("rmi", "large:1")
    return elapsed_s


_CASES: dict[str, Callable[[Host], float]] = {
    "volume create": lambda host: _time_docker(host, "volume", "create", secrets.token_hex(4)),
    "create": lambda host: _time_docker(host, "create", "busybox"),
    "run --rm": lambda host: _time_docker(host, "run", "--rm", "busybox", "true"),
    "build of 12 steps": lambda host: _time_docker(host, "build", "--no-cache", "-", stdin=_STEPS),
    "load of 120 MB": _load,
}


def main() -> None:
    """Print the median times of both daemons, and their ratio."""
    with tempfile.TemporaryDirectory() as directory, hosts_on_a_lan(2, UpgradableHost) as hosts:
        assert isinstance(hosts[1], UpgradableHost)
        hosts[1].program = unpack_release(*_UNSYNCED, Path(directory))
        start_all(hosts)
        load_busybox(hosts)
        for name, case in _CASES.items():
            _warm_up, *rounds = ([case(host) for host in hosts] for _ in range(_ROUNDS + 1))
            synced_s, unsynced_s = map(statistics.median, zip(*rounds, strict=True))
            print(
                f"{name:20} {synced_s * 1000:6.0f} ms synced {unsynced_s * 1000:6.0f} ms unsynced"
                f"  ratio {synced_s / unsynced_s:.2f}"
            )


if __name__ == "__main__":
    main()
