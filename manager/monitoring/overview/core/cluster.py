"""Findings about the cluster itself: quorum, manager links, nodes, drains, versions and root CA."""

from __future__ import annotations

import math
import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final

from msgspec import Struct

from manager.ca.core.expired import find_obstacle
from manager.monitoring.overview.core.certificates import describe_expiry
from manager.orchestrator.drain.core.status import describe_drain
from manager.reporting.finding import FindingSubject, join_names
from manager.state.core.query import View
from manager.state.objects.node import IssuanceState
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_facts import collect_node_facts, get_node_ref
from manager.state.queries.node_status import (
    has_disk_fault,
    is_disconnected,
    is_paused,
    is_unreachable,
    is_up,
)
from skep.api.behavior_changes.v0_4 import TWO_MANAGERS_ADVICE
from skep.api.raft_timing import (
    ELECTION_TICK_RANGE,
    ELECTION_TICK_S,
    ROUND_TRIPS_PER_TIMEOUT,
    clamp_ticks,
)
from skep.api.remedies import NodeFacts, NodeFault, append_remedy, describe_remedy
from skep.api.types.monitoring.overview import Finding, StatusAdvice
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.nodes import NodeAvailability, NodeRole, NodeState
from skep.pki.certificates import describe_weak_key, load_certificate
from skep.pki.errors import BadCertificate
from skep.process.times import SECOND_NS

_STILL_SERVING_HINT = (
    "its machine answers, and any tasks that run there still get traffic, so check its daemon, "
    "its clock and its link to the leader"
)

_CLUSTER: Final = FindingSubject("cluster")
_MIN_SLOW_ROUND_TRIP_S: Final = 0.1  # TCP's delayed acknowledgements alone can add 40 ms
_MIN_ELECTIONS: Final = 3
_ELECTION_WINDOW_S: Final = 300.0
# Status must be clear 30 s after a fault, and a frozen leader steps down only once that has ended.
_STABLE_AFTER_S: Final = 20.0
_JOIN_TIME_NS: Final = 30 * SECOND_NS


class Voter(Struct, frozen=True):
    """A manager with a vote. A stalled one answers, but counts as unreachable."""

    name: str
    is_reachable: bool
    address: str = ""
    node_id: str = ""
    commit_index: int = 0
    is_stalled: bool = False


def check_quorum(
    voters: Sequence[Voter], partition_message: str = "", *, has_leader: bool
) -> Iterator[Finding]:
    """Report a missing leader, and managers that do not respond or do not apply the log.

    `partition_message` is set if this manager is partitioned from the leader, and explains why.
    """
    unreachable = [voter.name for voter in voters if not voter.is_reachable]
    reachable, quorum = len(voters) - len(unreachable), len(voters) // 2 + 1
    stalled = [voter.name for voter in voters if voter.is_stalled]
    silent = [voter for voter in voters if not voter.is_reachable and not voter.is_stalled]
    verb = "work" if stalled else "respond"
    summary = f"{reachable} of {len(voters)} managers {verb}, and a quorum is {quorum}"
    if stalled:
        summary += f"; answering, but applying no changes: {join_names(stalled)}"
    if silent:
        summary += f"; unreachable: {join_names([voter.name for voter in silent])}"
    if addresses := [voter.address for voter in silent if voter.address]:
        summary += f"; start their daemons, or open TCP to {join_names(addresses)}"
    command = "skep cluster status"
    lost_id = next((voter.node_id for voter in voters if not voter.is_reachable), "")
    subject = FindingSubject("cluster", node_id=lost_id)
    if partition_message:
        yield _CLUSTER.report(Level.ERROR, "leader-unreachable", partition_message, command)
    elif not has_leader or reachable < quorum:
        is_lost = reachable > 0 and len(voters) - len(silent) < quorum
        remedy = _advise_on_lost_quorum(voters) if is_lost else ""
        yield _CLUSTER.report(Level.ERROR, "no-leader", f"no leader: {summary}", command, remedy)
    elif unreachable and reachable == quorum:
        message = f"one more failure loses the quorum: {summary}"
        yield subject.report(Level.ERROR, "quorum-at-risk", message, command)
    elif unreachable:
        yield subject.report(Level.WARNING, "manager-unreachable", summary, command)


def _advise_on_lost_quorum(voters: Sequence[Voter]) -> str:
    newest = max((voter for voter in voters if voter.is_reachable), key=lambda v: v.commit_index)
    return describe_remedy(NodeFault.NO_QUORUM, NodeFacts(ref=newest.name, is_only_manager=False))


