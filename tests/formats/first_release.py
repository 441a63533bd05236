"""Data roots of three hosts, written by release 0.1.0 and packed as after a power cut.

`python -m tests.formats.first_release`, as root, builds tests/data/formats/0.1.0.tar.xz with the
release from the Git history. The archive is built once, and never changes afterwards.
"""

from __future__ import annotations

import json
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.releases import FIRST_RELEASE, UpgradableHost, unpack_release
from tests.integration.cluster.services import load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm
from tests.support.waiting import wait_until

ARCHIVE = Path(__file__).parents[1] / "data" / "formats" / "0.1.0.tar.xz"
HOSTS = 3
# The archived certificates must stay valid for as long as the archive is used.
TEN_YEARS = "87600h"
SLEEP = ("busybox", "sleep", "1000000")
ON_FIRST_HOST = ("--constraint", "node.hostname==host0", "--detach")

STABLE_FIELDS = {
    "container": ("Id", "Name", "Created", "Config", "Image", "Mounts"),
    "image": ("Id", "RepoTags", "Config", "RootFS", "Created"),
    "volume": ("Name", "Labels", "CreatedAt", "Mountpoint", "Options"),
    "network": ("Id", "Name", "Driver", "Labels", "IPAM", "Internal", "Attachable"),
    "service": ("ID", "CreatedAt", "Spec"),
    "secret": ("ID", "CreatedAt", "Spec"),
    "config": ("ID", "CreatedAt", "Spec"),
}
"""The `inspect` fields that later releases must report unchanged, by object kind."""


@contextmanager
def archive_hosts(
    host_class: partial[UpgradableHost] | type[UpgradableHost], name: str = "f010"
) -> Iterator[Cluster]:
    """Yield three hosts with the names, addresses and directories that the archive expects."""
    with hosts_on_a_lan(HOSTS, host_class, name=name) as hosts:
        yield hosts


def inspect_all(host: UpgradableHost) -> dict[str, dict[str, dict[str, Any]]]:
    """Return the stable fields of all objects on a host, by kind and ID."""
    return {kind: _inspect_kind(host, kind, fields) for kind, fields in STABLE_FIELDS.items()}


def _inspect_kind(
    host: UpgradableHost, kind: str, fields: tuple[str, ...]
) -> dict[str, dict[str, Any]]:
    list_commands = {"container": ("ps", "-aq", "--no-trunc"), "image": ("image", "ls", "-q")}
    refs = host.docker(*list_commands.get(kind, (kind, "ls", "-q"))).stdout.split()
    if kind == "image":  # older docker commands ask for a version that has more fields
        objects = [host.get(f"/v1.50/images/{ref}/json") for ref in refs]
    else:
        objects = json.loads(host.docker(kind, "inspect", *refs).stdout) if refs else []
    return {
        str(item.get("Id") or item.get("ID") or item["Name"]): {key: item[key] for key in fields}
        for item in objects
    }


def populate(hosts: Cluster) -> None:
    """Create a swarm of all hosts, and objects of every kind on the first host."""
    first = hosts[0]
    docker = first.docker
    create_swarm(hosts, managers=3, heartbeat="5s")
    docker("swarm", "update", "--cert-expiry", TEN_YEARS, "--snapshot-interval", "30")
    load_busybox([first])
    _populate_engine(first)
    docker("secret", "create", "--label", "a=b", "password", "-", stdin=b"hush\n")
    docker("config", "create", "settings", "-", stdin=b"colour = blue\n")
    docker(
        "network", "create", "-d", "overlay", "--attachable", "--subnet", "10.77.0.0/24", "inner"
    )
    docker(
        "service", "create", *ON_FIRST_HOST, "--name", "web", "--replicas", "2",
        "--network", "inner",
        "--secret", "password", "--config", "settings", "-p", "8080:80", "--label", "tier=front",
        "--update-order", "start-first", "--rollback-parallelism", "2", *SLEEP,
    )  # fmt: skip
    docker("service", "create", *ON_FIRST_HOST, "--name", "everywhere", "--mode", "global", *SLEEP)
    docker(
        "service",
        "create",
        *ON_FIRST_HOST,
        "--name",
        "job",
        "--mode",
        "replicated-job",
        "busybox",
        "true",
    )
    for number in range(60):  # enough entries for a Raft snapshot and a log after it
        docker("config", "create", f"filler{number}", "-", stdin=b"x")
    wait_for_tasks(first, "web", 2)
    wait_for_tasks(first, "everywhere", 1)


def _populate_engine(host: UpgradableHost) -> None:
    docker = host.docker
    docker("volume", "create", "--label", "kind=rows", "rows")
    docker("network", "create", "--subnet", "10.88.0.0/24", "--label", "a=b", "back")
    docker(
        "run", "-d", "--name", "running", "--restart", "always", "--network", "back",
        "--ip", "10.88.0.9", "-v", "rows:/rows", "-e", "COLOUR=red", "--label", "a=b",
        "-p", "127.0.0.1:8088:80", "--memory", "64m", "busybox",
        "sh", "-c", "echo begun; echo kept > /rows/file; exec sleep 1000000",
    )  # fmt: skip
    docker(
        "run", "--name", "ended", "busybox", "sh", "-c", "echo out; touch /own; exit 3", check=False
    )
    docker("create", "--name", "created", "--read-only", "--tmpfs", "/tmp", "-v", "/anon", *SLEEP)
    docker("run", "-d", "--name", "once", *SLEEP)
    docker("commit", "-m", "a file", "ended", "committed:1")
    docker("tag", "busybox", "again:latest")
    wait_until(lambda: "begun" in docker("logs", "running").stdout, "the first line")


def write_archive(hosts: Cluster, archive: Path) -> None:
    """Record the first host's objects, kill all processes, and pack the hosts' directories."""
    (hosts[0].root / "seen.json").write_text(json.dumps(inspect_all(hosts[0]), indent=1))
    for host in hosts:
        host.kill_processes()
    roots = [host.root.name for host in hosts]
    subprocess.run(
        ["tar", "-C", str(hosts[0].root.parent), "--one-file-system", "--xattrs",
         "--exclude=*/exec", "--exclude=*/cli", "--exclude=daemon.log",
         "-cJf", str(archive), *roots],
        check=True,
    )  # fmt: skip


def main() -> None:
    """Build the archive."""
    with tempfile.TemporaryDirectory(prefix="skep-release-") as directory:
        program = unpack_release(FIRST_RELEASE, "0.1.0", Path(directory))
        with archive_hosts(partial(UpgradableHost, program=program)) as hosts:
            populate(hosts)
            write_archive(hosts, ARCHIVE)


if __name__ == "__main__":
    main()
