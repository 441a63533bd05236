"""Admission checks for a canary or blue-green rollout.

Reject a spec that would make the stable tasks unreachable, and warn about likely mistakes.
"""

from __future__ import annotations

from collections.abc import Iterator

from manager.allocator.core.vips import get_network_attachments
from manager.orchestrator.core.replicated import get_replicas
from manager.state.core.node_local import NODE_LOCAL_NETWORKS
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.queries.releases import name_revision
from manager.state.queries.revisions import revisions_of
from manager.state.queries.rollouts import find_started_rollout, stable_service
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.autoscale import is_scaled_automatically
from skep.api.labels.tasks import has_same_template
from skep.api.types.cluster_networks import EndpointSpec, PublishMode, ResolutionMode
from skep.api.types.services import ServiceSpec


def admit_rollout(tx: Transaction, service: Service, previous: Rollout | None) -> list[str]:
    """Check the rollout that an update has just started, if any; return warnings for the user.

    previous: the service's last rollout before the update.
    Errors:  InvalidSpec.
    """
    rollout = find_started_rollout(tx, service.id, previous)
    if rollout is None:
        return []
    stable = stable_service(tx, service, rollout).spec
    _check_shared_endpoint(tx, stable, service.spec)
    warnings = []
    if rollout.is_single_node:
        warnings.append(
            "the service has no second node to keep the old version on: the new version gets all "
            "traffic from the first step on"
        )
    if not get_replicas(service.spec) and not is_scaled_automatically(service.spec):
        warnings.append(
            "the service has no replicas: its rollout waits until you scale it up, "
            f"or run `skep rollout complete {service.spec.Name}`"
        )
    if previous is not None and _retries_aborted_revision(tx, service, previous):
        warnings.append(
            f"this version was aborted as {name_revision(tx, service, previous.canary)}, "
            f"and is tried again: {previous.reason}"
        )
    return warnings


def _retries_aborted_revision(tx: Transaction, service: Service, previous: Rollout) -> bool:
    """Return whether a service has the same task template as its aborted rollout."""
    return previous.state is RolloutState.ABORTED and any(
        revision.number == previous.canary and has_same_template(revision.spec, service.spec)
        for revision in revisions_of(tx, service.id)
    )


def _check_shared_endpoint(tx: Transaction, stable: ServiceSpec, canary: ServiceSpec) -> None:
    """Reject a canary spec that removes a port, network or alias that the stable tasks use.

    Canary and stable tasks share the service's published ports, VIPs and DNS names, which are taken
    from the new spec as soon as the rollout starts.
    """
    canary_paths = set(_describe_access_paths(tx, canary))
    removed = next(
        (path for path in _describe_access_paths(tx, stable) if path not in canary_paths), None
    )
    if removed is not None:
        raise InvalidSpec(
            f"a canary or blue-green rollout cannot change or remove {removed}, because the old "
            "tasks still need it: make this change with the label skep.rollout.strategy=rolling"
        )


def _describe_access_paths(tx: Transaction, spec: ServiceSpec) -> Iterator[str]:
    """Describe the endpoint mode, and each ingress port, network and alias of a service."""
    endpoint = spec.EndpointSpec or EndpointSpec()
    yield f"the endpoint mode {endpoint.Mode or ResolutionMode.VIP}"
    for port in endpoint.Ports:
        if port.PublishMode != PublishMode.HOST:
            published = f"{port.PublishedPort}:" if port.PublishedPort else ""
            yield f"the published port {published}{port.TargetPort}/{port.Protocol or 'tcp'}"
    for attachment in get_network_attachments(spec):
        if attachment.Target not in NODE_LOCAL_NETWORKS:
            network = tx.networks.get(attachment.Target)
            name = attachment.Target if network is None else network.spec.Name
            yield f"the network {name}"
            yield from (f"the alias {alias} on the network {name}" for alias in attachment.Aliases)
