"""Data roots of three hosts, written by release 0.5.0 and packed as after a power cut.

They hold the objects of `fourth_release`, and a sample of what 0.5.0 added: an environment with a
sealed secret, a set of volumes with its backup, a standby copy, a revoked secret, and a scope with
a pattern and a quota of stacks.
`python -m tests.formats.fifth_release`, as root, makes the archive once; it never changes.
"""

from __future__ import annotations

import json
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import Any

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant, Quota
from tests.formats import fourth_release, second_release, third_release
from tests.formats.first_release import archive_hosts, write_archive
from tests.integration.cluster.access import apply_policy
from tests.integration.cluster.host import Host
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.support.waiting import wait_until

ARCHIVE = Path(__file__).parents[1] / "data" / "formats" / "0.5.0.tar.xz"
NAME = "f050"
ROUTES = (
    *fourth_release.ROUTES,
    "/cluster/sealing-keys",
    "/secrets/leaked/versions",
    "/stacks/wiki-live/settings",
    "/stacks/wiki-live/revisions",
)
"""Later releases answer these routes as 0.5.0 did."""
PROJECT_FILE = "wiki/compose.yaml"
"""The compose file of the stack `wiki-live`, below the first host's directory."""
_STACK = """name: wiki
x-skep:
  environments:
    live: {}
services:
  app:
    image: busybox
    command: sh -c 'cp -n /run/secrets/key /pages/first; echo dark >/theme/name; exec sleep 1000000'
    stop_grace_period: 0s
    secrets: [key]
    volumes: [pages:/pages, theme:/theme]
    deploy: {placement: {constraints: [node.hostname==host0]}}
    x-skep: {backup: {schedule: "0 3 1 1 *", stop: true, trial: "off"}}
  files:
    image: busybox
    command: sh -c 'echo photo >/uploads/first; exec sleep 1000000'
    stop_grace_period: 0s
    volumes: [uploads:/uploads]
    deploy: {placement: {constraints: [node.hostname!=host2]}}
volumes:
  pages:
  theme:
  uploads:
    x-skep: {volume: shared, standby: 1h}
secrets:
  key: {sealed: key.sealed}
"""


def read_routes(host: Host) -> dict[str, Any]:
    """Return the responses of `ROUTES`."""
    return {route: host.get(route) for route in ROUTES}


def find_standby_copy(host: Host) -> Any:
    """Return the standby copy of the uploads, once it is complete."""
    volumes = {row["Name"]: row for row in host.get("/cluster/volumes")["Items"]}
    standby = volumes.get("wiki-live_uploads", {}).get("Standby", {})
    return standby if standby.get("Time") else None


def _populate(host: Host, program: Path) -> None:
    def skep(*args: str, stdin: str = "") -> None:
        command = [sys.executable, "-m", "agent", *args, "-H", host.url]
        subprocess.run(command, cwd=program, check=True, input=stdin, text=True)

    skep("compatibility", "set", "0.5.0")
    file = host.root / PROJECT_FILE
    file.parent.mkdir()
    file.write_text(_STACK)
    repository = f"RESTIC_REPOSITORY={host.root}/backups\nRESTIC_PASSWORD=a-long-password\n"
    skep("secret", "create", "backups", "-", stdin=repository)
    skep("cluster", "label", "skep.backup.repository=backups")
    skep("secret", "seal", "-c", str(file), "--env=live", "key", stdin="sealed value")
    skep("deploy", "--resolve-image=never", "-c", str(file), "--env=live")
    skep("volume", "backup", "wiki-live_pages")
    wait_until(lambda: find_standby_copy(host), "the standby copy", 120)
    skep("secret", "create", "leaked", "-", stdin="first value")
    skep("secret", "rotate", "leaked", "-", stdin="second value")
    skep("secret", "revoke", "leaked", "1")


def main() -> None:
    """Build the archive."""
    program = cache_release("0.5.0")
    with archive_hosts(partial(UpgradableHost, program=program), NAME) as hosts:
        first = hosts[0]
        second_release.populate_with_histories(hosts, program)
        fourth_release.populate_with_levels(first, program)
        _populate(first, program)
        third_release.populate_with_stacks(first, program)
        scope = AccessScope(Name="shop", Stacks=["shop", "shop-pr-*"], Quota=Quota(Stacks=3))
        grant = Grant(User="alice", Role="deployer", Scope="shop")
        apply_policy(first, AccessPolicy(Scopes=[scope], Grants=[grant]))
        (first.root / "routes.json").write_text(json.dumps(read_routes(first), indent=1))
        write_archive(hosts, ARCHIVE)


if __name__ == "__main__":
    main()
