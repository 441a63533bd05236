"""Clones: hosts that boot from a copy of another host's data root."""

from __future__ import annotations

import json
import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path

from tests.integration.cluster.host import Host
from tests.integration.cluster.lan import run
from tests.support.waiting import wait_until

_TIMEOUT_S = 90


@contextmanager
def run_clone(
    original: Host, at_rest: AbstractContextManager[object], host_class: type[Host] = Host
) -> Iterator[Host]:
    """Like `boot_copy`, and wait until the new host is refused."""
    with boot_copy(original, at_rest, host_class) as clone:
        wait_until(lambda: "is a clone" in clone.info()["Error"], "the refusal", _TIMEOUT_S)
        yield clone


@contextmanager
def boot_copy(
    original: Host, at_rest: AbstractContextManager[object], host_class: type[Host] = Host
) -> Iterator[Host]:
    """Yield a new host on the original's LAN, whose daemon runs on a copy of its data root.

    at_rest:  keeps the original from writing during the second, short pass of the copy.
    """
    lan = original.network
    with ExitStack() as stack:
        number = stack.enter_context(lan.extra_host())
        root = Path(tempfile.mkdtemp(prefix=f"skep-{lan.name}-{number}-"))
        cgroup = "--cgroup-parent", f"/skep-{lan.name}/clone"
        clone = host_class(root, lan.name, cgroup, lan=lan, number=number)
        stack.callback(clone.destroy)
        copy = "rsync", "-aHXx", "--numeric-ids", "--delete", f"{original.root}/data", str(root)
        run(*copy, check=False)  # files may vanish meanwhile
        with at_rest:
            run(*copy)
        shutil.copy(original.root / "daemon.json", root)
        clone.start()
        yield clone


def list_container_starts(host: Host) -> list[str]:
    """Return the names of the containers that a host's present daemon has started."""
    # The docker command rounds a relative time down to whole seconds.
    flags = "--since=1", f"--until={time.time():.6f}", "--filter=event=start", "--format={{json .}}"
    events = map(json.loads, host.docker("events", *flags).stdout.splitlines())
    return [event["Actor"]["Attributes"]["name"] for event in events]
