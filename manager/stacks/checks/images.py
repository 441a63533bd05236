"""Name the nodes that may be unable to get a service's images."""

from __future__ import annotations

from collections.abc import Iterator

from manager.orchestrator.core.slots import list_eligible_node_ids
from manager.reporting.finding import join_names
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark
from manager.state.objects.service import Service
from manager.state.queries.image_registry import get_registry
from manager.state.queries.local_images import find_local_image, lacks_image_sharing
from manager.state.queries.node_release import has_engine_0_5
from manager.state.queries.node_status import get_node_name
from manager.trust.core.checks import get_image
from skep.api.image_mounts import iter_mounted_images
from skep.api.labels.table.services import BUILT_FROM, VOLUME_FROM_IMAGE
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.nodes import has_engine
from skep.process.printable import sanitize_line


def check_tags(comparison: Comparison) -> Iterator[Remark]:
    """Yield a blocking hazard for each service whose tag the client could not resolve."""
    request = comparison.request
    for name, error in request.UnresolvedTags.items():
        if (service := _find_own_service(comparison, name)) is None:
            continue
        tag, is_pinned, _ = get_image(service.spec).partition("@")
        remedy = "check the name, and try again"
        if name in request.DeniedServices:
            remedy = _suggest_login(service)
        if is_pinned:
            effect, skip = "a newer image is not deployed", "changed keeps the running image"
        else:
            effect, skip = "nodes may run different or older images", "never deploys the bare tag"
        yield Remark.hazard(
            HazardKind.REGISTRY,
            f"service {name}",
            f"{tag} cannot be resolved, so {effect}: {sanitize_line(error)}",
            f"{remedy}; --resolve-image {skip}",
        ).as_blocking(tag, stack=comparison.stack)


def check_logins(comparison: Comparison) -> Iterator[Remark]:
    """Yield a hazard for each service that lacks valid credentials for its image's registry."""
    request = comparison.request
    for name in request.DeniedServices:
        service = _find_own_service(comparison, name)
        if service is None or name in request.UnresolvedTags:
            continue
        registry = get_registry(service.spec.TaskTemplate)
        is_changed = any(change.Name == name for change in comparison.changes)
        previous = ((is_changed and service.previous_spec) or service.spec).TaskTemplate
        if request.RegistryAuth.get(name):
            problem = f"{registry} refuses the login for its image"
        elif service.registry_auth and get_registry(previous) == registry:
            continue  # the credentials of an earlier deploy are reused
        else:
            problem = f"{registry} does not give out its image without a login"
        yield Remark.hazard(
            HazardKind.REGISTRY,
            f"service {name}",
            f"{problem}, so tasks can start only while a node still has the image",
            _suggest_login(service),
        )


def _find_own_service(comparison: Comparison, name: str) -> Service | None:
    service = comparison.tx.services.find(name=name)
    is_own = service is not None and service.spec.Labels.get(NAMESPACE_LABEL) == comparison.stack
    return service if is_own else None


def _suggest_login(service: Service) -> str:
    registry = get_registry(service.spec.TaskTemplate)
    return f"run `docker login {registry}`, and deploy with --with-registry-auth"


def check_older_nodes(comparison: Comparison) -> Iterator[Remark]:
    """Name the nodes that must pull the changed services' images from registries themselves."""
    tx = comparison.tx
    if not (older_ids := {node.id for node in tx.nodes.scan() if lacks_image_sharing(node)}):
        return
    names = [change.Name for change in comparison.changes if change.Kind == "service"]
    node_ids = {
        node_id
        for service in filter(None, (tx.services.find(name=name) for name in names))
        if not service.is_removed
        and not BUILT_FROM.read(service.spec.Labels)
        and find_local_image(tx, service, service.spec.TaskTemplate) is None
        for node_id in list_eligible_node_ids(tx, service)
        if node_id in older_ids
    }
    if node_ids:
        nodes = join_names([get_node_name(tx, node_id) for node_id in node_ids])
        warning = (
            f"a release before 0.4.0 runs on {nodes}, and pulls images from their registries "
            "instead of other nodes"
        )
        yield Remark.warning(f"stack {comparison.stack}", warning)


def check_mounted_images(comparison: Comparison) -> Iterator[Remark]:
    """Name the nodes that may run a changed service, but do not fetch the images that it mounts."""
    tx = comparison.tx
    for service in comparison.watched:
        if not {*iter_mounted_images(service.spec.TaskTemplate)} - {get_image(service.spec)}:
            continue
        names = [
            get_node_name(tx, node.id)
            for node in map(tx.nodes.require, list_eligible_node_ids(tx, service))
            if has_engine(node.description) and not has_engine_0_5(node)
        ]
        if names:
            warning = (
                f"a release before 0.5.0 runs on {join_names(names)}, and cannot fetch the "
                f"mounted image that {VOLUME_FROM_IMAGE} needs: tasks may fail there. Upgrade "
                "first, or add a placement constraint"
            )
            yield Remark.warning(f"service {service.spec.Name}", warning)
