"""Wait for a served page, and for the problems that status reports."""

from __future__ import annotations

from pathlib import Path

from tests.integration.cluster.host import Host
from tests.integration.cluster.task_networks import (
    try_http_get,
)
from tests.support.waiting import wait_until

# The page's last line follows 200 kB, so it arrives only if full-sized packets do.
LARGE_SERVER = (
    "busybox", "sh", "-c",
    "mkdir /www; (seq 35000; echo end) >/www/index.html; exec httpd -f -p 80 -h /www",
)  # fmt: skip
TIMEOUT_S = 60


def list_problems(manager: Host) -> dict[str, str]:
    """Return the messages of the problems that `skep status` shows, by reason."""
    problems = manager.get("/cluster/overview")["Problems"]
    return {problem["Reason"]: problem["Message"] for problem in problems}


def wait_for_problems(manager: Host, *reasons: str) -> dict[str, str]:
    """Wait until the cluster has exactly these problems."""
    seen: list[dict[str, str]] = [{}]

    def has_reasons() -> bool:
        seen.append(list_problems(manager))
        return set(seen[-1]) == set(reasons)

    try:
        wait_until(has_reasons, f"the problems {reasons}", TIMEOUT_S)
    except AssertionError as error:
        raise AssertionError(f"{error}: {seen[-1]}") from None
    return seen[-1]


def wait_for_page(netns: Path, address: str, port: int) -> None:
    """Wait until the whole page of `LARGE_SERVER` arrives."""
    wait_until(lambda: try_http_get(netns, address, port) == "end", f"{address}:{port}", TIMEOUT_S)
