"""Find the services whose local image has stayed with their stack's former scope."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from manager.images.core.inventory import ImageInventory
from manager.images.core.needed import build_grant
from manager.images.core.observe import list_reports
from manager.reporting.finding import FindingSubject
from manager.state.core.query import View
from manager.state.objects.image import LocalImage, local_image_id
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.images import get_image
from manager.state.queries.scopes import get_image_namespace
from skep.api.labels.table.services import SCHEDULE
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.api.types.tasks import TaskState


def find_stranded_images(view: View, inventory: ImageInventory) -> dict[str, str]:
    """Return, by service name, the images that still run but can start no new task."""
    return {
        service.spec.Name: image.display_name
        for service in view.services.scan()
        if not service.is_removed
        and (image := _find_unrecorded_image(view.unfiltered, service))
        and is_only_in_other_scopes(view.unfiltered, inventory, image)
        and _runs_image(view, service)  # or a team could probe for another team's images
    }


def is_only_in_other_scopes(view: View, inventory: ImageInventory, image: LocalImage) -> bool:
    """Return whether nodes have an image, but neither from a registry nor in its namespace."""
    reports = inventory.list_in_all_namespaces(image.repository, image.digest)
    is_local = bool(reports) and all(report.is_local for report in reports)
    return is_local and not list_reports(view, inventory, image)


def check_stranded_images(images: Mapping[str, str]) -> Iterator[Finding]:
    """Report the result of `find_stranded_images`."""
    for name, image in images.items():
        subject = FindingSubject("service", name)
        yield subject.report(FindingLevel.ERROR, "image-missing", _describe(image), "skep deploy")


def describe_stranded_return(view: View, inventory: ImageInventory, service: Service) -> str:
    """Warn of a return to an image that has stayed with the former scope; "" for any other."""
    image = _find_unrecorded_image(view.unfiltered, service)
    if image is None or not is_only_in_other_scopes(view.unfiltered, inventory, image):
        return ""
    name, tasks = get_image(service.spec.TaskTemplate), view.tasks.by(service=service.id)
    # Without this evidence, a team could probe for another team's images.
    has_run = any(task.running_ns and get_image(task.spec) == name for task in tasks)
    return _describe(image.display_name) if has_run else ""


def _describe(image: str) -> str:
    return (
        f"its image {image} is in no registry, and has stayed with the stack's former scope, "
        "so no new task can start: build and deploy it again"
    )


def _find_unrecorded_image(view: View, service: Service) -> LocalImage | None:
    """Return a service's pinned image, unless the cluster keeps copies of it for that service."""
    owner, confinement = get_owner(service), service.confinement
    if (grant := build_grant(get_image(service.spec.TaskTemplate), owner, confinement)) is None:
        return None
    namespace = get_image_namespace(view, owner, confinement)
    id_ = local_image_id(grant.Repository, grant.Digest, namespace)
    if id_ in view.local_images:
        return None
    return LocalImage(id=id_, repository=grant.Repository, digest=grant.Digest, namespace=namespace)


def _runs_image(view: View, service: Service) -> bool:
    """Return whether a task runs the image, or has completed a scheduled run with it."""
    image, is_scheduled = get_image(service.spec.TaskTemplate), SCHEDULE.is_set(service.spec.Labels)
    states = (TaskState.RUNNING, TaskState.COMPLETE) if is_scheduled else (TaskState.RUNNING,)
    return any(
        task.status.State in states and get_image(task.spec) == image
        for task in view.tasks.by(service=service.id)
    )
