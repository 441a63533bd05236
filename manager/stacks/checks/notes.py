"""Build the plan's notes on the managers' guesses, and on what a cluster changes for a program.

Each note asks the function that makes the decision, so that the two cannot disagree.
"""

from __future__ import annotations

from collections.abc import Iterator

from manager.orchestrator.claims.core.consumers import build_consumer, needs_claim
from manager.orchestrator.claims.core.mounts import DataKind, list_data_mounts
from manager.orchestrator.core.overlap import (
    explain_no_overlap,
    find_shared_sources,
    has_several_replicas,
    holds_database,
    is_exclusive,
)
from manager.services.core.backup_mounts import list_labelled_mounts
from manager.services.core.backup_settings import merge_labels
from manager.services.core.databases import explain_recipe_stop
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.databases import find_service_database
from manager.state.queries.stacks import list_services
from skep.api.databases import find_declared_server, is_database_server
from skep.api.effective_config import compute_effective_config
from skep.api.labels.stop_delay import get_stop_delay_ns
from skep.api.labels.table.backups import BACKUP_DUMP, BACKUP_QUERY, BACKUP_STOP
from skep.api.labels.table.databases import DATABASE
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.table.networks import INGRESS_POLICY, PUBLISH_ADDRESS
from skep.api.labels.table.rollouts import ROLLOUT_STRATEGY
from skep.api.labels.table.services import MOVE_FLUSH, STOP_DELAY
from skep.api.recipes.declared import DeclaredDatabase
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.services import ServiceSpec


def iter_notes(comparison: Comparison) -> Iterator[Remark]:
    """Yield the notes of a stack whose volumes get homes."""
    if not comparison.rules.pins_volumes:
        return
    tx, stack = comparison.tx, comparison.stack
    has_several_nodes = len(tx.unfiltered.nodes) > 1
    for service in list_services(tx, stack):
        if service.id in comparison.pruned_ids:
            continue
        image = comparison.find_image(service.spec)
        yield from _iter_recipe_notes(tx, stack, service.spec, image)
        yield from _iter_data_notes(tx, stack, service, has_several_nodes=has_several_nodes)
        if service.job is None:
            yield from _iter_update_notes(tx, service)
            yield from _iter_health_notes(service.spec, image)
            yield from _iter_port_notes(service.spec, has_several_nodes=has_several_nodes)


def _iter_data_notes(
    tx: Transaction, stack: str, service: Service, *, has_several_nodes: bool
) -> Iterator[Remark]:
    spec = service.spec
    consumer = build_consumer(spec, stack, has_auto_claims=True)
    for mount in list_data_mounts(spec, 1):
        if consumer is None or not needs_claim(tx, consumer, mount):
            continue
        is_folder = mount.kind is DataKind.BIND
        if holds_database(spec, mount) and not mount.is_shared and not DATABASE.is_set(spec.Labels):
            yield Remark.note(
                "database",
                f"service {spec.Name}",
                "treated as a database, which has one writer and stops for each update",
                "set `x-skep: {database: KIND}` to confirm, or `database: none` if it is "
                "not a database",
            )
        if is_folder:
            yield Remark.note(
                "folder",
                f"folder {mount.source}",
                "kept on one node, where no backup covers it",
                "a named volume can be backed up and moved",
            )
        elif has_several_nodes:
            yield Remark.note(
                "home",
                f"service {spec.Name}",
                "tasks stay on the node that has their volumes",
                "to let them move, set `x-skep: {volume: cache}` on volumes whose files "
                "you can lose",
            )


def _iter_update_notes(tx: Transaction, service: Service) -> Iterator[Remark]:
    spec = service.spec
    subject = f"service {spec.Name}"
    if not STOP_DELAY.is_set(spec.Labels) and get_stop_delay_ns(spec):
        yield Remark.note(
            "update",
            subject,
            "old tasks keep running until Traefik has had time to stop routing to them",
            f"the label `{STOP_DELAY}` sets that time",
        )
    written = [m for m in list_data_mounts(spec, 1) if m.is_written and not m.is_shared]
    if has_several_replicas(spec) or explain_no_overlap(tx, service):
        return
    if any(is_exclusive(tx, service, mount) for mount in written):
        return
    stop_first = "`deploy: {update_config: {order: stop-first}}`"
    if written and find_shared_sources(tx, service):
        yield Remark.note(
            "worker",
            subject,
            "shares its data with a worker, so old and new tasks may write to it at once",
            f"set `x-skep: {{volume: shared}}` on the volume to confirm, or {stop_first} "
            "to prevent it",
        )
    elif not (spec.UpdateConfig and spec.UpdateConfig.Order) and not ROLLOUT_STRATEGY.is_set(
        spec.Labels
    ):
        yield Remark.note(
            "update",
            subject,
            "treated as a server whose new task may start beside the old one",
            f"set {stop_first} to prevent that, or `start-first` to confirm",
        )


