"""Find the labels and endpoints that a deploy has set, and that another command has removed.

The usual cause is `docker stack deploy`, which ignores `x-skep`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackSnapshot
from manager.state.queries.stacks import list_revisions, list_services
from skep.api.labels.guards import list_ports
from skep.api.labels.registry import find_label
from skep.api.labels.table.http import HTTP_HOST
from skep.api.labels.table.services import BUILD_RECORDS, BUILDS
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import ServiceSpec

# Their labels describe an image, so they rightly go with it.
_BUILD_TOPICS: Final = (BUILDS, BUILD_RECORDS)
_UNDONE_STATES: Final = (DeployState.ROLLED_BACK, DeployState.SUPERSEDED)


def get_deployed_snapshot(view: View | Transaction, stack: str) -> StackSnapshot:
    """Return a stack as last deployed. It is empty while a deploy or a rollback is unfinished."""
    later_ns = None
    for revision in reversed(list_revisions(view, stack)):
        # A deploy records the changes of other commands as a revision, in its own transaction.
        is_record = revision.meta.created_ns == later_ns
        if revision.state is DeployState.DEPLOYED and not is_record:
            return revision.snapshot
        if revision.state not in (*_UNDONE_STATES, DeployState.DEPLOYED):
            break
        later_ns = revision.meta.created_ns
    return StackSnapshot()


def list_lost_endpoints(view: View | Transaction, stack: str) -> list[str]:
    """Return the host names and published ports of a stack's last deploy that it now lacks."""
    saved = get_deployed_snapshot(view, stack).services.values()
    deployed = _name_endpoints(service.spec for service in saved)
    return sorted(deployed - _name_endpoints(s.spec for s in list_services(view, stack)))


def _name_endpoints(specs: Iterable[ServiceSpec]) -> set[str]:
    names: set[str] = set()
    for spec in specs:
        names.update(rule.name + rule.path for rule in HTTP_HOST.read(spec.Labels))
        for port in list_ports(spec):
            assigned = f"{port.TargetPort} of {spec.Name}"
            fixed = f"{port.PublishedPort}/{port.Protocol or 'tcp'}"
            names.add(f"port {fixed if port.PublishedPort else assigned}")
    return names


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
