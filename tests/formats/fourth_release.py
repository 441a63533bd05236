"""Data roots of three hosts, written by release 0.4.0 and packed as after a power cut.

They hold the objects of `third_release`, and a sample of what 0.4.0 added: the compatibility level,
and a stack with its defaults, a message, a volume's home and a file that travels.
`python -m tests.formats.fourth_release`, as root, makes the archive once; it never changes.
"""

from __future__ import annotations

import json
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import Any

from tests.formats import second_release, third_release
from tests.formats.first_release import archive_hosts, write_archive
from tests.integration.cluster.host import Host
from tests.integration.cluster.releases import UpgradableHost, cache_release

ARCHIVE = Path(__file__).parents[1] / "data" / "formats" / "0.4.0.tar.xz"
NAME = "f040"
ROUTES = (
    *third_release.ROUTES,
    "/cluster/compatibility",
    "/stacks/blog/settings",
    "/stacks/blog/revisions",
    "/stacks/shop/settings",
)
"""Later releases answer these routes as 0.4.0 did."""
_STACK = """services:
  db:
    image: busybox
    command: sh -c 'cp -n /etc/motd /data/first; exec sleep 1000000'
    stop_grace_period: 0s
    volumes: [rows:/data, ./motd:/etc/motd:ro]
    deploy: {placement: {constraints: [node.hostname==host0]}}
volumes:
  rows:
"""


def read_routes(host: Host) -> dict[str, Any]:
    """Return the responses of `ROUTES`."""
    return {route: host.get(route) for route in ROUTES}


def populate_with_levels(host: Host, program: Path) -> None:
    """Add a sample of what 0.4.0 can store; the cluster ends at the level 0.4.0."""

    def skep(*args: str) -> None:
        command = [sys.executable, "-m", "agent", *args, "-H", host.url]
        subprocess.run(command, cwd=program, check=True)

    (host.root / "compose.yaml").write_text(_STACK)
    deploy = ("stack", "deploy", "--resolve-image=never", "-c", str(host.root / "compose.yaml"))
    # Release 0.4.0 gives a new stack its own defaults even at this level.
    skep("compatibility", "set", "0.3.0")
    for text in ("first", "second"):
        (host.root / "motd").write_text(text)
        skep(*deploy, "--message", text, "blog")
    skep("compatibility", "set", "0.4.0")


def main() -> None:
    """Build the archive."""
    program = cache_release("0.4.0")
    with archive_hosts(partial(UpgradableHost, program=program), NAME) as hosts:
        first = hosts[0]
        second_release.populate_with_histories(hosts, program)
        populate_with_levels(first, program)
        third_release.populate_with_stacks(first, program)
        (first.root / "routes.json").write_text(json.dumps(read_routes(first), indent=1))
        write_archive(hosts, ARCHIVE)


if __name__ == "__main__":
    main()
