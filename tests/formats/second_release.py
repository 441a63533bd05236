"""Data roots of three hosts, written by release 0.2.0 and packed as after a power cut.

They hold the objects of `first_release`, and everything that 0.2.0 added: rollouts, revisions,
rotated secrets, schedules, the build cache and history, and a migration's journal.
`python -m tests.formats.second_release`, as root, makes the archive once; it never changes.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path
from typing import Any

from tests.formats.first_release import ON_FIRST_HOST, SLEEP, archive_hosts, populate, write_archive
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.releases import SECOND_RELEASE, UpgradableHost, unpack_release
from tests.integration.cluster.services import wait_for_tasks
from tests.support.docker_plugins import CONFIGS
from tests.support.waiting import wait_until

ARCHIVE = Path(__file__).parents[1] / "data" / "formats" / "0.2.0.tar.xz"
NAME = "f020"
# A step that runs again writes another number.
DOCKERFILE = b"""FROM busybox
RUN --mount=type=cache,target=/cache echo cached >/cache/file
RUN cat /proc/sys/kernel/random/uuid >/stamp
"""
ROLLOUTS = {"completed": "50:1s,100", "aborted": "10:pause,100", "paused": "10:pause,100"}
"""The steps of each service with a rollout; its name is the rollout's state."""


def buildx(host: Host, *args: str, stdin: bytes | None = None) -> str:
    """Run a command of buildx, and return its output."""
    config = host.root / "cli"
    config.mkdir(exist_ok=True)
    if not (config / "cli-plugins").exists():
        (config / "cli-plugins").symlink_to(CONFIGS[0] / "cli-plugins")
    return host.docker("buildx", *args, stdin=stdin, timeout_s=120).stdout


def migrate(program: Path, old: Host, new: Host) -> str:
    """Copy the volumes of one host to another by `skep migrate`; return its output."""
    command = ["migrate", "-y", "--only=volumes", "--from", old.url, "-H", new.url]
    return subprocess.run(
        [sys.executable, "-m", "agent", *command],
        cwd=program, capture_output=True, text=True, check=True,
    ).stdout  # fmt: skip


def histories(host: Host) -> dict[str, Any]:
    """Return the revisions and rollouts of services, by their route."""
    routes = [f"/services/{name}/{part}" for name in ROLLOUTS for part in ("revisions", "rollout")]
    return {route: host.get(route) for route in (*routes, "/services/rotated/revisions")}


def _populate_rollouts(host: Host) -> None:
    for name, steps in ROLLOUTS.items():
        labels = ("strategy=canary", f"steps={steps}", "bake=1s")
        flags = [f"--label=skep.rollout.{label}" for label in labels]
        host.docker(
            "service",
            "create",
            *ON_FIRST_HOST,
            "--name",
            name,
            "--stop-grace-period=0s",
            *flags,
            *SLEEP,
        )
        wait_for_tasks(host, name, 1)
        host.docker("service", "update", "-d", "--env-add", "ROUND=2", name)
    _wait_for_rollout(host, "aborted", "paused")
    host.skep("rollout", "abort", "aborted")
    for name in ROLLOUTS:
        _wait_for_rollout(host, name, name)


def _wait_for_rollout(host: Host, name: str, state: str) -> None:
    wait_until(lambda: host.get(f"/services/{name}/rollout")["State"] == state, state, 90)


def _populate_labelled_services(host: Host) -> None:
    create = ("service", "create", *ON_FIRST_HOST, "--stop-grace-period=0s")
    host.docker("secret", "create", "--label", "skep.rotate=auto", "token", "-", stdin=b"first")
    host.docker(*create, "--name=rotated", "--secret=token", *SLEEP)
    wait_for_tasks(host, "rotated", 1)
    (host.root / "token").write_text("second")
    host.skep("secret", "rotate", "token", str(host.root / "token"))
    wait_until(lambda: _update_state(host, "rotated") == "completed", "the rotation", 90)
    host.docker(
        *create, "--name=yearly", "--mode=replicated-job", "--label=skep.schedule=0 3 1 1 *",
        "--label=skep.schedule.timezone=Europe/Berlin", "--label=skep.schedule.missed=skip",
        "busybox", "true",
    )  # fmt: skip
    host.docker(*create, "--name=dependent", "--label=skep.depends_on=job:complete", *SLEEP)
    wait_for_tasks(host, "dependent", 1)


def _update_state(host: Host, name: str) -> str:
    return str(host.get(f"/services/{name}").get("UpdateStatus", {}).get("State"))


def _populate_journal(hosts: Cluster, program: Path) -> None:
    hosts[1].docker("volume", "create", "migrated")
    Path(hosts[1].get("/volumes/migrated")["Mountpoint"], "file").write_text("rows")
    migrate(program, hosts[1], hosts[0])


def populate_with_histories(hosts: Cluster, program: Path) -> None:
    """Create a swarm with everything that 0.2.0 can store, and record the histories."""
    first = hosts[0]
    populate(hosts)
    buildx(first, "build", "--network=none", "-t", "built:1", "-", stdin=DOCKERFILE)
    _populate_journal(hosts, program)
    _populate_labelled_services(first)
    _populate_rollouts(first)
    (first.root / "histories.json").write_text(json.dumps(histories(first), indent=1))


def main() -> None:
    """Build the archive."""
    with tempfile.TemporaryDirectory(prefix="skep-release-") as directory:
        program = unpack_release(SECOND_RELEASE, "0.2.0", Path(directory))
        with archive_hosts(partial(UpgradableHost, program=program), NAME) as hosts:
            populate_with_histories(hosts, program)
            write_archive(hosts, ARCHIVE)


if __name__ == "__main__":
    main()
