"""Format a stack revision's notes: its message, commit and images."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from skep.api.types.deploys.stacks import (
    DIRTY_SUFFIX,
    StackHistoryEntry,
)

_HASH = re.compile(rf"([0-9a-f]{{12}})[0-9a-f]{{28,52}}({DIRTY_SUFFIX})?")
_MAX_SUBJECT_LENGTH = 72
_MAX_IMAGES = 3


def format_notes(revision: StackHistoryEntry) -> Iterator[str]:
    """Yield the lines that show a revision's commit and its full message."""
    if revision.Commit:
        yield f"Commit: {revision.Commit}"
    for number, line in enumerate(revision.Message.splitlines()):
        yield f"{'' if number else 'Message:':8} {line}".rstrip()


def format_note_cells(
    revision: StackHistoryEntry, history: Sequence[StackHistoryEntry]
) -> tuple[str, str, str]:
    """Return the short commit, the images that vary across revisions, and the message's subject."""
    match = _HASH.fullmatch(revision.Commit)
    commit = match.expand(r"\1\2") if match else revision.Commit
    subject = revision.Message.partition("\n")[0].rstrip()[:_MAX_SUBJECT_LENGTH]
    subject += "..." if subject != revision.Message else ""
    return commit or "-", _format_images(revision, history) or "-", subject or "-"


def _format_images(revision: StackHistoryEntry, history: Sequence[StackHistoryEntry]) -> str:
    image_maps = [entry.Images for entry in history if entry.Images]
    images = [
        image
        for service, image in revision.Images.items()
        if any(image_map.get(service, image) != image for image_map in image_maps)
    ]
    known_images = {image for image_map in image_maps for image in image_map.values()}
    names = [
        _shorten_image(image, known_images)
        for image in dict.fromkeys(images or revision.Images.values())
    ]
    more = f" and {len(names) - _MAX_IMAGES} more" if len(names) > _MAX_IMAGES else ""
    return ", ".join(names[:_MAX_IMAGES]) + more


def _shorten_image(image: str, known_images: set[str]) -> str:
    """Shorten an image to its name and tag, plus the digest if the tag has had several digests."""
    tag, _, digest = image.partition("@")
    has_moved = any(other != image and other.partition("@")[0] == tag for other in known_images)
    suffix = f"@{digest.partition(':')[2][:12]}" if digest and has_moved else ""
    return tag.rpartition("/")[2] + suffix
