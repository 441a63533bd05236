"""Split a rollout's traffic between the canary and the stable tasks.

Requests are routed by canary weight (`share`, a percentage), or by a matching header or cookie.
Sticky sessions keep each user on the same version.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from manager.rollouts.core.machine import needs_smoke_test
from manager.state.objects.rollout import Rollout
from manager.state.queries.rollouts import is_kept_for_inspection
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.rollouts import (
    ROLLOUT_COOKIE,
    ROLLOUT_HEADER,
    ROLLOUT_STICKY,
    STICKY_COOKIE,
)
from skep.api.types.gateway import Split


def current_period(rollout: Rollout) -> str:
    """Return the current period: the key under which the nodes count the rollout's requests.

    A new period starts whenever the canary weight changes or the rollout is resumed.
    """
    return f"{rollout.canary}-{rollout.share}-{rollout.attempt_started_ns:x}"


def is_period_of(rollout: Rollout, period: str) -> bool:
    """Return whether a period belongs to this rollout, rather than to an earlier one."""
    return period.startswith(f"{rollout.canary}-")


def is_sticky(labels: Mapping[str, str]) -> bool:
    """Return whether sticky sessions are on, which pin each user to the canary or stable side."""
    try:
        return ROLLOUT_STICKY.parse_text(labels.get(ROLLOUT_STICKY.name, "off")) is not None
    except InvalidSpec:  # the analysis's wider margins are the safe choice
        return True


def build_split(rollout: Rollout, labels: Mapping[str, str], canaries: Collection[str]) -> Split:
    """Return the traffic split of an active rollout; `canaries` are the canary task ids."""
    try:
        header, cookie, sticky = (
            label.parse_text(labels[label.name]) if label.is_set(labels) else None
            for label in (ROLLOUT_HEADER, ROLLOUT_COOKIE, ROLLOUT_STICKY)
        )
    except InvalidSpec:  # older releases did not validate the labels
        header = cookie = sticky = None
    # No request is routed to a version that has failed, or has not passed its smoke test.
    is_matching_disabled = is_kept_for_inspection(rollout) or needs_smoke_test(rollout)
    return Split(
        period=current_period(rollout),
        share=rollout.share,
        canaries=tuple(sorted(canaries)),
        matches=() if is_matching_disabled else tuple(filter(None, (header, cookie))),
        sticky=sticky,
        sets_sticky_cookie=sticky == STICKY_COOKIE,
        salt=f"{rollout.id[:8]}{rollout.canary}",
    )
