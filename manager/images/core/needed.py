"""Find the pinned images that the cluster needs: those that run, and those of every way back.

A *way back* is a service's previous spec, one of its revisions, or a revision of its stack.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from functools import lru_cache
from typing import Final, NamedTuple

from manager.state.core.query import View
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Revision, Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.images import get_image
from manager.state.queries.specs_in_use import specs_in_use, task_specs_in_use
from manager.state.queries.task_state import is_active
from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.distribution.cluster_images import ImageGrant
from skep.api.types.services import UpdateState

_FINISHED_STATES: Final = (UpdateState.COMPLETED, UpdateState.ROLLBACK_COMPLETED)


class ImageUse(NamedTuple):
    """A service's need for an image.

    service:     the service's name. A stack's history may name a service that no longer exists.
    is_current:  the service may start tasks with the image now; otherwise it is a way back.
    """

    grant: ImageGrant
    service: str
    is_current: bool = False


class SpecImage(NamedTuple):
    """An image as a spec names it, with or without a digest. See `ImageUse`."""

    image: str
    owner: str
    confinement: Confinement
    service: str
    is_current: bool = False


def list_source_ids(view: View) -> list[str]:
    """Return the ids of the objects that may need images: services, and revisions of stacks."""
    return [item.id for rows in (view.services, view.stack_revisions) for item in rows.scan()]


def list_uses(view: View, source_id: str) -> set[ImageUse]:
    """Return the images that a service or a stack's revision needs; none if it has been removed."""
    return {
        ImageUse(grant, named.service, named.is_current)
        for named in list_spec_images(view, source_id)
        if (grant := build_grant(named.image, named.owner, named.confinement))
    }


def list_spec_images(view: View, source_id: str) -> set[SpecImage]:
    """Return the images of `list_uses`, and also those that are not pinned."""
    if service := view.services.get(source_id):
        return set() if service.is_removed else {*_iter_service_uses(view, service)}
    revision = view.stack_revisions.get(source_id)
    return {*_iter_stack_uses(view, revision)} if revision else set()


@lru_cache(maxsize=4096)
def build_grant(image: str, owner: str, confinement: Confinement) -> ImageGrant | None:
    """Return the grant for a spec's image; None unless the image is pinned by digest."""
    try:
        reference = parse_normalized(image) if "@" in image else None
    except InvalidReference:
        return None
    if reference is None:
        return None
    return ImageGrant(
        Repository=reference.name, Digest=reference.digest, Owner=owner, Confinement=confinement
    )


class NeededImages:
    """All needed images, from registries too, updated one service or stack revision at a time."""

    def __init__(self) -> None:
        self._by_source: dict[str, set[ImageUse]] = {}
        self._by_digest: dict[str, Counter[ImageUse]] = {}

    @property
    def source_ids(self) -> Collection[str]:
        """The ids of the objects that need an image."""
        return self._by_source.keys()

    @property
    def digests(self) -> Collection[str]:
        """The digests of the needed images."""
        return self._by_digest.keys()

    def get_uses(self, digest: str) -> Collection[ImageUse]:
        """Return the uses of a digest, in any repository."""
        return self._by_digest.get(digest, ())

    def update(self, view: View, source_id: str) -> set[ImageUse]:
        """Read a service or a stack's revision again; return the uses that have come or gone."""
        old, new = self._by_source.pop(source_id, set()), list_uses(view, source_id)
        if new:
            self._by_source[source_id] = new
        for use in new - old:
            self._by_digest.setdefault(use.grant.Digest, Counter())[use] += 1
        for use in old - new:
            uses = self._by_digest[use.grant.Digest]
            uses[use] -= 1
            if not uses[use]:
                del uses[use]
            if not uses:
                del self._by_digest[use.grant.Digest]
        return old ^ new


def _iter_service_uses(view: View, service: Service) -> Iterator[SpecImage]:
    revisions = view.revisions.by(service=service.id)
    current = {get_image(spec.TaskTemplate) for spec in specs_in_use(view, service)}
    one_offs = filter(is_active, view.tasks.by(one_off=service.id))
    others = {get_image(task.spec) for task in one_offs}
    others.update(get_image(revision.spec.TaskTemplate) for revision in revisions)
    if service.previous_spec is not None:
        others.add(get_image(service.previous_spec.TaskTemplate))
    if _may_have_unrecorded_tasks(service, revisions):
        others.update(map(get_image, task_specs_in_use(view, service)))
    for image in current | others:
        yield SpecImage(
            image, get_owner(service), service.confinement, service.spec.Name, image in current
        )


def _may_have_unrecorded_tasks(service: Service, revisions: Iterable[Revision]) -> bool:
    """Return whether a live task may have a spec that is in no revision. This is rare."""
    status = service.update_status
    if status is not None and status.State in _FINISHED_STATES:
        return False
    numbers = [revision.number for revision in revisions]
    return not numbers or max(numbers) > len(numbers)


def _iter_stack_uses(view: View, revision: StackRevision) -> Iterator[SpecImage]:
    snapshots = revision.snapshot, revision.baseline
    specs = [saved.spec for snapshot in snapshots for saved in snapshot.services.values()]
    steps = [*filter(None, (revision.step, *revision.next_steps))]
    specs += [spec for step in steps if step.writes for spec in step.writes.Spec.Services]
    images = [(spec.Name, get_image(spec.TaskTemplate)) for spec in specs]
    images += [(pull.service, pull.image) for step in steps for pull in step.pulls]
    for name, image in images:
        service = view.services.find(name=name)
        is_member = service is not None and get_owner(service) == revision.stack
        confinement = service.confinement if service and is_member else revision.confinement
        yield SpecImage(image, revision.stack, confinement, name)
