"""Choose the nodes that keep a local image.

Two eligible nodes keep it. Until they have it, the nodes that it can be copied from keep it too.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from heapq import nsmallest
from typing import Final, NamedTuple
from zlib import crc32

from msgspec.structs import replace

from manager.scheduler.core.scopes import may_run_on
from manager.state.core.query import View
from manager.state.objects.image import LocalImage
from manager.state.objects.node import Node
from manager.state.queries.local_images import (
    WANTED_COPIES,
    counts_as_copy,
    explain_absence,
    is_reachable,
)
from manager.state.queries.node_release import has_engine_0_4
from manager.state.queries.node_status import get_node_name
from manager.state.queries.scopes import find_scope
from skep.api.types.nodes import NodeState, has_engine

_MAX_STORED_HOLDERS: Final = 4
# If this many nodes have just failed, the source is probably at fault. Do not try all the others.
_MAX_WAITING_NODES: Final = 3


class CopyFailure(NamedTuple):
    """A node's failures to fetch an image, and the monotonic time of its next attempt."""

    error: str
    attempts: int
    retry_s: float


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyFacts:
    """The leader's knowledge about one image.

    holders:       the platforms that each node has.
    portless_ids:  the holders that do not serve their peers.
    untagged_ids:  the nodes whose tag has moved away from the image, which they may still store.
    running_ids:   the nodes that fetch the image anyway, for a task.
    may_fetch:     false while the image's first tasks are being scheduled.
    """

    holders: Mapping[str, frozenset[str]]
    portless_ids: Collection[str] = ()
    untagged_ids: Collection[str] = ()
    running_ids: Collection[str] = ()
    failures: Mapping[str, CopyFailure] = field(default_factory=dict)
    may_fetch: bool = True
    now_s: float = 0.0


class CopyPlan(NamedTuple):
    """An image's new state, and the platforms that its keepers must have."""

    image: LocalImage
    platforms: tuple[str, ...]


def plan_copies(view: View, image: LocalImage, facts: CopyFacts, now_ns: int) -> CopyPlan:
    """Return the next state of an image. Without a change of the facts, it stays equal."""
    return _Planner(view, image, facts).plan(now_ns)


