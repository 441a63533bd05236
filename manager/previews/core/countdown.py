"""Count a preview's time to live down, as etcd does with the checkpoints of a lease.

A leader measures how long it has seen one stored value, and subtracts that only from the same
value. The time that a lost leader has not stored is counted again, so an expiry can only be late.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.state.core.leader_time import TOLERANCE_NS
from manager.state.core.transaction import Transaction
from manager.state.objects.preview import Preview
from manager.state.queries.previews import list_previews
from manager.state.queries.stacks import find_latest
from skep.process.times import MINUTE_NS, SECOND_NS

_MIN_INTERVAL_NS: Final = 5 * SECOND_NS
_MAX_INTERVAL_NS: Final = 10 * MINUTE_NS
_INTERVAL_DIVISOR: Final = 10


def renew_preview(tx: Transaction, stack: str) -> None:
    """Give a preview its whole time to live again; do nothing for another stack."""
    latest = find_latest(tx, stack)
    if latest and latest.environment and latest.preview and not latest.preview.is_ending:
        preview = replace(latest.preview, renewals=latest.preview.renewals + 1)
        preview = with_remaining(preview, latest.environment.TTL, tx.now_ns)
        tx.stack_revisions.update(replace(latest, preview=preview))


def renew_previews(tx: Transaction) -> None:
    """Renew all previews in a restored cluster, whose backup may lack their last deploys."""
    for stack in list_previews(tx):
        renew_preview(tx, stack)


def with_remaining(preview: Preview, remaining_ns: int, now_ns: int) -> Preview:
    """Return a preview that has this much time left."""
    return replace(preview, remaining_ns=remaining_ns, expires_ns=now_ns + remaining_ns)


def compute_delay_ns(preview: Preview, elapsed_ns: int, now_ns: int) -> int:
    """Return the time until the next checkpoint, which is due at once if the shown date is off."""
    if abs(now_ns + preview.remaining_ns - elapsed_ns - preview.expires_ns) > TOLERANCE_NS:
        return 0
    interval_ns = max(preview.remaining_ns // _INTERVAL_DIVISOR, _MIN_INTERVAL_NS)
    return min(interval_ns, _MAX_INTERVAL_NS, preview.remaining_ns) - elapsed_ns
