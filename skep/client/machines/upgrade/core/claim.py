"""The claim: a label of the swarm that names the only node that may be restarting.

The swarm's version makes each change of the label atomic, in all releases. A claim never expires.
Another run may take it over, but only for the same node, so it first sees that node come back.

While there is a claim, the heartbeat period is long: the managers would otherwise replace the
tasks of a node that takes more than 15 seconds to restart.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from skep.api.errors import Conflict
from skep.api.types.cluster.machines import CLAIM_LABEL, CLAIM_VALUE, LONG_HEARTBEAT_NS

Spec = Mapping[str, Any]


class Claim(Struct, frozen=True):
    """A node's upgrade by one run of the command, and the heartbeat period to return to."""

    node_id: str
    run_id: str
    heartbeat_ns: int


class ClaimLost(Conflict):
    """Another run has changed the claim."""

    def __init__(self) -> None:
        super().__init__(
            "another `skep cluster upgrade` is at work on this cluster, so this one has stopped"
        )


def read_claim(spec: Spec) -> Claim | None:
    """Return the claim in a swarm's spec. Errors: Conflict if the label has another form."""
    value = (spec.get("Labels") or {}).get(CLAIM_LABEL)
    if not value:
        return None
    if match := CLAIM_VALUE.fullmatch(value):
        return Claim(match[1], match[2], int(match[3]))
    raise Conflict(
        f"the swarm's label {CLAIM_LABEL} is damaged: if no upgrade is running, clear it with "
        f"`skep cluster label {CLAIM_LABEL}=`"
    )


def check_claim(spec: Spec, run_id: str, seen: Claim | None) -> None:
    """Check that the claim is this run's, or the one that this run last saw. Errors: ClaimLost."""
    claim = read_claim(spec)
    if claim != seen and (claim is None or claim.run_id != run_id):
        raise ClaimLost


def add_claim(spec: Spec, node_id: str, run_id: str) -> Spec:
    """Return the spec with a claim for this node, and with the long heartbeat period."""
    period_ns = _get_usual_period_ns(spec)
    value = f"node={node_id} run={run_id} heartbeat={period_ns}"
    labels = {**(spec.get("Labels") or {}), CLAIM_LABEL: value}
    return _set_period({**spec, "Labels": labels}, max(period_ns, LONG_HEARTBEAT_NS))


def restore_heartbeat(spec: Spec) -> Spec:
    """Return the spec with the heartbeat period from before the claim."""
    return _set_period(spec, _get_usual_period_ns(spec))


def remove_claim(spec: Spec) -> Spec:
    """Return the spec as it was before the claim."""
    labels = {key: text for key, text in (spec.get("Labels") or {}).items() if key != CLAIM_LABEL}
    return {**restore_heartbeat(spec), "Labels": labels}


def _get_usual_period_ns(spec: Spec) -> int:
    """Return the user's period: that of the claim, unless the user has set another meanwhile."""
    period_ns: int = spec["Dispatcher"]["HeartbeatPeriod"]
    claim = read_claim(spec)
    return claim.heartbeat_ns if claim and period_ns == LONG_HEARTBEAT_NS else period_ns


def _set_period(spec: Spec, period_ns: int) -> Spec:
    return {**spec, "Dispatcher": {**spec["Dispatcher"], "HeartbeatPeriod": period_ns}}
