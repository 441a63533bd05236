"""Choose the backup to restore."""

from __future__ import annotations

from collections.abc import Sequence

from agent.data.restic.core.failures import PartialListing
from skep.api.errors import InvalidArgument, NotFound
from skep.api.types.data.cluster_backups import BackupChoice, ClusterSnapshot
from skep.process.times import MAX_SKEW_NS, SECOND_NS, from_api_time, to_api_time


def choose_backup(
    snapshots: Sequence[ClusterSnapshot], choice: BackupChoice, skipped: str = ""
) -> tuple[ClusterSnapshot, list[str]]:
    """Return the snapshot of the state to restore, and warnings.

    The state that was made last wins. A time selects by date alone, so that it can name any state.

    skipped:  names the snapshots that could not be read. Only an exact time then selects a state.
    Errors:   NotFound; InvalidArgument if the choice is ambiguous.
    """
    if skipped:
        snapshots = _select_named(snapshots, choice, PartialListing(skipped).message)
    states = _select_cluster(sorted((s for s in snapshots if s.IsState), key=_get_ns), choice)
    # Messages show whole seconds, and a user may pass such a time back.
    due = [s for s in states if not choice.AtNs or _truncate(_get_ns(s)) <= choice.AtNs]
    if not due:
        raise NotFound(f"no backup is that old: the oldest is from {describe_time(states[0])}")
    due = due if choice.AtNs else sorted(due, key=_get_order)
    usable = [state for state in due if state.IsComplete or choice.AllowMissingImages]
    problem = (
        f"the backup of {describe_time(due[-1])} lacks images: "
        "use --allow-missing-images to take it anyway"
    )
    if not usable:
        raise NotFound(problem)
    warnings = [] if usable[-1] is due[-1] else [problem]
    return usable[-1], warnings + _explain_order(usable)


def list_date_warnings(snapshot: ClusterSnapshot, now_ns: int) -> list[str]:
    """Warn of a backup from the future, unless its sequence shows that it was made last."""
    if snapshot.Sequence or _get_ns(snapshot) <= now_ns + MAX_SKEW_NS:
        return []
    return [
        f"the backup of {describe_time(snapshot)} is dated in the future, so one with an earlier "
        "date may be newer: `--at 1s` takes the newest that is dated in the past"
    ]


def describe_time(snapshot: ClusterSnapshot) -> str:
    """Return a snapshot's time in a form that `--at` accepts."""
    return to_api_time(_truncate(_get_ns(snapshot)))


def _explain_order(states: Sequence[ClusterSnapshot]) -> list[str]:
    last, latest = max(states, key=_get_order), max(states, key=_get_ns)
    if describe_time(last) == describe_time(latest):
        return []
    return [
        f"a wrong clock has dated a backup: the one of {describe_time(last)} was made after the "
        f"one of {describe_time(latest)}, and --at selects either"
    ]


def _get_order(snapshot: ClusterSnapshot) -> int:
    return snapshot.order


def _get_ns(snapshot: ClusterSnapshot) -> int:
    return from_api_time(snapshot.Origin.Time)


def _truncate(time_ns: int) -> int:
    return time_ns - time_ns % SECOND_NS


def _select_named(
    snapshots: Sequence[ClusterSnapshot], choice: BackupChoice, problem: str
) -> list[ClusterSnapshot]:
    states = [s for s in snapshots if s.IsState and s.Origin.ClusterID.startswith(choice.ClusterID)]
    if named := [s for s in states if _truncate(_get_ns(s)) == _truncate(choice.AtNs)]:
        return named
    if states:
        newest = describe_time(max(states, key=_get_order))
        problem += f". To take the newest readable backup anyway, add --at {newest}"
    raise InvalidArgument(problem)


def _select_cluster(states: list[ClusterSnapshot], choice: BackupChoice) -> list[ClusterSnapshot]:
    if not states:
        raise NotFound(
            "the repository has no backup of a cluster: check its address; "
            "`skep cluster backup --repository` writes one"
        )
    selected = [s for s in states if s.Origin.ClusterID.startswith(choice.ClusterID)]
    if len({state.Origin.ClusterID for state in selected}) == 1:
        return selected
    newest = {state.Origin.ClusterID: describe_time(state) for state in states}
    clusters = ", ".join(f"{id_} (last backup {time})" for id_, time in sorted(newest.items()))
    raise InvalidArgument(f"choose one of the repository's clusters with --cluster: {clusters}")