def advise_on_quorum(view: View, voters: Sequence[Voter]) -> list[StatusAdvice]:
    """Return advice if there are two managers, unless `check_quorum` reports the loss of one."""
    is_pair = [voter.is_reachable for voter in voters] == [True, True]
    if not is_pair or is_change_disabled(view, TWO_MANAGERS_ADVICE):
        return []
    advice = StatusAdvice(
        Reason="two-managers",
        Names=sorted(voter.name for voter in voters),
        Message="the cluster has two managers, and loses its quorum if either fails. Add or "
        "promote a third",
        Command="skep node ls",
    )
    return [advice]


def check_learners(unreachable: Mapping[str, str]) -> Iterator[Finding]:
    """Report the new managers that get no vote, given their addresses by name."""
    for name, address in unreachable.items():
        message = (
            f"it has no vote as a manager, since the leader does not reach it at {address}: open "
            "or forward that port, or demote the node"
        )
        command = f"docker node demote {shlex.quote(name)}"
        yield FindingSubject("node", name).report(
            Level.WARNING, "manager-unreachable", message, command
        )


def check_members(view: View, member_ids: Collection[str], now_ns: int) -> Iterator[Finding]:
    """Report the nodes that have long had a manager's role, but are no members of Raft."""
    for node in view.nodes.scan():
        if (
            node.spec.Role == NodeRole.MANAGER
            and node.id not in member_ids
            and node.status.State == NodeState.READY
            and now_ns - node.meta.updated_ns >= _JOIN_TIME_NS
        ):
            facts = collect_node_facts(view, node, has_quorum=True)
            yield FindingSubject("node", node.display_name, node.id).report(
                Level.WARNING,
                "manager-missing",
                "it has the role of a manager, but no vote",
                f"docker node demote {shlex.quote(facts.ref)}",
                describe_remedy(NodeFault.MANAGER_STATE, facts),
            )


def check_nodes(view: View, now_ns: int, *, has_leader: bool) -> Iterator[Finding]:
    """Report nodes that are down or unschedulable, and drains in progress."""
    for node in view.nodes.scan():
        takes_no_tasks = is_paused(node) or has_disk_fault(node)
        if node.drain is None and is_up(node) and not takes_no_tasks and not is_disconnected(node):
            continue
        subject = FindingSubject("node", node.display_name, node.id)
        ref = shlex.quote(get_node_ref(view, node))
        if not is_up(node):
            is_drained = node.spec.Availability == NodeAvailability.DRAIN
            message = "drained and down" if is_drained else "down"
            message += f": {node.status.Message}" if node.status.Message else ""
            message += f"; {_STILL_SERVING_HINT}" if node.is_serving else ""
            level = Level.WARNING if is_drained else Level.ERROR
            # Without a leader, no command works; a drained or serving node is probably not lost.
            may_be_lost = has_leader and not is_drained and not node.is_serving
            facts = collect_node_facts(view, node, has_quorum=has_leader)
            remedy = describe_remedy(NodeFault.DOWN, facts) if may_be_lost else ""
            if expiry := describe_expiry(node, now_ns):
                message += f"; {expiry}"
                if has_leader and find_obstacle(view, node, now_ns):
                    remedy = append_remedy(describe_remedy(NodeFault.EXPIRED, facts), remedy)
            yield subject.report(level, "node-down", message, f"docker node ps {ref}", remedy)
        elif is_disconnected(node):
            details = "node-disconnected", node.status.Message, f"docker node ps {ref}"
            if is_unreachable(node):
                yield subject.report(Level.ERROR, *details)
            else:
                yield subject.report_unknown(Level.WARNING, *details)
        elif node.drain is not None and node.drain.state.is_active:
            drain = describe_drain(view, node)
            message = drain.Message if drain.Tasks else "draining"  # RBAC may hide the tasks
            yield subject.report(Level.PROGRESS, "draining", message, f"skep node drain {ref}")
        elif takes_no_tasks:
            message = node.status.Message
            yield subject.report(Level.WARNING, "node-paused", message, f"docker node ps {ref}")


