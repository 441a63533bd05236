"""Key rotation. Each step is stored by the node or in Raft, so either may crash at any time.

    1. the leader sets `needs_new_key`       on schedule, or by `skep wireguard rotate`
    2. the node announces its next key       all nodes receive it
    3. the leader approves that key          while all nodes that may carry traffic confirm it
    4. the node uses it, and announces that  all nodes drop the old key

The approval is not stored. It ends when a peer's daemon goes away, since only a daemon can move a
peer's address to the new key.
"""

from __future__ import annotations

from typing import Final

from manager.state.objects.node import NodeWireGuard
from manager.wireguard.core.progress import Members, list_broken, list_unconfirmed
from manager.wireguard.core.reports import Observed

# Every switch is a message to every node, so large clusters switch in about this many groups.
_GROUP_COUNT: Final = 20


def is_key_due(member: NodeWireGuard, interval_ns: int | None, now_ns: int) -> bool:
    """Return whether a node has used its key for the whole interval."""
    if interval_ns is None or not member.public_key:
        return False
    return now_ns - member.key_created_ns >= interval_ns


def approve_keys(members: Members, observed: Observed) -> dict[str, str]:
    """Return the next keys that may be used now, by node id."""
    next_keys = sorted(
        (id_, member.stored.next_public_key)
        for id_, member in members.items()
        if member.stored.next_public_key and id_ in observed.reports
    )
    if not next_keys or list_unconfirmed(members, observed, observed.key_version):
        return {}
    # An interface that could not be updated may lack the next keys, and still carry traffic.
    broken = (observed.reports[member.node.id] for member in list_broken(members, observed))
    if any(report.content.Implementation for report in broken):
        return {}
    return dict(next_keys[: max(1, len(members) // _GROUP_COUNT)])
