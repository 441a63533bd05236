"""Data roots of three hosts, written by release 0.3.0 and packed as after a power cut.

They hold the objects of `second_release`, and a sample of what 0.3.0 added: stacks, claims,
generated secrets, autoscaling, routes, identity, a drain, and an access policy with a user.
`python -m tests.formats.third_release`, as root, makes the archive once; it never changes.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path
from typing import Any

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.formats import second_release
from tests.formats.first_release import ON_FIRST_HOST, SLEEP, archive_hosts, write_archive
from tests.integration.cluster.access import apply_policy, call_as_root
from tests.integration.cluster.host import Host
from tests.integration.cluster.releases import THIRD_RELEASE, UpgradableHost, unpack_release
from tests.integration.cluster.services import wait_for_tasks

ARCHIVE = Path(__file__).parents[1] / "data" / "formats" / "0.3.0.tar.xz"
NAME = "f030"
ROUTES = (
    "/cluster/access",
    "/cluster/access/users",
    "/cluster/identity/keys",
    "/secrets/generated/versions",
    "/services/completed/rollouts",
    "/services/aborted/rollouts",
)
"""Later releases answer these routes as 0.3.0 did."""
_STACK = """services:
  app:
    image: busybox
    command: sleep 1000000
    stop_grace_period: 0s
    environment: [ROUND=%d]
    deploy: {placement: {constraints: [node.hostname==host0]}}
"""


def read_routes(host: Host) -> dict[str, Any]:
    """Return the responses of `ROUTES`."""
    return {route: host.get(route) for route in ROUTES}


def populate_with_stacks(host: Host, program: Path) -> None:
    """Add a sample of what 0.3.0 can store; the last step turns access control on."""

    def skep(*args: str) -> None:
        command = [sys.executable, "-m", "agent", *args, "-H", host.url]
        subprocess.run(command, cwd=program, check=True)

    create = ("service", "create", *ON_FIRST_HOST, "--stop-grace-period=0s")
    for number in (1, 2):
        (host.root / "shop.yml").write_text(_STACK % number)
        skep("stack", "deploy", "--resolve-image=never", "-c", str(host.root / "shop.yml"), "shop")
    host.docker("secret", "create", "--driver=generate", "generated")
    skep("secret", "rotate", "generated")
    host.docker(
        *create, "--name=db", "--label=skep.stateful=true", "--secret=generated",
        "--mount=type=volume,src=db-{{.Task.Slot}},dst=/data",
        "busybox", "sh", "-c", "cp -n /run/secrets/generated /data/first; exec sleep 1000000",
    )  # fmt: skip
    host.docker(
        *create, "--name=routed", "--label=skep.http.port=80", "--network=inner",
        "--label=skep.autoscale.max=2", "--label=skep.autoscale.cpu=80%", "--reserve-cpu=0.1",
        "--label=skep.identity.audience=cloud", *SLEEP,
    )  # fmt: skip
    for name in ("db", "routed"):
        wait_for_tasks(host, name, 1)
    skep("node", "drain", "host2")
    grant = Grant(User="alice", Role="deployer", Scope="shop")
    apply_policy(host, AccessPolicy(Scopes=[AccessScope(Name="shop")], Grants=[grant]))
    call_as_root(host, "POST", "/cluster/access/users", {"Name": "alice", "Groups": ["ops"]})


def main() -> None:
    """Build the archive."""
    with tempfile.TemporaryDirectory(prefix="skep-release-") as directory:
        program = unpack_release(THIRD_RELEASE, "0.3.0", Path(directory))
        with archive_hosts(partial(UpgradableHost, program=program), NAME) as hosts:
            first = hosts[0]
            second_release.populate_with_histories(hosts, program)
            populate_with_stacks(first, program)
            (first.root / "routes.json").write_text(json.dumps(read_routes(first), indent=1))
            write_archive(hosts, ARCHIVE)


if __name__ == "__main__":
    main()