def _iter_health_notes(spec: ServiceSpec, image: ImageSettings | None) -> Iterator[Remark]:
    container = spec.TaskTemplate.ContainerSpec or ContainerSpec()
    config = compute_effective_config(container, spec.Labels, image)
    has_ports = (spec.EndpointSpec and spec.EndpointSpec.Ports) or HTTP_TARGET_PORT.is_set(
        spec.Labels
    )
    if has_ports and config.health_check is None and not find_declared_server(spec.Labels):
        yield Remark.note(
            "health",
            f"service {spec.Name}",
            "without a health check, a deploy checks only the ports"
            if config.is_complete
            else "its image cannot be read yet; unless it has a health check, a deploy checks only "
            "the ports",
            "name a path, as in `x-skep: {health: /healthz}`, or add a `healthcheck`",
        )


def _iter_port_notes(spec: ServiceSpec, *, has_several_nodes: bool) -> Iterator[Remark]:
    subject = f"service {spec.Name}"
    ports = spec.EndpointSpec.Ports if spec.EndpointSpec else []
    if _is_database_server(spec) and any(_is_open_everywhere(spec, port) for port in ports):
        yield Remark.note(
            "port",
            subject,
            "the database's published port is open on every node, also to other machines",
            "the stack's services need no `ports` to reach it, and `127.0.0.1:PORT:PORT` admits "
            "only the nodes themselves",
        )
    is_guessed = has_several_nodes and not INGRESS_POLICY.is_set(spec.Labels)
    if is_guessed and any(_hides_clients(spec, port) for port in ports):
        yield Remark.note(
            "address",
            subject,
            "tasks do not see the real address of a client that connects through another node",
            "set `x-skep: {ingress.policy: local}` to serve only on the tasks' nodes, or "
            "`cluster` to confirm",
        )


def _is_database_server(spec: ServiceSpec) -> bool:
    container = spec.TaskTemplate.ContainerSpec
    return container is not None and is_database_server(
        container.Image, (*(container.Command or ()), *(container.Args or ())), spec.Labels
    )


def _is_open_everywhere(spec: ServiceSpec, port: PortConfig) -> bool:
    """Return whether the routing mesh serves a port on all addresses of all nodes."""
    address = f":{port.PublishedPort or port.TargetPort}/"
    return (
        port.PublishMode != "host"
        and INGRESS_POLICY.read(spec.Labels) != "local"
        and address not in spec.Labels.get(PUBLISH_ADDRESS.name, "")
    )


def _hides_clients(spec: ServiceSpec, port: PortConfig) -> bool:
    """Return whether a port's tasks may not learn the addresses of clients on other machines."""
    loopback = f"127.0.0.1:{port.PublishedPort or port.TargetPort}/"
    return (
        port.PublishMode != "host"
        and port.TargetPort not in HTTP_TARGET_PORT.read(spec.Labels)  # the gateway sends a header
        and loopback not in spec.Labels.get(PUBLISH_ADDRESS.name, "")
    )


def _iter_recipe_notes(
    tx: Transaction, stack: str, spec: ServiceSpec, image: ImageSettings | None
) -> Iterator[Remark]:
    """Yield a note with the parts of a recipe that the service does not override."""
    if database := find_service_database(tx, spec, image):
        parts = ", ".join(dict.fromkeys(_iter_recipe_parts(tx, stack, spec, database)))
        if database.recipe.servers and (image is None or image.IsPartial):
            parts += ", as far as is known: its image cannot be read yet"
        yield Remark.note(
            "database",
            f"service {spec.Name}",
            f"the recipe for {database.recipe.title} provides {parts}",
            "your own `healthcheck`, `backup` and `move.flush` take precedence",
        )


def _iter_recipe_parts(
    tx: Transaction, stack: str, spec: ServiceSpec, database: DeclaredDatabase
) -> Iterator[str]:
    yield "one writer"
    if database.recipe.health and database.config.health_check is None:
        yield "a health check"
    texts = {
        BACKUP_DUMP.name: "backups as dumps",
        BACKUP_STOP.name: f"a stop for each backup (since {explain_recipe_stop(database)})",
        BACKUP_QUERY.name: "a query for trial restores",
    }
    for mount in list_labelled_mounts(tx, spec, stack, database.image):
        applied = dict(merge_labels([mount]).items() & mount.recipe_labels.items())
        yield from (text for key, text in texts.items() if key in applied)
    if database.build_flush() and not MOVE_FLUSH.is_set(spec.Labels):
        yield "a flush before moves"
    if database.sets_passwords:
        yield "password changes in the server"
