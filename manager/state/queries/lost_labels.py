"""Find the labels that a deploy has set, and that an update outside a deploy has removed.

The usual cause is `docker stack deploy`, which ignores `x-skep`.
"""

from __future__ import annotations

from typing import Final

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackSnapshot
from manager.state.queries.stacks import find_deployed, list_revisions
from skep.api.labels.registry import find_label
from skep.api.labels.table.services import BUILD_RECORDS, BUILDS
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import ServiceSpec

# Their labels describe an image, so they rightly go with it.
_BUILD_TOPICS: Final = (BUILDS, BUILD_RECORDS)
_UNDONE_STATES: Final = (DeployState.ROLLED_BACK, DeployState.SUPERSEDED)


def get_deployed_snapshot(view: View | Transaction, stack: str) -> StackSnapshot:
    """Return a stack as last deployed. It is empty while a deploy or a rollback is unfinished."""
    if (deployed := find_deployed(view, stack)) is None:
        return StackSnapshot()
    later = (r for r in list_revisions(view, stack) if r.number > deployed.number)
    return deployed.snapshot if all(r.state in _UNDONE_STATES for r in later) else StackSnapshot()


def find_lost_labels(deployed: StackSnapshot, spec: ServiceSpec) -> set[str]:
    """Return the keys of the user's settings that a service or its mounts had, and now lack."""
    if (saved := deployed.services.get(spec.Name)) is None:
        return set()
    before, after = _map_labels(saved.spec), _map_labels(spec)
    return {
        key
        for target in before.keys() & after.keys()
        for key in before[target].keys() - after[target].keys()
        if (label := find_label(key)) and not label.is_internal and label.topic not in _BUILD_TOPICS
    }


def _map_labels(spec: ServiceSpec) -> dict[str, dict[str, str]]:
    """Map each mount's target to its volume's labels, and "" to the service's own."""
    container = spec.TaskTemplate.ContainerSpec
    return {"": spec.Labels} | {
        mount.Target: (mount.VolumeOptions and mount.VolumeOptions.Labels) or {}
        for mount in (container.Mounts if container else ())
    }
