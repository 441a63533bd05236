"""`python -m bench.volumes.backup`: time `skep volume backup` beside plain restic.

Both read the same volume on the same node, and write to a new bucket of the same S3 server. They
take turns, and each keeps its best round. Needs root, and a free disk of twice the volume's size.
`--size 20` has the target for small volumes. "restic, three runs" is the least that Skep must do.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bench.managers.store import Report
from tests.integration.cluster.host import Host
from tests.integration.cluster.shared_swarm import new_swarm
from tests.manual import shell
from tests.support.s3_server import S3Server, run_s3

_FILE_BYTES = 16 << 20
_SMALL_FILES = 2000
_TARGET_PERCENT = 110
_SMALL_MB = 20
_SMALL_TARGET_PERCENT = 150
_LIMIT_S = 900


def fill(volume: Path, size_mb: int) -> None:
    """Write large files with half-empty pages, as a database has, and small ones."""
    for number in range(size_mb * 10**6 // _FILE_BYTES):
        pages = (os.urandom(4096) + bytes(4096) for _ in range(_FILE_BYTES // 8192))
        (volume / f"table-{number}").write_bytes(b"".join(pages))
    for number in range(_SMALL_FILES):
        (volume / f"upload-{number}").write_bytes(os.urandom(4096))


def _time(host: Host, commands: str) -> float:
    os.sync()
    start_s = time.perf_counter()
    shell.run(host, commands, timeout_s=_LIMIT_S)
    return time.perf_counter() - start_s


def prepare_restic(
    host: Host, s3: S3Server, volume: Path, bucket: str, *, has_receipt: bool = False
) -> Callable[[], float]:
    """Create a repository, and return the function that times a backup by plain restic.

    has_receipt:  also read the repository's id first, and write a second snapshot afterwards.
    """
    variables = " ".join(f"{name}={value}" for name, value in s3.get_variables(bucket).items())
    restic = f"{variables} restic --quiet --cache-dir=cache"
    shell.run(host, f"{restic} init")
    commands = f"{restic} backup {volume}"
    if has_receipt:
        commands = f"{restic} cat config --no-lock; {commands}; echo id | {restic} backup --stdin"
    return partial(_time, host, commands)


def prepare_skep(host: Host, s3: S3Server, volume: Path, bucket: str) -> Callable[[], float]:
    """Create a repository, and return the function that times a backup by Skep."""
    earlier = host.docker("secret", "ls", "-q").stdout.split()
    host.docker("secret", "create", bucket, "-", stdin=s3.build_secret(bucket).encode())
    host.skep("cluster", "label", f"skep.backup.repository={bucket}")
    for secret in earlier:  # a volume without labels would keep the repository of its last backup
        host.docker("secret", "rm", secret)
    host.skep("volume", "backup", "empty")
    return partial(_time, host, f"skep volume backup {volume.parent.name}")


def main() -> int:
    """Print the results; return 1 if the target is missed."""
    parser = argparse.ArgumentParser(prog="bench.volumes.backup", description=__doc__)
    parser.add_argument("--size", type=int, default=3000, metavar="MB")
    parser.add_argument("--rounds", type=int, default=2)
    options = parser.parse_args()
    sides = {
        "restic": prepare_restic,
        "restic, three runs": partial(prepare_restic, has_receipt=True),
        "skep": prepare_skep,
    }
    times: dict[str, list[tuple[float, float]]] = {name: [] for name in sides}
    with new_swarm(1) as (host,), run_s3(host.network) as s3:
        host.skep("cluster", "label", "skep.backup.trial=off")  # it would run beside a later round
        for name in ("rows", "empty"):
            host.docker("volume", "create", name)
        volume = host.root / "data/volumes/rows/_data"
        fill(volume, options.size)
        for number in range(options.rounds):
            for side, (name, prepare) in enumerate(sides.items()):
                back_up = prepare(host, s3, volume, bucket := f"backups-{number}-{side}")
                times[name].append((back_up(), back_up()))
                s3.delete_bucket(bucket)
    report, first_s = Report(), {}
    for name, rounds in times.items():
        first_s[name], second_s = map(min, zip(*rounds, strict=True))
        report.add_info(f"{name}: {options.size} MB", first_s[name], "s")
        report.add_info(f"{name}: again, without a change", second_s, "s")
    percents = {name: 100 * time_s / first_s["restic"] for name, time_s in first_s.items()}
    target = _SMALL_TARGET_PERCENT if options.size <= _SMALL_MB else _TARGET_PERCENT
    report.add_info("three runs beside restic", percents["restic, three runs"], "%")
    report.add("skep beside restic", percents["skep"], "%", target, least=False)
    print(f"load average at the end: {os.getloadavg()[0]:.1f}")
    return int(bool(report.missed))


if __name__ == "__main__":
    sys.exit(main())
