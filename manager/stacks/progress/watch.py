"""The watch period: judge a release for some minutes after its deploy (`skep.auto-rollback`).

    WATCHING ─ the period ends ─► PASSED
        ├─ crashes, errors ─────► FAILED       the revision goes from DEPLOYED to ROLLING_BACK
        ├─ it ends while requests fail that the release is not blamed for ─► CANCELLED
        └─ a newer revision, or another command changes a service ─► CANCELLED

The revision is DEPLOYED meanwhile, so it holds up no other command. It keeps its baseline and its
author's entitlements, so its rollback is that of a failed deploy (../rollback/undo.py).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.orchestrator.core.updater import has_unfinished_update
from manager.releases.judge import DOUBT_NS, OUTAGE_DETECTION_NS, Judgment, Ruling
from manager.releases.policies import WATCH
from manager.rollouts.core.evidence import judge_service, list_ongoing_errors
from manager.services.core.spec_diff import is_same_release
from manager.stacks.core.hotfix import list_written_services
from manager.stacks.core.members import take_snapshot, with_network_names
from manager.stacks.progress.requests import TrafficProblems, collect_errors, find_ongoing_errors
from manager.stacks.rules import read_revision_rules
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision, WatchPeriod
from manager.state.queries.rollouts import active_rollout, stable_service
from manager.state.queries.stacks import list_services
from skep.api.labels.table.rollouts import AUTO_ROLLBACK
from skep.api.types.deploys.stacks import WatchState
from skep.api.types.tasks import TaskSpec
from skep.process.times import MINUTE_NS

_MAX_DELAY_NS: Final = DOUBT_NS + MINUTE_NS
"""A verdict that comes later than this after the period's end would surprise the operators."""


class WatchVerdict(Struct, frozen=True):
    """The next state of a watch period. `service_id` is the service that has failed."""

    state: WatchState
    reason: str = ""
    service_id: str = ""


def with_release_checks(
    tx: Transaction, revision: StackRevision, replaced: StackRevision | None
) -> StackRevision:
    """Return a new revision with its watch period, and the failures that it is not to blame for.

    A rollback gets neither: undoing it would bring back the release that a user has rejected.
    """
    rules = read_revision_rules(tx, revision)
    specs = (saved.spec for saved in revision.snapshot.services.values())
    watch_ns = max((AUTO_ROLLBACK.read(spec.Labels) for spec in specs), default=0)
    if (
        not rules.stores_watch
        or revision.restored_number
        or (not watch_ns and not rules.judges_whole_release)
    ):
        return revision
    known = {
        service.spec.Name: list_ongoing_errors(tx, service, tx.now_ns)
        for service in list_services(tx, revision.stack)
        if service.job is None
    }
    if replaced is not None:  # its tasks are not those of the baseline
        written = list_written_services(replaced)
        known |= {name: replaced.known_failures.get(name, []) for name in written}
        watch_ns = 0 if replaced.restored_number else watch_ns
    known = {name: errors for name, errors in known.items() if errors}
    return replace(revision, judges_release=True, known_failures=known, watch_ns=watch_ns)


def begin_watch(tx: Transaction, revision: StackRevision) -> StackRevision:
    """Return a revision that has just been deployed, in its watch period. Call it before pruning.

    A first deploy is not watched, since its rollback would remove the stack.
    """
    earlier = [s for s in list_services(tx, revision.stack) if s.id not in revision.created_ids]
    if not earlier:
        return revision
    pruned = {service.spec.Name for service in earlier if service.id in revision.pruned_ids}
    saved = {n: s for n, s in take_snapshot(tx, revision.stack).services.items() if n in pruned}
    return replace(
        revision,
        watch=WatchPeriod(started_ns=tx.now_ns, ends_ns=tx.now_ns + revision.watch_ns),
        baseline=replace(revision.baseline, services=saved | revision.baseline.services),
        inherited_names=sorted({*list_written_services(revision), *pruned}),
    )