class _Planner:
    def __init__(self, view: View, image: LocalImage, facts: CopyFacts) -> None:
        self._view = view
        self._image = image
        self._facts = facts
        self._scope = find_scope(view, image)
        self._holder_ids = sorted(facts.holders, key=self._rank_holder)
        self._up_ids = [id_ for id_ in self._holder_ids if is_reachable(view.nodes.get(id_))]
        self._platforms = {platform for id_ in self._up_ids for platform in facts.holders[id_]}
        self._full_ids = [id_ for id_ in self._holder_ids if facts.holders[id_] >= self._platforms]
        eligible = (id_ for id_ in self._full_ids if self._may_keep(view.nodes.require(id_)))
        self._copy_ids = [*eligible][:WANTED_COPIES]

    def plan(self, now_ns: int) -> CopyPlan:
        view, old = self._view, self._image
        others = self._full_ids or self._holder_ids
        holder_ids = [*dict.fromkeys([*self._copy_ids, *others])][:_MAX_STORED_HOLDERS]
        image = replace(
            old,
            platforms=sorted(self._platforms.union(old.platforms)),
            keeper_ids=sorted(self._copy_ids),
            holder_ids=sorted(holder_ids),
            holder_names=sorted(get_node_name(view, id_) for id_ in holder_ids) or old.holder_names,
            problem="",
            is_stalled=False,
        )
        is_short = len(self._copy_ids) < WANTED_COPIES and not self._is_only_node()
        if is_short:
            image = self._plan_missing_copies(image)
        elif lost := sorted({*image.platforms} - self._platforms):
            problem = f"no node that is up has it for {', '.join(lost)}"
            image = replace(image, problem=problem, is_stalled=True)
        if is_short or image.problem:  # a node that is down may return with the best copy
            kept_ids = {*image.keeper_ids, *(id_ for id_ in old.keeper_ids if id_ in holder_ids)}
            image = replace(
                image, keeper_ids=sorted(kept_ids), short_since_ns=old.short_since_ns or now_ns
            )
        else:
            image = replace(image, short_since_ns=0)
        return CopyPlan(image, tuple(sorted(self._platforms)))

    def _plan_missing_copies(self, image: LocalImage) -> LocalImage:
        facts = self._facts
        if not self._up_ids:
            keeper_ids = [*image.holder_ids, *sorted(facts.untagged_ids)[:WANTED_COPIES]]
            problem = explain_absence(self._view, image)
            return replace(image, keeper_ids=keeper_ids, problem=problem, is_stalled=True)
        image = replace(image, keeper_ids=[*self._copy_ids, *self._list_source_ids()])
        if all(node_id in facts.portless_ids for node_id in self._up_ids):
            name = get_node_name(self._view, self._up_ids[0])
            problem = f"{name} has its image-peer-port turned off"
            return replace(image, problem=problem, is_stalled=True)
        nodes = self._view.nodes.scan()
        candidates = [n for n in nodes if n.id not in self._copy_ids and self._may_keep(n)]
        if not candidates:
            scope = "" if self._scope is None else ", belongs to its scope"
            problem = f"no other node is up, is not drained{scope} and runs 0.4.0 or later"
            return replace(image, problem=problem, is_stalled=True)
        target_ids = self._choose_targets(candidates) if facts.may_fetch else []
        is_failing = all(node_id in facts.failures for node_id in target_ids)
        errors = sorted(
            f"{node.display_name}: {facts.failures[node.id].error}"
            for node in candidates
            if node.id in facts.failures
        )
        return replace(
            image,
            keeper_ids=[*image.keeper_ids, *target_ids],
            problem=f"the copy failed on {errors[0]}" if errors and is_failing else "",
        )

    def _choose_targets(self, candidates: Collection[Node]) -> list[str]:
        facts = self._facts
        waiting_ids = {
            id_ for id_, failure in facts.failures.items() if failure.retry_s > facts.now_s
        }
        is_paused = len(waiting_ids) >= _MAX_WAITING_NODES
        ready = (
            node
            for node in candidates
            if node.id not in waiting_ids and (not is_paused or node.id in self._image.keeper_ids)
        )
        missing_count = WANTED_COPIES - len(self._copy_ids)
        return [node.id for node in nsmallest(missing_count, ready, key=self._rank_target)]

    def _list_source_ids(self) -> set[str]:
        """Return a node for each platform, with as few nodes as possible."""
        holders = self._facts.holders
        fullest = sorted(self._up_ids, key=lambda id_: -len(holders[id_]))
        return {next(id_ for id_ in fullest if name in holders[id_]) for name in self._platforms}

    def _is_only_node(self) -> bool:
        """Return whether the image is on the one node that its services could ever use."""
        usable = (node for node in self._view.nodes.scan() if self._is_usable(node))
        return (first := next(usable, None)) is not None and (
            next(usable, None) is None and first.id in self._copy_ids
        )

    def _is_usable(self, node: Node) -> bool:
        is_in_scope = self._scope is None or may_run_on(self._scope, node)
        return is_in_scope and bool(node.description.Hostname) and has_engine(node.description)

    def _may_keep(self, node: Node) -> bool:
        return counts_as_copy(node) and has_engine_0_4(node) and self._is_usable(node)

    def _rank_holder(self, node_id: str) -> tuple[object, ...]:
        image = self._image
        return (
            not is_reachable(self._view.nodes.get(node_id)),
            node_id in self._facts.portless_ids,
            node_id not in image.keeper_ids,
            node_id not in image.holder_ids,
            self._spread(node_id),
        )

    def _rank_target(self, node: Node) -> tuple[object, ...]:
        failure = self._facts.failures.get(node.id)
        return (
            node.id not in self._image.keeper_ids,
            0 if failure is None else failure.attempts,
            node.status.State != NodeState.READY,
            node.id not in self._facts.holders,
            node.id not in self._facts.running_ids,
            self._spread(node.id),
        )

    def _spread(self, node_id: str) -> int:
        """Rank the nodes by repository: releases of one image share most of their layers."""
        return crc32(f"{node_id} {self._image.repository}".encode())
