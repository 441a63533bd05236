"""Roll the secrets of a group back together, so that a certificate keeps its key."""

from __future__ import annotations

from manager.secrets.core.history import list_versions
from manager.secrets.core.names import get_original_name, is_older_version
from manager.secrets.vault.core.groups import find_members, is_current_synced, parse_member
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret


def list_rollback_siblings(tx: Transaction, current: Secret, target: Secret) -> list[Secret]:
    """Return the older versions that the group's other secrets had when `target` was replaced."""
    if not is_current_synced(current) or not target.records:
        return []
    name = get_original_name(current)
    replaced_ns = min(
        record.created_ns
        for version in list_versions(tx.secrets, name)
        for record in version.records
        if record.number > target.records[-1].number
    )
    siblings = []
    for other in sorted(find_members(tx, parse_member(current)[0]).keys() - {name}):
        earlier = {
            record.number: version
            for version in list_versions(tx.secrets, other)
            for record in version.records
            if record.created_ns < replaced_ns
        }
        if earlier and is_older_version(sibling := earlier[max(earlier)]) and sibling.spec.Data:
            siblings.append(sibling)
    return siblings
