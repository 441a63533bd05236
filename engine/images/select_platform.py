"""Resolve a reference to the image for a platform."""

from __future__ import annotations

from collections.abc import Sequence

from api.errors import NotFound
from engine.core.images.platform import best_match, format_platform, matches_platform
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord, IndexEntry, IndexRecord
from registry.core.digest import is_canonical
from registry.core.manifest import OciPlatform


def choose_image(env: ImagesEnv, ref: str, *platforms: OciPlatform) -> ImageRecord:
    """Return the image of a reference; for an index, the image of the first matching platform.

    Without platforms, return the image that the reference points to directly.
    Errors:  NoSuchImage; NotFound if no image matches any of the platforms.
    """
    image = env.store.resolve(ref)
    if platforms and (match := _find_in_index(env, ref, platforms)):
        return match
    check_platform(image, ref, *platforms)
    return image


def _find_in_index(
    env: ImagesEnv, ref: str, platforms: Sequence[OciPlatform]
) -> ImageRecord | None:
    index = env.store.find_index(ref)
    entries = match_entries(index, platforms) if index else []
    return env.store.find(entries[0].image) if entries else None


def match_entries(index: IndexRecord, platforms: Sequence[OciPlatform]) -> list[IndexEntry]:
    """Return the index entries that best match the platforms, in the platforms' order."""
    entries_by_digest = {entry.descriptor.digest: entry for entry in index.entries if entry.image}
    descriptors = [entry.descriptor for entry in entries_by_digest.values()]
    matches = [best_match(descriptors, platform) for platform in platforms]
    return [
        entries_by_digest[digest]
        for digest in dict.fromkeys(descriptor.digest for descriptor in matches if descriptor)
    ]


def is_id_or_digest(image: ImageRecord, ref: str) -> bool:
    """Return whether a resolved reference is the image's id or a digest, and not a name."""
    hex_id = ref.removeprefix("sha256:")
    return image.id.removeprefix("sha256:").startswith(hex_id) or is_canonical(f"sha256:{hex_id}")


def check_platform(image: ImageRecord, ref: str, *platforms: OciPlatform) -> None:
    """Reject an image that matches none of the requested platforms. Errors: NotFound."""
    if platforms and not any(matches_platform(image.platform, platform) for platform in platforms):
        requested = ", ".join(map(format_platform, platforms))
        actual = format_platform(image.platform)
        raise NotFound(
            f"image with reference {ref} was found but its platform ({actual}) does "
            f"not match the specified platform ({requested})"
        )