def judge_watch(
    view: View | Transaction,
    revision: StackRevision,
    problems: TrafficProblems,
    now_ns: int,
    *,
    leader_since_ns: int,
) -> WatchVerdict:
    """Judge a release that is being watched."""
    watch = revision.watch
    assert watch is not None
    services = {service.spec.Name: service for service in list_services(view, revision.stack)}
    if change := next(_iter_other_changes(view, revision, services), ""):
        return WatchVerdict(WatchState.CANCELLED, change)
    if now_ns > watch.ends_ns + _MAX_DELAY_NS:
        return WatchVerdict(WatchState.CANCELLED, "the managers had no leader at its end")
    # A new leader needs some time to learn the traffic.
    has_doubt = now_ns < leader_since_ns + 2 * OUTAGE_DETECTION_NS
    judged = {name: service for name, service in services.items() if _is_judged(revision, service)}
    for name, service in judged.items():
        judgment = _judge(view, revision, service, problems, now_ns)
        if judgment.ruling is Ruling.FAIL:
            reason = f"service {name}: {judgment.message}"
            return WatchVerdict(WatchState.FAILED, reason, service.id)
        has_doubt = has_doubt or judgment.ruling is Ruling.HOLD
    if now_ns < watch.ends_ns + (DOUBT_NS if has_doubt else 0):
        return WatchVerdict(WatchState.WATCHING)
    for name, service in judged.items():
        if problem := find_ongoing_errors(problems, service, now_ns):
            reason = f"service {name} is failing, perhaps not because of this release"
            return WatchVerdict(WatchState.CANCELLED, f"{reason}: {problem.message}")
    return WatchVerdict(WatchState.PASSED)


def end_watch(
    revision: StackRevision, state: WatchState, reason: str, now_ns: int
) -> StackRevision:
    """Return a revision whose watch period has ended."""
    assert revision.watch is not None
    return replace(
        revision, watch=replace(revision.watch, state=state, reason=reason, ends_ns=now_ns)
    )


def _iter_other_changes(
    view: View | Transaction, revision: StackRevision, services: Mapping[str, Service]
) -> Iterator[str]:
    """Describe the changes that a rollback would overwrite. Scaling and rotations are none."""
    deployed = revision.snapshot.services
    for name in sorted({*revision.inherited_names, *deployed}):
        service = services.get(name)
        if service is None:
            yield from [f"another command removed service {name}"] if name in deployed else []
        elif name not in deployed:  # the deploy has pruned it
            yield f"another command created service {name}"
        elif not is_same_release(with_network_names(view, service.spec), deployed[name].spec):
            yield f"another command updated service {name}"


def _judge(
    view: View | Transaction,
    revision: StackRevision,
    service: Service,
    problems: TrafficProblems,
    now_ns: int,
) -> Judgment:
    specs = _list_judged_specs(view, service)
    errors = collect_errors(view, revision, service, problems, now_ns)
    return judge_service(
        view, revision, service, WATCH, now_ns, is_judged=lambda t: t.spec in specs, errors=errors
    )


def _is_judged(revision: StackRevision, service: Service) -> bool:
    is_changed = service.spec.Name in revision.inherited_names
    return service.job is None and (is_changed or bool(AUTO_ROLLBACK.read(service.spec.Labels)))


def _list_judged_specs(view: View | Transaction, service: Service) -> list[TaskSpec]:
    """Return the specs of the release's tasks. An update in the period is a rotation or a restart.

    A canary's crash aborts its own rollout, which takes a wrong value back.
    """
    if rollout := active_rollout(view, service.id):
        return [stable_service(view, service, rollout).spec.TaskTemplate]
    previous = service.previous_spec if has_unfinished_update(service) else None
    specs = filter(None, (service.spec, previous))
    return [spec.TaskTemplate for spec in specs if is_same_release(spec, service.spec)]
