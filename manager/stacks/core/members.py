"""Find the objects of a stack, and take a snapshot of them."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from manager.orchestrator.core.kept_secrets import keeps_secrets, with_canary_secrets
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.network import Network
from manager.state.objects.secret import Secret
from manager.state.objects.stack import SavedContent, SavedService, StackSnapshot
from manager.state.queries.rollouts import active_rollout, stable_service
from manager.state.queries.secret_versions import is_older_version
from manager.state.queries.stacks import list_services
from skep.api.labels.autoscale import is_scaled_automatically
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec

Specs = Mapping[str, ServiceSpec]
"""The specs of a stack's services, by name."""


def list_networks(view: View | Transaction, stack: str) -> list[Network]:
    """Return a stack's networks, sorted by name."""
    networks = view.networks.by(label=f"{NAMESPACE_LABEL}={stack}")
    return sorted(networks, key=lambda network: network.spec.Name)


def list_secrets_and_configs(view: View | Transaction, stack: str) -> list[Secret | Config]:
    """Return all versions of a stack's secrets and configs, sorted by name."""
    label = f"{NAMESPACE_LABEL}={stack}"
    versions: list[Secret | Config] = [*view.secrets.by(label=label), *view.configs.by(label=label)]
    return sorted(versions, key=lambda version: version.spec.Name)


def take_snapshot(
    view: View | Transaction,
    stack: str,
    *,
    without_ids: Collection[str] = (),
    uses_stable_specs: bool = False,
) -> StackSnapshot:
    """Return a snapshot of a stack's current objects; its `contents` are secrets and configs.

    uses_stable_specs: save the stable spec of a service in a rollout, instead of its canary spec.
    """
    services = {}
    for service in list_services(view, stack):
        rollout = active_rollout(view, service.id) if uses_stable_specs else None
        saved = service if rollout is None else stable_service(view, service, rollout)
        if rollout is not None and keeps_secrets(view, service):
            # Secret rotations apply to both stable and canary tasks.
            saved = replace(saved, spec=with_canary_secrets(view, service.spec, saved.spec))
        if service.id not in without_ids:
            spec = with_network_names(view, saved.spec)
            services[spec.Name] = SavedService(spec, saved.registry_auth)
    return StackSnapshot(
        services=services,
        networks=[net.spec for net in list_networks(view, stack) if net.id not in without_ids],
        contents=[
            SavedContent(version.id, version.spec.Labels)
            for version in list_secrets_and_configs(view, stack)
            if version.id not in without_ids and not is_older_version(version)
        ],
    )


def with_network_names(view: View | Transaction, spec: ServiceSpec) -> ServiceSpec:
    """Return a stored spec with network names instead of ids."""

    def rename(attachments: list[NetworkAttachmentConfig]) -> list[NetworkAttachmentConfig]:
        return [
            replace(attachment, Target=network.spec.Name)
            if (network := view.unfiltered.networks.get(attachment.Target))
            else attachment
            for attachment in attachments
        ]

    template = replace(spec.TaskTemplate, Networks=rename(spec.TaskTemplate.Networks))
    return replace(spec, TaskTemplate=template, Networks=rename(spec.Networks))


def is_server(spec: ServiceSpec) -> bool:
    """Return whether a service is meant to have running tasks, and is no job."""
    return (
        spec.Mode.ReplicatedJob is None
        and spec.Mode.GlobalJob is None
        and not is_scaled_to_zero(spec)
    )


def is_scaled_to_zero(spec: ServiceSpec) -> bool:
    """Return whether a service has no replicas, and no autoscaler that would add one."""
    replicated = spec.Mode.Replicated
    return replicated is not None and replicated.Replicas == 0 and not is_scaled_automatically(spec)
