"""Compare `skep status` with the machines: it must be clean when, and only when, all works."""

from __future__ import annotations

import asyncio
import math
import re
from collections.abc import Iterator
from contextlib import suppress
from operator import itemgetter

from manager.orchestrator.core.crash_loops import STABLE_NS
from skep.api.types.monitoring.overview import Finding, FindingLevel
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.convergence import MISSED_DEADLINES, NEEDS_OPERATOR
from tests.sim.cluster.disk import DiskState
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.shop import BATCHES, CACHE, DATABASE, PORT, WEB

LATE_EVENT = "still in status"
_NOTICE_S = 10.0
_RECOVERY_S = 30.0
_CRASH_LOOP_S = STABLE_NS / 1e9
_INTERVAL_S = 1.0
_BROKEN_DISKS = (DiskState.FULL, DiskState.DEAD, DiskState.HUNG)
# These warnings record a past event, and stay by design for minutes or until the user acts.
_RECORDS = ("loop-failed", "deploy-rolled-back", "update-rolled-back", "restarts", "crash-loop")
_LEFT_DATA = "data-left-behind"


async def watch_status(cluster: Cluster, oracle: Oracle) -> None:
    """Check that status has a problem whenever the application has had one harm for 10 s."""
    loop, starts_s = asyncio.get_running_loop(), dict[str, float]()

    async def check(harm: str, since_s: float) -> None:
        with suppress(ApiError):
            overview = await cluster.read_overview()
            has_lasted = harm in _iter_harms(cluster) and starts_s.get(harm) == since_s
            if has_lasted and not any(map(_may_explain, overview.Problems)):
                oracle.report(Rule.STATUS_IS_TRUE, f"{harm}; broken since {since_s:.1f}")

    async with asyncio.TaskGroup() as group:
        request = None
        while True:
            await asyncio.sleep(_INTERVAL_S)
            # A new harm may have begun just after the last look.
            earliest_s = loop.time() - _INTERVAL_S
            starts_s = {harm: starts_s.get(harm, earliest_s) for harm in _iter_harms(cluster)}
            harm, since_s = min(starts_s.items(), key=itemgetter(1), default=("", math.inf))
            if loop.time() - since_s >= _NOTICE_S and (request is None or request.done()):
                request = group.create_task(check(harm, since_s))


async def check_recovery(
    cluster: Cluster,
    oracle: Oracle,
    *,
    has_broken_release: bool = False,
    has_missed_deadlines: bool = False,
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
        _check_left_data(cluster, oracle, [p for p in problems if p.Reason == _LEFT_DATA])
        problems = [p for p in problems if not (has_broken_release and p.Name in (WEB, "shop"))]
        for problem in problems:
            cluster.world.trace.add("oracle", LATE_EVENT, f"{problem.Level} {problem.Reason}")
        lasting = (*NEEDS_OPERATOR, _LEFT_DATA, *[MISSED_DEADLINES] * has_missed_deadlines)
        problems = [p for p in problems if not (_is_record(p) or p.Reason in lasting)]
        if {problem.Reason for problem in problems} != {"crash-loop"}:
            break
    for problem in problems:
        details = f"{problem.Level} {problem.Reason} {problem.Name}: {problem.Message}"
        oracle.report(Rule.STATUS_RECOVERS, details)


def _check_left_data(cluster: Cluster, oracle: Oracle, findings: list[Finding]) -> None:
    """Require a finding exactly if the cache runs away from a copy of its volume, and names it."""
    hosts = [machine for machine, _ in cluster.list_running(CACHE)]
    left = {m.name for m in cluster.machines if CACHE in m.engine.volumes and m not in hosts}
    named = [
        (finding.Name, {m.name for m in cluster.machines if m.name in _list_left_nodes(finding)})
        for finding in findings
    ]
    # While the cache restarts, status need not report it.
    if named != ([(CACHE, left)] if left else []) and (hosts or named):
        details = f"the cache runs on {hosts} and has left {left}, but status says {findings}"
        oracle.report(Rule.LEFT_DATA_IS_NAMED, details)


def _list_left_nodes(finding: Finding) -> list[str]:
    return re.findall(r"\w+", finding.Message.partition(" stays on ")[2])


def _may_explain(finding: Finding) -> bool:
    """Return whether a finding can be about the application's present harm."""
    return not (_is_record(finding) or finding.Reason == _LEFT_DATA or finding.Name in BATCHES)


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
