"""Write a whole stack into a transaction: a new spec, or an earlier snapshot."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence

from msgspec.structs import replace

from manager.gateway.core.admission import GatewayPortTaken, HostTaken
from manager.networks.operations import add_network, parse_network_request
from manager.secrets.kinds import CONFIG, SECRET
from manager.services.references import check_image_exists
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.dependency_graph import disable_gate_restarts
from manager.stacks.core.members import list_networks, list_secrets_and_configs
from manager.stacks.credentials.variables import review_variables
from manager.stacks.write.claims import check_new_services, prepare_volume_claims
from manager.stacks.write.image_volumes import mount_image_volumes
from manager.stacks.write.renames import stop_renamed_services
from manager.stacks.write.secrets_and_configs import (
    check_new_versions,
    get_kind,
    put_secret_or_config,
    restore_secret_or_config,
)
from manager.stacks.write.services import (
    defer_smoke_tests,
    put_service,
    restore_service,
    with_current_secrets_and_configs,
)
from manager.state.objects.config import Config
from manager.state.objects.network import Network
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.stack import SavedService, StackSnapshot
from manager.state.queries.secret_versions import get_original_name, is_older_version
from manager.state.queries.stacks import list_services
from skep.api.errors import Conflict
from skep.api.field_changes import diff_values
from skep.api.ids import new_object_id
from skep.api.labels.table.secrets import SEALED
from skep.api.types.cluster_networks import IPAMOptions, NetworkSpec
from skep.api.types.deploys.stacks import StackDeployRequest
from skep.api.types.services import ServiceSpec


def apply_spec(changeset: Changeset, request: StackDeployRequest) -> StackDeployRequest:
    """Write the objects of a stack's spec, and return the request as it was written.

    Objects that are not in the spec are marked for pruning, but not removed yet.
    """
    spec = mount_image_volumes(changeset, request.Spec)
    if changeset.rules.runs_gates_once:
        spec = disable_gate_restarts(spec)
    services = review_variables(changeset, spec.Services)
    # Claims must see the final specs, and a renamed service must stop before its successor starts.
    stopped = _prepare_services(changeset, services, prunes=request.Prune)
    written = replace(request, Spec=replace(spec, Services=[*stopped, *services]))
    write_objects(changeset, written)
    check_new_services(changeset)
    _prune(changeset, request)
    return written


def _prune(changeset: Changeset, request: StackDeployRequest) -> None:
    spec = request.Spec
    leftover_ids = [] if changeset.replaced is None else changeset.replaced.created_ids
    declared = {
        *(("service", service.Name) for service in spec.Services),
        *(("network", n) for n in (*(n.Name for n in spec.Networks), *spec.ExternalNetworks)),
        *(("secret", n) for n in (*(s.Name for s in spec.Secrets), *spec.ExternalSecrets)),
        *(("config", n) for n in (*(c.Name for c in spec.Configs), *spec.ExternalConfigs)),
    }
    for kind, name, object_id in _list_members(changeset):
        # Always prune the services and networks of a superseded deploy: they were never released.
        is_leftover = kind in ("service", "network") and object_id in leftover_ids
        if (kind, name) not in declared and (request.Prune or is_leftover):
            _mark_for_pruning(changeset, kind, name, object_id)
        elif (kind, name) not in declared and kind == "service":
            text = "it is not in the file or its active profiles, and stays: --prune removes it"
            changeset.warn(kind, name, [text])


def _prepare_services(
    changeset: Changeset, specs: Sequence[ServiceSpec], *, prunes: bool
) -> list[ServiceSpec]:
    """Prepare the claims of new specs, and return the specs that stop renamed services."""
    writers = prepare_volume_claims(changeset, specs, prunes=prunes)
    return stop_renamed_services(changeset, specs, writers, prunes=prunes)


def write_objects(
    changeset: Changeset, request: StackDeployRequest, planned: Sequence[ServiceSpec] = ()
) -> None:
    """Write the objects of a request, which covers the whole stack or one step of its deploy.

    planned:  for a step, the specs that the stack has after its last step.
    """
    spec = request.Spec
    for network in spec.Networks:
        with changeset.attempt("network", network.Name):
            labels = changeset.with_namespace(network.Labels)
            network_spec, warning = parse_network_request(
                replace(network, Labels=labels), changeset.rules.level
            )
            changeset.warn("network", network.Name, [warning])
            _put_network(changeset, network_spec)
    for secret in spec.Secrets:
        with changeset.attempt("secret", secret.Name):
            put_secret_or_config(changeset, SECRET, secret)
    for config in spec.Configs:
        with changeset.attempt("config", config.Name):
            put_secret_or_config(changeset, CONFIG, config)
    sealed_names = (secret.Name for secret in spec.Secrets if SEALED.is_set(secret.Labels))
    if changeset.errors and not all(changeset.tx.secrets.find(name=n) for n in sealed_names):
        return  # each service would report the rejected secret as missing
    services = [SavedService(s, request.RegistryAuth.get(s.Name, "")) for s in spec.Services]
    _write_services(changeset, services, put_service)
    defer_smoke_tests(changeset, planned)
    check_new_versions(changeset)


def apply_snapshot(changeset: Changeset, snapshot: StackSnapshot) -> None:
    """Restore a stack to an earlier revision. External secrets keep their newest versions."""

    def write(changeset: Changeset, saved: SavedService) -> None:
        spec = with_current_secrets_and_configs(changeset.tx, saved.spec)
        current = changeset.tx.services.find(name=spec.Name)
        check_image_exists(changeset.tx, current or Service(id="", owner=changeset.stack), spec)
        if current is not None and changeset.rules.keeps_force_update:
            # Keep the current ForceUpdate: restoring it would needlessly restart tasks.
            force_update = current.spec.TaskTemplate.ForceUpdate
            spec = replace(spec, TaskTemplate=replace(spec.TaskTemplate, ForceUpdate=force_update))
        restore_service(changeset, replace(saved, spec=spec))

    _restore_dependencies(changeset, snapshot, changeset.tx.now_ns)
    specs = [saved.spec for saved in snapshot.services.values()]
    stopped = _prepare_services(changeset, specs, prunes=True)
    _write_services(changeset, [SavedService(spec, "") for spec in stopped], put_service)
    _write_services(changeset, snapshot.services.values(), write)
    check_new_versions(changeset)
    tx = changeset.tx
    versions: list[Secret | Config] = [
        version
        for saved in snapshot.contents
        if (version := tx.secrets.get(saved.id) or tx.configs.get(saved.id))
    ]
    kept = {
        *(("service", name) for name in snapshot.services),
        *(("network", network.Name) for network in snapshot.networks),
        *((get_kind(version).table.kind, get_original_name(version)) for version in versions),
    }
    for kind, name, object_id in _list_members(changeset):
        if (kind, name) not in kept:
            _mark_for_pruning(changeset, kind, name, object_id)


def apply_baseline(changeset: Changeset, baseline: StackSnapshot, since_ns: int) -> None:
    """Undo the writes of the deploy that started at `since_ns`. Later rotations stay in effect."""
    _restore_dependencies(changeset, baseline, since_ns)
    _write_services(changeset, baseline.services.values(), restore_service)


def _restore_dependencies(changeset: Changeset, snapshot: StackSnapshot, since_ns: int) -> None:
    for network in snapshot.networks:
        with changeset.attempt("network", network.Name):
            _put_network(changeset, network)
    for saved in snapshot.contents:
        with changeset.attempt("secret or config", saved.id):
            restore_secret_or_config(changeset, saved, max(since_ns, saved.replaced_ns))


def _write_services(
    changeset: Changeset,
    services: Iterable[SavedService],
    write: Callable[[Changeset, SavedService], None],
) -> None:
    """Write services. Retry host name conflicts last, as another service may release the name."""
    deferred = []
    for saved in services:
        with changeset.attempt("service", saved.spec.Name):
            try:
                write(changeset, saved)
            except (HostTaken, GatewayPortTaken):  # raised before any write
                deferred.append(saved)
    for saved in deferred:
        with changeset.attempt("service", saved.spec.Name):
            write(changeset, saved)


def _put_network(changeset: Changeset, spec: NetworkSpec) -> None:
    network = changeset.tx.networks.find(name=spec.Name)
    if network is None:
        network = Network(id=new_object_id(), spec=spec)
        changeset.warn("network", spec.Name, add_network(changeset.tx, network))
        changeset.created_ids.append(network.id)
        changeset.record("network", spec.Name, "create")
    elif not changeset.owns(network.spec.Labels):
        raise Conflict("a network outside the stack has this name: mark it as external")
    elif paths := ", ".join(_list_differing_paths(network.spec, spec)):
        warning = f"a network cannot change, and keeps its {paths}: give it a new name"
        changeset.warn("network", spec.Name, [warning])


def _list_differing_paths(stored: NetworkSpec, declared: NetworkSpec) -> list[str]:
    # Any subnet suits a file that names none, such as the subnet that `--load-swarm` has kept.
    if not (declared.IPAMOptions and declared.IPAMOptions.Configs):
        stored = replace(stored, IPAMOptions=None)
    fields = diff_values(_strip_generated_fields(stored), _strip_generated_fields(declared))
    return [field.Path for field in fields]


def _strip_generated_fields(spec: NetworkSpec) -> NetworkSpec:
    """Return a network's spec without the fields that clients and the allocator fill in."""
    ipam = IPAMOptions(Configs=(spec.IPAMOptions or IPAMOptions()).Configs)
    return replace(spec, IPAMOptions=ipam, IPv6Enabled=spec.IPv6Enabled or bool(ipam.Configs))


def _list_members(changeset: Changeset) -> Collection[tuple[str, str, str]]:
    """Return (kind, name, id) for each stack object, except older secret and config versions."""
    tx, stack = changeset.tx, changeset.stack
    current = [v for v in list_secrets_and_configs(tx, stack) if not is_older_version(v)]
    return [
        *(("service", service.spec.Name, service.id) for service in list_services(tx, stack)),
        *(("network", network.spec.Name, network.id) for network in list_networks(tx, stack)),
        *((get_kind(version).table.kind, version.spec.Name, version.id) for version in current),
    ]


def _mark_for_pruning(changeset: Changeset, kind: str, name: str, object_id: str) -> None:
    changeset.pruned_ids.append(object_id)
    changeset.record(kind, name, "remove")
