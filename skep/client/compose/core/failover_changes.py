"""Show the fields that `skep.failover` expands to as the one line that the user has changed."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from skep.api.labels.table.databases import FAILOVER
from skep.api.labels.table.services import BUILD_RECORD_KEYS
from skep.api.types.deploys.stacks import FieldChange
from skep.client.compose.core.failover import (
    DATA_SUFFIX,
    MEMBER_LABELS,
    STATE_PATH,
    STOP_GRACE_PERIOD_NS,
)
from skep.client.compose.core.failover_conflicts import get_secret_key

_CONTAINER: Final = "TaskTemplate.ContainerSpec."
_MARKER: Final = f"{_CONTAINER}Env.SKEP_MEMBER_SLOT"
_IMAGE: Final = f"{_CONTAINER}Image"
_PATHS: Final = frozenset(
    {
        *(f"Labels.{key}" for key in (*MEMBER_LABELS, *BUILD_RECORD_KEYS)),
        f"{_CONTAINER}Command",
        *(f"{_CONTAINER}Env.SKEP_MEMBER_{name}" for name in ("SERVICE", "SLOT", "SECRET_FILE")),
        "TaskTemplate.Placement.MaxReplicas",
    }
)
_PREFIXES: Final = (
    "Mode.Replicated",
    f"{_CONTAINER}Healthcheck.",
    "TaskTemplate.Placement.Platforms",
)


def fold_failover(service: str, fields: Sequence[FieldChange]) -> list[FieldChange]:
    """Return a service's changes with one for failover, if that is turned on or off.

    The line for the image stays, unless it only names the members' build, which has its own line.
    """
    marker = next((f for f in fields if f.Path == _MARKER and None in (f.Old, f.New)), None)
    if marker is None:
        return [*fields]
    is_on = marker.Old is None
    forward = [
        field if is_on else FieldChange(field.Path, field.New, field.Old) for field in fields
    ]
    targets = (f.Path for f in forward if f.New == STATE_PATH and f.Path.endswith("].Target"))
    items = (
        f"{_CONTAINER}Secrets[{get_secret_key(service)}].",
        *(path.removesuffix("Target") for path in targets),
    )
    switch = ("false", "true") if is_on else ("true", "false")
    return [
        FieldChange(f"Labels.{FAILOVER}", *switch),
        *(
            field
            for field, on in zip(fields, forward, strict=True)
            if not (_is_expanded(on, items) or (is_on and field.Path == _IMAGE))
        ),
    ]


def _is_expanded(field: FieldChange, items: tuple[str, ...]) -> bool:
    """Return whether failover makes a change. `items` begin the paths of its secret and mount."""
    return (
        field.Path in _PATHS
        or field.Path.startswith(_PREFIXES)
        or (field.Old is None and field.Path.startswith(items))
        or field.New == f"{field.Old}{DATA_SUFFIX}"
        or (field.Path, field.New) == (f"{_CONTAINER}StopGracePeriod", str(STOP_GRACE_PERIOD_NS))
    )
