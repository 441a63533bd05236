"""Keep a client's rollout behind the new versions of its dependencies (dependencies.py).

    the dependency's new version     the client's rollout
    has a smaller share              waits at the start of its step
    is still baking                  keeps baking
    has failed, and is paused        gives up its traffic, and repeats its step later
    is rolled back                   fails

The last two apply only to a version that is not younger than the client's, which may rely on it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from manager.orchestrator.core.dependencies import awaits_update, find_wait, list_predecessors
from manager.orchestrator.core.dirty import differs_beyond_versions
from manager.orchestrator.core.immediate import has_rollback_status
from manager.orchestrator.core.update_state import is_changing
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import FULL_SHARE, Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.queries.revisions import get_revision, revisions_of
from manager.state.queries.rollouts import active_rollout, is_kept_for_inspection
from skep.api.labels.table.services import Condition
from skep.api.labels.tasks import has_same_tasks
from skep.api.types.services import ServiceSpec


class RolloutLimit(NamedTuple):
    """What a dependency demands of a client's rollout; nothing if all fields have their defaults.

    wait:          why the rollout must not begin its step, or end its bake.
    is_withdrawn:  the canary must not keep its traffic either.
    failure:       why the rollout fails.
    """

    wait: str = ""
    is_withdrawn: bool = False
    failure: str = ""


def find_rollout_limit(view: View | Transaction, client: Service, rollout: Rollout) -> RolloutLimit:
    """Return the strictest limit that a dependency sets for an active rollout."""
    limits = [
        _find_limit(view, client, rollout, dependency.name, service)
        for dependency, service in list_predecessors(view, client)
    ]
    limit = max(filter(any, limits), key=lambda x: (bool(x.failure), x.is_withdrawn), default=None)
    if limit is None and limits and rollout.state is RolloutState.STARTING:
        wait = find_wait(view, client)  # a step without traffic needs its tasks too
        return RolloutLimit(wait.reason if wait.awaited_id else "")
    return limit or RolloutLimit()


def _find_limit(
    view: View | Transaction, client: Service, rollout: Rollout, name: str, service: Service
) -> RolloutLimit:
    canary = get_revision(view, client, rollout.canary)
    started_ns = canary.meta.created_ns
    is_rotation = _has_same_code(canary.spec, get_revision(view, client, rollout.stable).spec)
    if is_rotation and all(r.meta.created_ns != started_ns for r in revisions_of(view, service.id)):
        return RolloutLimit()  # a new secret relies on no new version, unless it has caused that
    is_same = has_same_tasks if is_rotation else _has_same_code
    if _is_undone(view, service, rollout, started_ns, is_same):
        cause = service.update_status.Message if service.update_status else ""
        return RolloutLimit(failure=f"its dependency {name} was rolled back: {cause}")
    if not is_changing(view, service):
        return RolloutLimit()
    if (other := active_rollout(view, service.id)) is None:
        is_behind = awaits_update(view, client, service, Condition.HEALTHY)
        must_wait = is_behind and _get_needed_share(rollout)
        return RolloutLimit(f"the new tasks of {name} to be healthy" if must_wait else "")
    is_older = get_revision(view, service, other.canary).meta.created_ns <= started_ns
    if is_older and is_kept_for_inspection(other):
        return RolloutLimit(f"the failed rollout of {name} to be resumed", is_withdrawn=True)
    return RolloutLimit(_describe_lead(rollout, other, name))


def _describe_lead(rollout: Rollout, other: Rollout, name: str) -> str:
    """Return what a rollout must wait for, so that it does not pass another; "" if nothing."""
    needed_share = _get_needed_share(rollout)
    if needed_share and rollout.state is not RolloutState.STARTING:
        return f"the rollout of {name} to complete"
    return f"the rollout of {name} to reach {needed_share} %" if other.share < needed_share else ""


def _get_needed_share(rollout: Rollout) -> int:
    """Return the share that a rollout is about to take, or to keep for good; otherwise 0."""
    if rollout.state is not RolloutState.STARTING:
        return FULL_SHARE if rollout.share == FULL_SHARE else 0
    if rollout.is_single_node:  # its canary replaces the only task
        return 0 if rollout.share else FULL_SHARE
    share = rollout.steps[rollout.step].share
    return share if share > rollout.share else 0


def _is_undone(
    view: View | Transaction,
    service: Service,
    rollout: Rollout,
    started_ns: int,
    is_same: Callable[[ServiceSpec, ServiceSpec], bool],
) -> bool:
    """Return whether a dependency has gone back behind the version that it had at `started_ns`."""
    revisions = revisions_of(view, service.id)
    known = [revision.spec for revision in revisions if revision.meta.created_ns <= started_ns]
    return (
        has_rollback_status(service)
        and any(is_same(service.spec, spec) for spec in known)
        and not is_same(service.spec, known[-1])
        # A user who resumes the rollout has seen the failure.
        and revisions[-1].meta.created_ns >= rollout.attempt_started_ns
    )


def _has_same_code(one: ServiceSpec, other: ServiceSpec) -> bool:
    return not differs_beyond_versions(one, other)
