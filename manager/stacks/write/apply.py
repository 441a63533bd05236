"""Write a whole stack into a transaction: a new spec, or an earlier snapshot."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence

from msgspec.structs import replace

from manager.gateway.core.admission import GatewayPortTaken, HostTaken
from manager.networks.operations import add_network, parse_network_request
from manager.secrets.kinds import CONFIG, SECRET
from manager.services.core.backup_admission import review_backups
from manager.services.core.standby_admission import review_standby_copies
from manager.services.references import check_image_exists
from manager.stacks.checks.hidden_files import report_hidden_files
from manager.stacks.core.admission import check_project, iter_unsatisfiable_dependencies
from manager.stacks.core.dependency_graph import disable_gate_restarts
from manager.stacks.core.history import get_settings
from manager.stacks.core.hotfix import find_replaced, with_rotated_baseline
from manager.stacks.core.members import list_networks, list_secrets_and_configs
from manager.stacks.credentials.secrets import (
    add_registry_auth_hazards,
    find_rotations,
    keep_credentials,
)
from manager.stacks.credentials.variables import keep_variables, review_variables
from manager.stacks.rules import read_rules
from manager.stacks.write.changeset import Changeset
from manager.stacks.write.claims import check_new_services, prepare_volume_claims
from manager.stacks.write.data_copies import plan_data_copies
from manager.stacks.write.environments import enter_environment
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
from manager.state.core.secret_references import list_secret_and_config_ids, replace_version_ids
from manager.state.objects.config import Config
from manager.state.objects.network import Network
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.stack import SavedService, StackSnapshot
from manager.state.queries.secret_versions import get_original_name, is_older_version
from manager.state.queries.stacks import list_services
from manager.upgrades.core.features import HOTFIXES
from skep.api.errors import Conflict
from skep.api.field_changes import diff_values
from skep.api.ids import new_object_id
from skep.api.labels.guards import describe_kept_guards, keep_guards
from skep.api.labels.table.secrets import SEALED
from skep.api.types.cluster_networks import IPAMOptions, NetworkSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.stacks import StackDefaults, StackDeployRequest


def apply_spec(changeset: Changeset, request: StackDeployRequest) -> StackDeployRequest:
    """Write the objects of a stack's spec, and return the request with defaults applied.

    Objects that are not in the spec are marked for pruning, but not removed yet.
    """
    spec = request.Spec
    enter_environment(changeset, request)
    if request.Defaults is not None:
        read_rules(changeset.tx, changeset.stack, request.Defaults).require_defaults()
    if request.Replace or request.SkipCanary:
        changeset.rules.require(HOTFIXES)
    if running := find_replaced(changeset.tx, request):
        changeset.replaced = with_rotated_baseline(changeset.tx, running)
    if request.Defaults is not None and request.Defaults is not changeset.defaults:
        _switch_defaults(changeset, request.Defaults)
    request = replace(request, Spec=mount_image_volumes(changeset, request.Spec))
    report_hidden_files(changeset, request.Spec.Services)
    if changeset.rules.runs_gates_once:
        request = replace(request, Spec=disable_gate_restarts(request.Spec))
    request = review_variables(changeset, request)
    if stopped := _prepare_services(changeset, request.Spec.Services, prunes=request.Prune):
        services = [*stopped, *request.Spec.Services]
        request = replace(request, Spec=replace(request.Spec, Services=services))
    write_objects(changeset, request)
    check_new_services(changeset)
    add_registry_auth_hazards(changeset, request)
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
            changeset.warn(kind, name, ["it is not in the file, and stays: --prune removes it"])
    _check_dependencies(changeset)
    _check_backups(changeset, [service.Name for service in spec.Services])
    plan_data_copies(changeset, request.DataFrom)
    return request


def _prepare_services(
    changeset: Changeset, specs: Sequence[ServiceSpec], *, prunes: bool
) -> list[ServiceSpec]:
    """Prepare the claims of new specs, and return the specs that stop renamed services."""
    writers = prepare_volume_claims(changeset, specs, prunes=prunes)
    return stop_renamed_services(changeset, specs, writers, prunes=prunes)


def _switch_defaults(changeset: Changeset, defaults: StackDefaults) -> None:
    if not get_settings(changeset.tx, changeset.stack).IsNew:
        changeset.warnings.append(
            f"stack {changeset.stack} switches from the defaults {changeset.defaults} to "
            f"{defaults}; a rollback does not switch it back"
        )
    changeset.rules = read_rules(changeset.tx, changeset.stack, defaults)


def write_objects(changeset: Changeset, request: StackDeployRequest) -> None:
    """Write the objects of a request, which covers the whole stack or one step of its deploy.

    Later steps call this function directly, with a request that `apply_spec` has prepared.
    """
    spec = request.Spec
    changeset.restores_secrets = request.RestoreSecrets
    if request.Project is not None and changeset.rules.stores_project:
        check_project(request.Project)
        changeset.project = request.Project
    elif changeset.project is not None and changeset.rules.stores_project:
        changeset.warnings.append(
            f"stack {changeset.stack} was deployed by a newer `skep`. This client may give its "
            "services other folders and files, and shows no hazards: upgrade it"
        )
    changeset.skips_canary = request.SkipCanary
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
    defer_smoke_tests(changeset)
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

    snapshot = keep_variables(changeset, keep_credentials(changeset, snapshot))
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


def apply_baseline(
    changeset: Changeset, baseline: StackSnapshot, since_ns: int, *, has_succeeded: bool
) -> None:
    """Undo the deploy that started at `since_ns`. Guards, and later rotations, stay in effect.

    has_succeeded:  the release has served, so a rotation that a service has taken back has failed.
    """
    rotated = find_rotations(changeset.tx, baseline, since_ns)

    def write(changeset: Changeset, saved: SavedService) -> None:
        present, new_ids = changeset.tx.services.find(name=saved.spec.Name), rotated
        if present is not None and has_succeeded:
            used_ids = list_secret_and_config_ids(present.spec.TaskTemplate)
            new_ids = {old: new for old, new in rotated.items() if old not in used_ids}
        template = replace_version_ids(saved.spec.TaskTemplate, new_ids)
        spec = replace(saved.spec, TaskTemplate=template)
        if present is None:
            restore_service(changeset, replace(saved, spec=spec))
            return
        guarded = keep_guards(present.spec, spec)
        restore_service(changeset, replace(saved, spec=guarded))
        notes = describe_kept_guards(present.spec.Labels, spec.Labels, guarded.Labels)
        changeset.notes += [(f"service {spec.Name}", note) for note in notes]

    _restore_dependencies(changeset, baseline, since_ns)
    _write_services(changeset, baseline.services.values(), write)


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


def _check_dependencies(changeset: Changeset) -> None:
    if changeset.errors:  # a refused service would look like a missing dependency
        return
    for watched in changeset.watched:
        service = changeset.tx.services.require(watched.id)
        problems = iter_unsatisfiable_dependencies(changeset.tx, service)
        changeset.errors += [f"service {watched.name}: {problem}" for problem in problems]


def _check_backups(changeset: Changeset, service_names: Collection[str]) -> None:
    if not changeset.errors:  # a refused service would still have its old labels
        removed_names = changeset.list_pruned_services()
        for review in (review_backups, review_standby_copies):
            errors, warnings = review(changeset.tx, service_names, removed_names)
            changeset.errors += errors
            changeset.warnings += warnings
