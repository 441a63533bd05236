"""Decide whether two services run the same application, whatever their images are named."""

from __future__ import annotations

from collections.abc import Mapping

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.images import get_image
from manager.state.queries.targets import is_live_task
from skep.api.databases import get_program_image
from skep.api.labels.table.services import BUILT_FROM
from skep.api.types.deploys.stack_builds import UNKNOWN_SOURCE, is_built_from
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec


def has_same_image(first: ServiceSpec, second: ServiceSpec) -> bool:
    """Return whether two specs share a digest, the source of a build, or a repository."""
    identities = _list_identities(first.TaskTemplate, first.Labels)
    return not identities.isdisjoint(_list_identities(second.TaskTemplate, second.Labels))


def has_same_repository(first: ServiceSpec, second: ServiceSpec) -> bool:
    """Return whether two specs' images differ at most in their tags and digests."""
    first_image, second_image = (get_image(spec.TaskTemplate) for spec in (first, second))
    return _get_repository(first_image) == _get_repository(second_image)


def runs_same_application(view: View | Transaction, first: Service, second: Service) -> bool:
    """Return whether two services have the same image, or had it before one was updated."""
    return (
        has_same_image(first.spec, second.spec)
        or _has_run_image(view, first, second.spec)
        or _has_run_image(view, second, first.spec)
    )


def _has_run_image(view: View | Transaction, service: Service, spec: ServiceSpec) -> bool:
    if service.previous_spec is not None and has_same_image(service.previous_spec, spec):
        return True
    # A rollback clears the previous spec, and scaling during a canary overwrites it.
    identities = _list_identities(spec.TaskTemplate, spec.Labels)
    tasks = filter(is_live_task, view.tasks.by(service=service.id))
    return any(identities & _list_identities(task.spec, task.service_labels) for task in tasks)


def _list_identities(template: TaskSpec, labels: Mapping[str, str]) -> set[str]:
    reference, _, digest = get_image(template).partition("@")
    repository = _get_repository(get_program_image(reference, labels))
    # Without the cache, a second build of one source has another digest.
    label = BUILT_FROM.read(labels)
    source = label.partition(":")[0] if is_built_from(label, digest) else ""
    return {repository, digest, source} - {"", UNKNOWN_SOURCE}


def _get_repository(image: str) -> str:
    path, _, name = image.partition("@")[0].rpartition("/")
    return f"{path}/{name.partition(':')[0]}"
