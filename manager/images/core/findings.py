"""Findings about local images that have too few copies, or none."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.images.core.needed import ImageUse, list_source_ids, list_uses
from manager.reporting.finding import FindingSubject, is_recent
from manager.state.core.query import View
from manager.state.objects.image import LocalImage, local_image_id
from manager.state.queries.local_images import counts_as_copy, explain_absence
from manager.state.queries.scopes import get_image_namespace
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.process.times import MINUTE_NS

_FAILING_FOR_NS: Final = MINUTE_NS
_COPYING_FOR_NS: Final = 10 * MINUTE_NS


def check_local_images(view: View, now_ns: int) -> Iterator[Finding]:
    """Report, for each visible service, the worst of its current images and of its ways back."""
    images = {
        image.id: image
        for image in view.unfiltered.local_images.scan()
        if _is_worth_reporting(view, image, now_ns)
    }
    groups: dict[tuple[str, bool], dict[str, LocalImage]] = {}
    for use in _iter_uses(view, {image.digest for image in images.values()}):
        grant = use.grant
        namespace = get_image_namespace(view, grant.Owner, grant.Confinement)
        if image := images.get(local_image_id(grant.Repository, grant.Digest, namespace)):
            groups.setdefault((use.service, use.is_current), {})[image.id] = image
    for (name, is_current), group in groups.items():
        current = () if is_current else groups.get((name, True), ())
        listed = [
            image
            for image in group.values()
            if is_current or (image.id not in current and not _is_long_gone(image, now_ns))
        ]
        if listed:
            yield _report(view, name, listed, is_current=is_current)


def _iter_uses(view: View, digests: set[str]) -> Iterator[ImageUse]:
    for source_id in list_source_ids(view) if digests else ():
        yield from (use for use in list_uses(view, source_id) if use.grant.Digest in digests)


def _is_worth_reporting(view: View, image: LocalImage, now_ns: int) -> bool:
    limit_ns = _FAILING_FOR_NS if image.problem else _COPYING_FOR_NS
    return bool(image.short_since_ns) and (
        now_ns - image.short_since_ns >= limit_ns or bool(explain_absence(view, image))
    )


def _is_long_gone(image: LocalImage, now_ns: int) -> bool:
    """Return whether an image has been lost for a day. A rollback to it still says so."""
    return not image.holder_ids and not is_recent(image.meta.updated_ns, now_ns)


def _report(view: View, name: str, images: list[LocalImage], *, is_current: bool) -> Finding:
    image = min(images, key=lambda image: (not explain_absence(view, image), image.digest))
    subject = FindingSubject("service", name)
    others = f" (and {len(images) - 1} more)" if images[1:] else ""
    noun = "its image" if is_current else "its rollback image"
    start = f"{noun} {image.display_name}{others} is in no registry, and"
    if reason := explain_absence(view, image):
        level = FindingLevel.ERROR if is_current else FindingLevel.WARNING
        return subject.report(level, "image-missing", f"{start} {reason}", "skep node ls")
    count = sum(counts_as_copy(view.nodes.get(node_id)) for node_id in image.holder_ids)
    copies = ("has no safe copy", "has only one copy", "is incomplete")[min(count, 2)]
    message = f"{start} {copies}: {image.problem or 'the copy is still not complete'}"
    return subject.report(FindingLevel.WARNING, "image-copies", message, "skep node ls")
