"""Create and remove swarm-scoped networks."""

from __future__ import annotations

from msgspec.structs import replace

from manager.allocator.core.host_networks import iter_shadowed_networks, list_avoided_subnets
from manager.allocator.core.networks import allocate_network, has_ipv4, record_last_allocated
from manager.allocator.core.vips import is_on_ingress
from manager.networks.core.validate import check_network_spec
from manager.routing.env import ClusterEnv
from manager.services.core.ignored import list_ignored_network_fields
from manager.state.core.tables import NETWORKS
from manager.state.core.transaction import Transaction
from manager.state.objects.network import Network
from manager.state.objects.task import Task
from manager.state.queries.compatibility import get_level
from manager.state.queries.specs_in_use import specs_in_use
from manager.state.refs import resolve
from manager.upgrades.core.features import NODE_LOCAL_DRIVERS, FeatureUnavailable
from skep.api.cluster_errors import IngressUsed, NameConflict, NetworkUsed
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict, InvalidArgument
from skep.api.ids import new_object_id
from skep.api.labels.check import check_network_labels
from skep.api.labels.table.networks import OVERLAY_PORT
from skep.api.node_networks import is_node_local
from skep.api.types.cluster_networks import ClusterIPAMConfig, IPAMOptions, NetworkSpec
from skep.api.types.networks import IPAMConfig, NetworkCreateRequest, NetworkCreateResponse
from skep.api.types.objects import Driver
from skep.api.types.tasks import TaskState

INGRESS_NAME = "ingress"


class NetworkNameTaken(Conflict):
    """Another network of the cluster has this name."""

    def __init__(self, name: str) -> None:
        super().__init__(f"network with name {name} already exists")


class IngressExists(NameConflict):
    """A swarm can have only one ingress network."""

    def __init__(self, network_id: str) -> None:
        super().__init__(f"ingress network ({network_id}) is already present")


class Ipv4Required(InvalidArgument):
    """The network would get an IPv4 subnet although the request disables IPv4."""

    def __init__(self) -> None:
        super().__init__("IPv4 cannot be disabled in a Swarm scoped network")


async def create_network(env: ClusterEnv, request: NetworkCreateRequest) -> NetworkCreateResponse:
    """Create a network, and allocate its subnets and VXLAN ids (VNIs).

    Errors:  InvalidSpec, InternalLabel, Ipv4Required, NetworkNameTaken, IngressExists;
             SubnetOverlaps, PoolsExhausted, VnisExhausted, VniTaken; FeatureUnavailable.
    """
    spec, warning = parse_network_request(request, get_level(env.store.view()))
    network = Network(id=new_object_id(), spec=spec)
    overlaps = await env.store.update(lambda tx: add_network(tx, network))
    return NetworkCreateResponse(
        Id=network.id, Warning="; ".join(filter(None, [warning, *overlaps]))
    )


def parse_network_request(
    request: NetworkCreateRequest, level: CompatibilityLevel
) -> tuple[NetworkSpec, str]:
    """Validate a create request; return its spec and a warning. See `create_network` for errors."""
    spec = request_to_spec(request)
    check_network_spec(replace(spec, Scope=request.Scope))
    pools = request.IPAM.Config if request.IPAM is not None else None
    if is_node_local(spec) and any(pool.AuxiliaryAddresses for pool in pools or ()):
        raise InvalidArgument(
            "a swarm network cannot have auxiliary addresses: use --ip-range or --config-from"
        )
    if request.EnableIPv4 is False and has_ipv4(spec):
        raise Ipv4Required
    warnings = [check_network_labels(request, level), *list_ignored_network_fields(request, spec)]
    return spec, "; ".join(filter(None, warnings))


