"""Check that a service's references exist, and that its published ports are free."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import astuple, replace

from manager.access.admission.core import references
from manager.access.core.findings import check_socket_grant
from manager.allocator.core.ports import get_port_key
from manager.gateway.core.admission import check_hosts
from manager.gateway.core.option_admission import check_options
from manager.routing.env import ClusterEnv
from manager.secrets.core.label_references import check_named_secrets, collect_referring_labels
from manager.secrets.core.reload_admission import check_variable_templates
from manager.secrets.core.variables import check_variable_values
from manager.state.core.endpoint_keys import list_port_keys
from manager.state.core.node_local import NODE_LOCAL_DRIVERS
from manager.state.core.query import View
from manager.state.core.tables import NETWORKS
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.cluster_network import find_network
from manager.state.queries.images import get_image
from manager.state.queries.local_images import describe_missing_image
from manager.state.queries.mounts import list_mounts
from manager.state.queries.secret_versions import get_original_name
from manager.state.queries.specs_in_use import find_services_by_endpoint, specs_in_use
from manager.state.refs import resolve
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.cluster_errors import IngressAttachment, PublishedPortTaken, ReferencesMissing
from skep.api.errors import Conflict, Forbidden
from skep.api.labels.ingress import health_ports
from skep.api.node_networks import find_predefined_network
from skep.api.types.cluster_networks import NetworkAttachmentConfig, PortConfig, PublishMode
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec

_Port = tuple[str, int]
"""A protocol and a published port number."""


class LocalNetwork(Forbidden):
    """The network is local-scoped, so it cannot connect tasks on different nodes."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"The network {name} cannot be used with services. Only networks scoped to the swarm "
            "can be used, such as those created with the overlay driver."
        )


