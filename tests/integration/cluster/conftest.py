"""Fixtures for multi-host tests: network namespaces on a LAN, with one daemon in each."""

from __future__ import annotations

import os
import shutil
import warnings
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.integration.cluster.hosts import LIVE_HOSTS, Cluster, hosts_on_a_lan, start_all
from tests.integration.cluster.shared_swarm import SharedSwarm
from tests.integration.node.images import BUSYBOX
from tests.suite.order import HAS_SUCCESSOR, read_shape


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Skip these tests, with a reason, if the machine lacks root or a required binary."""
    needed = ("docker", "runc", "conmon", "nft", "ip", "nsenter", "unshare")
    missing = [name for name in needed if shutil.which(name) is None]
    reason = ""
    if os.geteuid() != 0:
        reason = "needs root"
    elif missing or not BUSYBOX.exists():
        reason = f"needs {', '.join(missing) or 'busybox-static'}"
    if reason:
        here = Path(__file__).parent
        for item in items:
            if here in item.path.parents:
                item.add_marker(pytest.mark.skip(reason=reason))


@pytest.fixture
def start_hosts() -> Iterator[Callable[[int], Cluster]]:
    """Provide a factory that creates hosts and starts their daemons."""
    with ExitStack() as stack:

        def create_hosts(size: int) -> Cluster:
            hosts = stack.enter_context(hosts_on_a_lan(size))
            start_all(hosts)
            return hosts

        yield create_hosts


@pytest.fixture(scope="module")
def swarm(request: pytest.FixtureRequest, shared_swarm: SharedSwarm) -> Iterator[Cluster]:
    """Provide one swarm, with the busybox image loaded, to all tests of a module.

    By default it has a manager and two workers, whose heartbeat of 5 s lets a restarted agent
    return before its node is marked down. A module may set HOSTS, MANAGERS (the first hosts) and
    HEARTBEAT. Files with the same hosts and managers use one swarm in turn. A module gets its own
    with HAS_TLS (a TLS port on each host, for users who log in), or with NEEDS_NEW_SWARM (it reads
    histories, or causes faults that cleaning does not undo).
    """
    failures = request.session.testsfailed
    yield shared_swarm.acquire(read_shape(request.module))
    if request.node.stash.get(HAS_SUCCESSOR, False) and request.session.testsfailed == failures:
        if reason := shared_swarm.release():
            warnings.warn(f"The next file needs a new swarm, because of {reason}.", stacklevel=1)
    else:
        shared_swarm.close()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    """Add the exit status and the log of each ended daemon to a failed test's report."""
    report = yield
    if report.failed:
        for host in LIVE_HOSTS:
            if host.process is not None and (status := host.process.poll()) is not None:
                title = f"{host.hostname}'s daemon has ended with status {status}"
                report.sections.append((title, host.log.read_text(errors="replace")[-12_000:]))
    return report
