"""Describe the release that a stack runs, and the reasons against promoting it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from manager.images.core.inventory import ImageInventory
from manager.images.core.warnings import is_local_image
from manager.orchestrator.core.crash_loops import find_slow_loop, has_outlasted
from manager.orchestrator.core.dependencies import meets_condition
from manager.orchestrator.core.wanted_slots import count_wanted_tasks
from manager.promotion.core.copies import list_holders
from manager.state.core.query import View
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.scopes import get_image_namespace
from manager.state.queries.specs_in_use import specs_in_use
from manager.state.queries.stacks import NoSuchStack, find_latest, list_revisions, list_services
from manager.state.queries.targets import is_live_task
from manager.state.refs import get_cluster
from manager.trust.core.checks import get_image
from skep.api.labels.table.databases import MEMBER_PROGRAM
from skep.api.labels.table.services import BUILD_RECORD_KEYS, BUILT_FROM, Condition
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.deploys.promotion import ReleasedImage, RunningRelease
from skep.api.types.deploys.stack_builds import MAX_LISTED_HOLDERS, is_built_from
from skep.api.types.deploys.stacks import DeployState, WatchState
from skep.api.types.tasks import Placement

_BUILD_LABELS: Final = (BUILT_FROM.name, *BUILD_RECORD_KEYS)


def describe_release(
    view: View, inventory: ImageInventory, stack: str, now_ns: int, judged: int = 0
) -> RunningRelease:
    """Return the images that a stack runs now. Errors: NoSuchStack.

    judged:  a revision whose problems to report, even if later deploys have replaced it.
    """
    latest = find_latest(view, stack)
    services = [service for service in list_services(view, stack) if get_owner(service) == stack]
    if latest is None and not services:
        raise NoSuchStack(stack)
    origin = latest if latest is not None and _has_deployed(latest, services) else None
    problems = [*_iter_deploy_problems(latest)] or [
        f"service {service.spec.Name} {problem}"
        for service in services
        if (problem := _find_service_problem(view, service, now_ns))
    ]
    if judged and (latest is None or latest.number != judged):
        problems = [*_iter_past_problems(list_revisions(view, stack), judged)]
    return RunningRelease(
        Stack=stack,
        ClusterID=get_cluster(view.clusters).id,
        Images={
            service.spec.Name.removeprefix(f"{stack}_"): _describe_image(view, inventory, service)
            for service in services
        },
        Revision=origin.number if origin else 0,
        Commits=origin.image_commits if origin else [],
        Problems=problems,
        IsWatched=latest is not None and latest.is_watched,
    )


def _has_deployed(revision: StackRevision, services: Sequence[Service]) -> bool:
    """Return whether the services still have a revision's images."""
    images = {name: get_image(saved.spec) for name, saved in revision.snapshot.services.items()}
    return all(images.get(service.spec.Name) == get_image(service.spec) for service in services)


def _describe_image(view: View, inventory: ImageInventory, service: Service) -> ReleasedImage:
    spec, image = service.spec, get_image(service.spec)
    is_built = is_built_from(BUILT_FROM.read(spec.Labels), image.partition("@")[2])
    namespace = get_image_namespace(view, get_owner(service), service.confinement)
    is_local = is_local_image(view, inventory, service, namespace)
    return ReleasedImage(
        Image=image,
        Platforms=(spec.TaskTemplate.Placement or Placement()).Platforms,
        Labels={k: v for k, v in spec.Labels.items() if is_built and k in _BUILD_LABELS},
        IsLocal=is_local,
        NodeIDs=list_holders(view, inventory, service)[:MAX_LISTED_HOLDERS] if is_local else [],
        IsMember=MEMBER_PROGRAM in (spec.TaskTemplate.ContainerSpec or ContainerSpec()).Command,
    )


def _iter_deploy_problems(revision: StackRevision | None) -> Iterator[str]:
    if revision is None:
        return
    state = revision.state.replace("_", " ")
    if not revision.state.is_final:
        yield (
            f"its revision {revision.number} is still {state}: wait for it with "
            f"`skep stack status --watch {revision.stack}`"
        )
    elif revision.state is not DeployState.DEPLOYED:
        yield f"its revision {revision.number} did not succeed ({state}): deploy again"
    elif revision.watch is not None and revision.watch.state is WatchState.FAILED:
        yield f"its revision {revision.number} has failed after the deploy: deploy a fix"


def _iter_past_problems(revisions: Sequence[StackRevision], number: int) -> Iterator[str]:
    """Judge a replaced revision. A newer release is no fault of it, but a return to an older is."""
    revision = next((r for r in revisions if r.number == number), None)
    if revision is None:
        yield f"its revision {number} is no longer in its history"
    yield from _iter_deploy_problems(revision)
    if any(0 < r.restored_number < number < r.number for r in revisions):
        yield f"its revision {number} has been rolled back"


def _find_service_problem(view: View, service: Service, now_ns: int) -> str:
    if service.job is not None:  # its deploy has judged it
        return ""
    tasks = [*filter(is_live_task, view.tasks.by(service=service.id))]
    images = {task.spec.ContainerSpec.Image for task in tasks if task.spec.ContainerSpec}
    if len(specs_in_use(view, service)) > 1 or images - {get_image(service.spec)}:
        return "is in the middle of an update"
    if any(
        (crashes := find_slow_loop(task, now_ns)) and not has_outlasted(task, crashes, now_ns)
        for task in tasks
    ):
        return "keeps crashing"
    if count_wanted_tasks(view, service) and not meets_condition(view, service, Condition.HEALTHY):
        return "has tasks that are not running, or not healthy"
    return ""
