"""Match a node's image against the images that specs name: by digest, by tag or by ID."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from manager.dispatcher.core.assign import get_task_access
from manager.images.core.needed import SpecImage, list_source_ids, list_spec_images
from manager.state.core.query import View
from manager.state.queries.images import get_image
from manager.state.queries.scopes import get_image_namespace
from manager.state.queries.task_state import is_active
from skep.api.image_mounts import iter_mounted_images
from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.distribution.image_cleanup import ImageNeed, StoredImage

_ID_PREFIX: Final = re.compile(r"(?:sha256:)?([0-9a-f]{1,64})")


class NeedingSpec(NamedTuple):
    """A spec's need for an image. `repository` is "" for an ID; `digest` is "" unless pinned."""

    service: str
    is_current: bool
    namespace: str
    repository: str = ""
    digest: str = ""


class NeedIndex:
    """The images that some specs name."""

    def __init__(self, view: View, images: Iterable[SpecImage]) -> None:
        self._by_digest: dict[str, set[NeedingSpec]] = {}
        self._by_tag: dict[tuple[str, str], set[NeedingSpec]] = {}
        self._by_id_prefix: dict[str, set[NeedingSpec]] = {}
        for image in set(images):
            namespace = get_image_namespace(view.unfiltered, image.owner, image.confinement)
            self._add(image.image, NeedingSpec(image.service, image.is_current, namespace))

    def find(self, image: StoredImage) -> Iterator[NeedingSpec]:
        """Yield the specs whose tasks could use a node's image.

        A digest matches in any namespace and repository, which errs on the side of keeping.
        """
        for digest in image.Digests:
            yield from self._by_digest.get(digest, ())
        for name in image.Names:
            specs = self._by_tag.get((name.Repository, name.Tag), ())
            yield from (spec for spec in specs if name.Namespace in ("", spec.namespace))
        for prefix, specs in self._by_id_prefix.items():
            if any(digest.startswith(prefix) for digest in image.Digests):
                yield from specs

    def _add(self, image: str, spec: NeedingSpec) -> None:
        if match := _ID_PREFIX.fullmatch(image):
            self._by_id_prefix.setdefault(f"sha256:{match[1]}", set()).add(spec)
        with suppress(InvalidReference):  # a short ID is also a valid name
            reference = parse_normalized(image).with_default_tag()
            spec = spec._replace(repository=reference.name, digest=reference.digest)
            if reference.digest:
                self._by_digest.setdefault(reference.digest, set()).add(spec)
            else:
                self._by_tag.setdefault((reference.name, reference.tag), set()).add(spec)


def index_cluster(view: View) -> NeedIndex:
    """Return the images of all services and their ways back."""
    sources = list_source_ids(view)
    return NeedIndex(view, (image for one in sources for image in list_spec_images(view, one)))


def index_tasks(view: View, node_id: str) -> NeedIndex:
    """Return the images of a node's unfinished tasks."""
    tasks = filter(is_active, view.tasks.by(node=node_id))
    images = (
        SpecImage(image, *get_task_access(task, view), "")
        for task in tasks
        for image in (get_image(task.spec), *iter_mounted_images(task.spec))
    )
    return NeedIndex(view, images)


def judge_need(
    image: StoredImage,
    tasks: NeedIndex,
    cluster: NeedIndex,
    is_surplus: Callable[[NeedingSpec], bool],
) -> ImageNeed:
    """Decide how much a node needs its copy of an image.

    `is_surplus` returns whether other nodes keep a local image that a spec has pinned.
    """
    if any(tasks.find(image)):
        return ImageNeed.REQUIRED
    if not (specs := set(cluster.find(image))):
        return ImageNeed.NONE
    is_spare = all(
        _is_in_registry(image, spec) or (spec.digest and is_surplus(spec)) for spec in specs
    )
    return ImageNeed.SPARE if is_spare else ImageNeed.REQUIRED


def _is_in_registry(image: StoredImage, spec: NeedingSpec) -> bool:
    """Return whether a registry has the image under the name that a spec uses."""
    return any(
        not name.Tag and name.Repository == spec.repository and spec.digest in ("", name.Digest)
        for name in image.Names
    )
