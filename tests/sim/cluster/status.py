"""Compare `skep status` with the machines: it must be clean when, and only when, all works."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterator
from contextlib import suppress

from manager.orchestrator.core.crash_loops import STABLE_NS
from skep.api.types.overview import Finding, FindingLevel
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.convergence import NEEDS_OPERATOR
from tests.sim.cluster.disk import DiskState
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.shop import CACHE, DATABASE, PORT, WEB

LATE_EVENT = "still in status"
_NOTICE_S = 10.0
_RECOVERY_S = 30.0
_CRASH_LOOP_S = STABLE_NS / 1e9
_INTERVAL_S = 1.0
_BROKEN_DISKS = (DiskState.FULL, DiskState.DEAD, DiskState.HUNG)
# These warnings record a past event, and stay by design for minutes or until the user acts.
_RECORDS = (
    *("loop-failed", "deploy-rolled-back", "update-rolled-back", "restarts", "crash-loop"),
    "data-left-behind",
)


async def watch_status(cluster: Cluster, oracle: Oracle) -> None:
    """Check that status has a problem whenever the application has been broken for 10 s."""
    loop, broken_since_s = asyncio.get_running_loop(), math.inf

    async def check(since_s: float) -> None:
        with suppress(ApiError):
            overview = await cluster.read_overview()
            harm = next(_iter_harms(cluster), "")
            if harm and since_s == broken_since_s and all(map(_is_record, overview.Problems)):
                oracle.report(Rule.STATUS_IS_TRUE, f"{harm}; broken since {since_s:.1f}")

    async with asyncio.TaskGroup() as group:
        request = None
        while True:
            await asyncio.sleep(_INTERVAL_S)
            # The harm may have begun just after the last look.
            earliest_s = min(broken_since_s, loop.time() - _INTERVAL_S)
            broken_since_s = earliest_s if any(_iter_harms(cluster)) else math.inf
            if loop.time() - broken_since_s >= _NOTICE_S and (request is None or request.done()):
                request = group.create_task(check(broken_since_s))


async def check_recovery(
    cluster: Cluster, oracle: Oracle, *, has_broken_release: bool = False
) -> None:
    """Check that status has no present problem 30 s from now. Call it when the faults end.

    A broken release is a fault that has not ended, so its stack may still have problems. An update
    that has paused after a failure rightly stays an error until the user acts. A crash loop stays
    one until its task has outlasted those that crashed. The trace records each of these exceptions.
    """
    for _ in range(math.ceil(_CRASH_LOOP_S / _RECOVERY_S)):
        await asyncio.sleep(_RECOVERY_S)
        try:
            problems = (await cluster.read_overview()).Problems
        except ApiError as error:
            oracle.report(Rule.STATUS_RECOVERS, f"status fails: {error}")
            return
        problems = [p for p in problems if not (has_broken_release and p.Name in (WEB, "shop"))]
        for problem in problems:
            cluster.world.trace.add("oracle", LATE_EVENT, f"{problem.Level} {problem.Reason}")
        problems = [p for p in problems if not (_is_record(p) or p.Reason in NEEDS_OPERATOR)]
        if {problem.Reason for problem in problems} != {"crash-loop"}:
            break
    for problem in problems:
        details = f"{problem.Level} {problem.Reason} {problem.Name}: {problem.Message}"
        oracle.report(Rule.STATUS_RECOVERS, details)


def _is_record(finding: Finding) -> bool:
    return finding.Level is FindingLevel.WARNING and finding.Reason in _RECORDS


def _iter_harms(cluster: Cluster) -> Iterator[str]:
    """Yield the reasons why some of the application's requests fail now."""
    healthy = [pair for pair in cluster.list_running() if pair[1].is_healthy]
    for service in {WEB, DATABASE, CACHE} - {container.service for _, container in healthy}:
        yield f"no container of {service} runs"
    webs = {c.task_id: machine for machine, c in healthy if c.service == WEB}
    for home in (machine for machine, container in healthy if container.service == DATABASE):
        if home.disk.state in _BROKEN_DISKS:
            yield f"the database cannot write on {home}"
        for machine in webs.values():
            if not cluster.world.network.can_talk(machine.address, home.address):
                yield f"{machine} does not reach the database on {home}"
    for machine in cluster.machines:
        if machine.has_power and machine.plane.list_targets(PORT).isdisjoint(webs):
            yield f"{machine} forwards to no running task"
