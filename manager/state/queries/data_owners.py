"""Find the scope that owns the data which outlives a stack, such as its snapshots.

A stack's name can pass to another scope, so this data belongs to the identity of a scope.
"""

from __future__ import annotations

from collections.abc import Mapping

from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.access import ACCESS_SETTINGS_ID, NO_SCOPE, AccessSettings
from manager.state.queries.previews import get_preview_id
from manager.state.queries.scopes import find_stack_scope
from manager.state.queries.volume_ids import is_same_volume
from manager.state.refs import get_cluster
from skep.api.stack_patterns import StackMap
from skep.api.types.data.volume_steps import Snapshot
from skep.process.times import from_api_time


def has_scope_identities(state: View | Transaction) -> bool:
    """Return whether all managers can store identities. Until then, data follows its stack."""
    return state.schema >= FIELDS[AccessSettings]["former_scopes"]


def get_access_settings(state: View | Transaction) -> AccessSettings:
    """Return the stored settings, or blank ones before the first policy."""
    return state.access_settings.get(ACCESS_SETTINGS_ID) or AccessSettings(id=ACCESS_SETTINGS_ID)


def get_scope_id(state: View | Transaction, stack: str) -> str:
    """Return the identity of a stack's present scope, or `NO_SCOPE`."""
    scope = find_stack_scope(state, stack)
    return NO_SCOPE if scope is None else scope.identity


def get_scope_tag(state: View | Transaction, stack: str) -> str:
    """Return the `ScopeID` of a stack's next snapshot."""
    scope = find_stack_scope(state, stack)
    return scope.identity if scope and has_scope_identities(state) else ""


def find_scope_at(state: View | Transaction, stack: str, time_ns: int) -> str:
    """Return the identity of a stack's scope at a time. Its first scope gets all earlier data."""
    formers = get_access_settings(state).former_scopes
    scope_ids = (f.scope_id for f in formers if time_ns <= f.until_ns and f.covers(stack))
    return next(scope_ids, "") or get_scope_id(state, stack)


def find_snapshot_scope(state: View | Transaction, snapshot: Snapshot) -> str:
    """Return the identity of the scope that owns a snapshot, or `NO_SCOPE`."""
    if snapshot.ClusterID != get_cluster(state.clusters).id:  # its identities mean nothing here
        return get_scope_id(state, snapshot.Owner)
    time_ns = from_api_time(snapshot.Time)
    # Nodes before 0.5.0 neither write nor list the tag.
    scope_id = snapshot.ScopeID or find_scope_at(state, snapshot.Owner, time_ns)
    for handover in get_access_settings(state).handovers:
        source = handover.stack, handover.volume, handover.from_scope_id
        if source == (snapshot.Owner, snapshot.Volume, scope_id) and time_ns <= handover.until_ns:
            scope_id = handover.to_scope_id
    return scope_id


def is_left_behind(state: View | Transaction, snapshot: Snapshot) -> bool:
    """Return whether a snapshot belongs to another scope than its stack does now."""
    return find_snapshot_scope(state, snapshot) != get_scope_id(state, snapshot.Owner)


def is_of_earlier_stack(state: View | Transaction, snapshot: Snapshot) -> bool:
    """Return whether a preview has begun or ended under the name of a snapshot's stack since."""
    return snapshot.PreviewID != get_preview_id(state, snapshot.Owner)


def is_snapshot_of(state: View | Transaction, snapshot: Snapshot, stack: str) -> bool:
    """Return whether a snapshot is of `stack`'s volume, and not a namesake's or a former team's."""
    if snapshot.Owner == stack and is_of_earlier_stack(state, snapshot):
        return False
    scope_id = get_scope_id(state, stack)
    if scope_id == NO_SCOPE and snapshot.Owner == stack:  # no team can reach this volume
        return True
    return find_snapshot_scope(state, snapshot) == scope_id and (
        is_left_behind(state, snapshot)
        or is_same_volume(state, snapshot.Volume, stack, snapshot.Owner)
    )


def map_inherited_indexes(state: View | Transaction) -> Mapping[str, int]:
    """Return, for each stack that has changed scopes, the last log entry before the change."""
    indexes: dict[str, int] = {}
    for former in get_access_settings(state).former_scopes:
        indexes |= {entry: StackMap(indexes).get(entry, -1) for entry in former.exceptions}
        indexes[former.stack] = former.until_index
    return StackMap(indexes)