def resolve_networks(tx: View | Transaction, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with network ids instead of names.

    Errors:  NoSuchNetwork, AmbiguousRef, LocalNetwork, IngressAttachment.
    """
    template = spec.TaskTemplate
    if not spec.Networks and not template.Networks:
        return spec
    return replace(
        spec,
        Networks=_resolve_attachments(tx, spec.Networks),
        TaskTemplate=replace(template, Networks=_resolve_attachments(tx, template.Networks)),
    )


def authorize_secret_use(env: ClusterEnv, spec: ServiceSpec) -> None:
    """Authorize the use of secrets and configs early, so that later errors cannot leak details."""
    if env.rights is not UNRESTRICTED:
        references.check_new_secrets_and_configs(env.store.view(), env.rights, spec)


def check_references(tx: Transaction, spec: ServiceSpec) -> None:
    """Reject references to missing networks, secrets or configs; both id and name must match.

    Errors:  ReferencesMissing; InvalidSpec, if a label names an invalid secret, role or scope,
             or if an environment variable cannot be read from its secret.
    """
    stored = tx.services.find(name=spec.Name)
    stored_labels = {} if stored is None else collect_referring_labels(stored.spec)
    check_named_secrets(tx, collect_referring_labels(spec), stored_labels)
    check_socket_grant(tx, spec, stored)
    check_options(tx, spec, stored)
    if attachments := (*spec.TaskTemplate.Networks, *spec.Networks):
        _check_networks_exist(tx, attachments)
    container = spec.TaskTemplate.ContainerSpec
    if container is None:
        return
    if container.Secrets or container.Configs:
        _check_secrets_and_configs(tx, container)
    check_variable_values(tx, spec)
    check_variable_templates(tx, spec)


def _check_networks_exist(tx: Transaction, attachments: Iterable[NetworkAttachmentConfig]) -> None:
    targets = [attachment.Target for attachment in attachments]
    if missing := [id_ for id_ in targets if find_network(tx, id_) is None]:
        raise ReferencesMissing("network", missing)


def _check_secrets_and_configs(tx: Transaction, container: ContainerSpec) -> None:
    secrets = [(reference.SecretID, reference.SecretName) for reference in container.Secrets]
    if missing := [
        name for id_, name in secrets if _get_reference_name(tx.secrets.get(id_)) != name
    ]:
        raise ReferencesMissing("secret", missing)
    configs = [(config.ConfigID, config.ConfigName) for config in container.Configs]
    if missing := [
        name for id_, name in configs if _get_reference_name(tx.configs.get(id_)) != name
    ]:
        raise ReferencesMissing("config", missing)


def _get_reference_name(stored: Secret | Config | None) -> str | None:
    return None if stored is None else get_original_name(stored)


def list_mount_type_warnings(tx: Transaction, task: TaskSpec) -> list[str]:
    """Warn of mounts that name a cluster volume, but would get a node-local volume."""
    return [
        f"the mount at {mount.Target} uses a volume of each node, not the cluster volume "
        f"{mount.Source}: give the mount the type cluster"
        for mount in list_mounts(task)
        if mount.Type == "volume" and mount.Source and tx.volumes.find(name=mount.Source)
    ]


def check_ports(tx: Transaction, spec: ServiceSpec, service_id: str) -> None:
    """Reject ingress ports and gateway host names that another service already uses.

    Host-mode ports may be shared: the scheduler places their tasks on different nodes.
    Errors:  PublishedPortTaken, HostTaken, GatewayPortTaken.
    """
    check_hosts(tx, spec, service_id)
    ports = [] if spec.EndpointSpec is None else spec.EndpointSpec.Ports
    if not (ports := [*ports, *health_ports(spec)]):
        return
    service = tx.services.get(service_id)
    # Skip the ports that the service already holds: they were checked earlier.
    allocated = set() if service is None else set(map(astuple, service.endpoint.Ports))
    ports = [port for port in ports if astuple(port) not in allocated]
    ingress_ports = {
        get_port_key(port) for port in ports if port.PublishedPort and not _is_host_mode(port)
    }
    host_ports = {
        get_port_key(port) for port in ports if port.PublishedPort and _is_host_mode(port)
    }
    if not ingress_ports and not host_ports:
        return
    keys = list_port_keys(number for _, number in ingress_ports | host_ports)
    for other in find_services_by_endpoint(tx, keys, service_id):
        _check_port_conflicts(tx, other, ingress_ports, host_ports)


def _check_port_conflicts(
    tx: Transaction, other: Service, ingress_ports: set[_Port], host_ports: set[_Port]
) -> None:
    for port in _list_published_ports(tx, other):
        key = get_port_key(port)
        if _is_host_mode(port):
            if key in ingress_ports:
                raise PublishedPortTaken(
                    port.PublishedPort, other.spec.Name, other.id, "a host-published"
                )
        elif key in ingress_ports or key in host_ports:
            raise PublishedPortTaken(port.PublishedPort, other.spec.Name, other.id, "an ingress")


def _list_published_ports(tx: Transaction, service: Service) -> Iterable[PortConfig]:
    """Return the ports that a service publishes now, or would publish after a rollback."""
    ports = [*service.endpoint.Ports]
    for spec in specs_in_use(tx, service):
        ports += [] if spec.EndpointSpec is None else spec.EndpointSpec.Ports
        ports += health_ports(spec)
    return (port for port in ports if port.PublishedPort)


def _is_host_mode(port: PortConfig) -> bool:
    return port.PublishMode == PublishMode.HOST


def _resolve_attachments(
    tx: View | Transaction, attachments: list[NetworkAttachmentConfig]
) -> list[NetworkAttachmentConfig]:
    return [
        replace(
            attachment,
            Target=find_predefined_network(attachment.Target)
            or _resolve_network_id(tx, attachment.Target),
        )
        for attachment in attachments
    ]


def _resolve_network_id(tx: View | Transaction, ref: str) -> str:
    network = resolve(NETWORKS, tx.networks, ref)
    if network.spec.Ingress:
        raise IngressAttachment(network.spec.Name)
    driver = network.spec.DriverConfiguration
    if driver is not None and driver.Name in NODE_LOCAL_DRIVERS and network.spec.Scope == "local":
        raise LocalNetwork(network.spec.Name)
    return network.id


def check_image_exists(tx: Transaction, service: Service, spec: ServiceSpec) -> None:
    """Reject a rollback to a local image that is on no node that is up. Errors: Conflict."""
    is_new = get_image(spec.TaskTemplate) != get_image(service.spec.TaskTemplate)
    if is_new and (problem := describe_missing_image(tx, service, spec.TaskTemplate)):
        raise Conflict(problem)