def check_versions(view: View) -> Iterator[Finding]:
    """Report nodes that run different versions."""
    names_by_version: dict[str, list[str]] = {}
    for node in view.nodes.scan():
        if is_up(node) and (version := node.description.Engine.EngineVersion):
            names_by_version.setdefault(version, []).append(node.display_name)
    if len(names_by_version) > 1:
        groups = "; ".join(
            f"{key} on {join_names(names_by_version[key])}" for key in sorted(names_by_version)
        )
        message = f"nodes run different versions: {groups}"
        yield _CLUSTER.report(Level.WARNING, "mixed-versions", message, "skep node ls")


def check_root_key(view: View) -> Iterator[Finding]:
    """Report a root CA whose key is too short; during a rotation, check the new root."""
    for cluster in view.clusters:
        root = cluster.root.rotation or cluster.root
        with suppress(BadCertificate):
            if weakness := describe_weak_key(load_certificate(root.certificate.encode())):
                message = f"the root CA has {weakness}, which is too short to be safe: replace it"
                command = "docker swarm ca --rotate"
                yield _CLUSTER.report(Level.WARNING, "weak-root", message, command)


def check_root_rotation(view: View) -> Iterator[Finding]:
    """Report a root CA rotation in progress, and the nodes that still need a new certificate."""
    if any(cluster.root.rotation is not None for cluster in view.clusters):
        nodes = view.nodes.scan()
        waiting = [n.display_name for n in nodes if n.certificate.state is IssuanceState.RENEW]
        message = "the root CA is being rotated"
        message += f"; waits for {join_names(waiting)}" if waiting else ""
        command = "skep node ls --format '{{.Hostname}} {{.TLSStatus}}'"
        yield _CLUSTER.report(Level.PROGRESS, "root-rotation", message, command)


class ManagerLink(Struct, frozen=True):
    """The state of a manager's link to the leader.

    step_down_ages_s:  the seconds since each of this manager's losses of leadership.
    """

    name: str
    round_trip_s: float = 0.0
    is_saturated: bool = False
    step_down_ages_s: Sequence[float] = ()


def check_manager_links(view: View, links: Sequence[ManagerLink]) -> Iterator[Finding]:
    """Report links with high latency or low bandwidth, and frequent elections."""
    stored_tick = next((cluster.spec.Raft.ElectionTick for cluster in view.clusters), 0)
    election_tick, _ = clamp_ticks(stored_tick, 0)
    yield from _check_round_trips(links, election_tick)
    yield from _check_elections(links, election_tick)
    if saturated := [link.name for link in links if link.is_saturated]:
        message = (
            f"changes wait for the leader's link to {join_names(saturated)}, port 2377: "
            "it needs more bandwidth, or it loses large packets"
        )
        yield _CLUSTER.report(
            Level.WARNING, "manager-link-saturated", message, "skep cluster status"
        )


def _check_round_trips(links: Sequence[ManagerLink], election_tick: int) -> Iterator[Finding]:
    limit_s = max(election_tick * ELECTION_TICK_S / ROUND_TRIPS_PER_TIMEOUT, _MIN_SLOW_ROUND_TRIP_S)
    if slow := [link for link in links if link.round_trip_s > limit_s]:
        longest_s = max(link.round_trip_s for link in slow)
        message = (
            f"the leader's round trip to {join_names([link.name for link in slow])} takes up to "
            f"{1000 * longest_s:.0f} ms: move the managers closer, or raise the election time-out"
        )
        # Suggest twice the required timeout, since round-trip times vary.
        command = _suggest_election_tick(2 * ROUND_TRIPS_PER_TIMEOUT * longest_s / ELECTION_TICK_S)
        yield _CLUSTER.report(Level.WARNING, "manager-link-slow", message, command)


def _check_elections(links: Sequence[ManagerLink], election_tick: int) -> Iterator[Finding]:
    ages_s = [age_s for link in links for age_s in link.step_down_ages_s]
    count = sum(age_s < _ELECTION_WINDOW_S for age_s in ages_s)
    if count >= _MIN_ELECTIONS and min(ages_s) < _STABLE_AFTER_S:
        message = (
            f"{count} leaders lost contact with the other managers within five minutes: check the "
            "managers' links and load, or raise the election time-out"
        )
        command = _suggest_election_tick(5 * election_tick)
        yield _CLUSTER.report(Level.WARNING, "frequent-elections", message, command)


def _suggest_election_tick(minimum: float) -> str:
    election_tick = min(10 * math.ceil(minimum / 10), ELECTION_TICK_RANGE[-1])
    return f"skep cluster update --election-tick {election_tick}"