def add_network(tx: Transaction, network: Network) -> list[str]:
    """Create a network in a transaction; return its warnings. See `create_network` for errors."""
    spec = network.spec
    if is_node_local(spec) and tx.schema < NODE_LOCAL_DRIVERS.schema:
        raise FeatureUnavailable(NODE_LOCAL_DRIVERS)
    if any(spec.Name == other.spec.Name for other in tx.networks.by(name=spec.Name)):
        raise NetworkNameTaken(spec.Name)
    if spec.Ingress:
        for other in tx.networks:
            if other.spec.Ingress:
                raise IngressExists(other.id)
    cluster = next(iter(tx.clusters))
    nodes = list(tx.nodes.scan())
    created = tx.networks.create(
        allocate_network(network, list(tx.networks.scan()), cluster, list_avoided_subnets(nodes))
    )
    tx.clusters.update(record_last_allocated(cluster, created))
    overlaps = iter_shadowed_networks([created], nodes, cluster.address_pools)
    warnings = [overlap.describe() for overlap in overlaps]
    port = OVERLAY_PORT.find(spec.DriverConfiguration.Options if spec.DriverConfiguration else {})
    if port is not None and port != OVERLAY_PORT.find(created.driver_state.Options):
        warnings.append(f'label "{OVERLAY_PORT}" has no effect: the swarm has a --data-path-port')
    return warnings


def new_ingress_network() -> Network:
    """Return the ingress network of a new swarm."""
    spec = NetworkSpec(
        Name=INGRESS_NAME, Ingress=True, DriverConfiguration=Driver(Name="overlay"), Scope="swarm"
    )
    return Network(id=new_object_id(), spec=spec)


def request_to_spec(request: NetworkCreateRequest) -> NetworkSpec:
    """Convert a create request to a network spec."""
    ipam = None
    if request.IPAM is not None:
        driver = Driver(Name=request.IPAM.Driver or "default", Options=request.IPAM.Options or {})
        configs = [_to_ipam_config(pool) for pool in request.IPAM.Config or []]
        ipam = IPAMOptions(Driver=driver, Configs=[pool for pool in configs if pool.Subnet])
    return NetworkSpec(
        Name=request.Name,
        Labels=request.Labels or {},
        DriverConfiguration=Driver(
            Name=request.Driver or "overlay", Options=dict(request.Options or {})
        ),
        IPv6Enabled=bool(request.EnableIPv6),
        Internal=request.Internal,
        Attachable=request.Attachable,
        Ingress=request.Ingress,
        IPAMOptions=ipam,
        ConfigFrom=request.ConfigFrom
        if request.ConfigFrom and request.ConfigFrom.Network
        else None,
        Scope=request.Scope or "swarm",
    )


def _to_ipam_config(config: IPAMConfig) -> ClusterIPAMConfig:
    return ClusterIPAMConfig(
        Subnet=config.Subnet or "", Range=config.IPRange or "", Gateway=config.Gateway or ""
    )


async def remove_network(env: ClusterEnv, ref: str) -> None:
    """Remove a network that no service, running task or unfinished update needs.

    Errors:  NoSuchNetwork, AmbiguousRef, NetworkUsed, IngressUsed.
    """
    await env.store.update(lambda tx: delete_network(tx, resolve(NETWORKS, tx.networks, ref)))


def delete_network(tx: Transaction, network: Network) -> None:
    """Remove a network in a transaction. Errors: NetworkUsed, IngressUsed."""
    for service in tx.services:
        for spec in specs_in_use(tx, service):
            if network.spec.Ingress and is_on_ingress(spec):
                raise IngressUsed(service.id)
            attachments = (*spec.TaskTemplate.Networks, *spec.Networks)
            if any(attachment.Target == network.id for attachment in attachments):
                raise NetworkUsed(network.id, "service", service.id)
    for task in tx.tasks.by(network=network.id):
        if _needs_network(task, tx):
            raise NetworkUsed(network.id, "task", task.id)
    tx.networks.remove(network.id)


def _needs_network(task: Task, tx: Transaction) -> bool:
    """Return whether a task still needs the network; tasks of removed services do not."""
    if task.one_off is not None:  # a one-off task is stopped rather than blocking a prune
        return False
    if task.status.State > TaskState.RUNNING or task.desired_state > TaskState.COMPLETE:
        return False
    service = tx.services.get(task.service_id) if task.service_id else None
    return service is None or not service.is_removed
