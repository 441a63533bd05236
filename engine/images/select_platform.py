"""Find the image that a reference means for a platform."""

from __future__ import annotations

from collections.abc import Sequence

from api.errors import NotFound
from engine.core.images.digest import is_canonical
from engine.core.images.manifest import Platform
from engine.core.images.platform import best_match, format_platform, matches_platform
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord, IndexEntry, IndexRecord


def choose_image(env: ImagesEnv, ref: str, *platforms: Platform) -> ImageRecord:
    """Return the image of a reference: of an index, the one for the first platform that it has.

    Without platforms it is the image that the reference names itself.
    Errors:  NoSuchImage; NotFound when there is none for any of the platforms.
    """
    image = env.store.resolve(ref)
    if platforms and (listed := _listed(env, ref, platforms)):
        return listed
    check_platform(image, ref, *platforms)
    return image


def _listed(env: ImagesEnv, ref: str, platforms: Sequence[Platform]) -> ImageRecord | None:
    index = env.store.index_of(ref)
    chosen = entries_for(index, platforms) if index else []
    return env.store.find(chosen[0].image) if chosen else None


def entries_for(index: IndexRecord, platforms: Sequence[Platform]) -> list[IndexEntry]:
    """Return the images of an index that fit platforms best, in the order of these."""
    images = {entry.descriptor.digest: entry for entry in index.entries if entry.image}
    descriptors = [image.descriptor for image in images.values()]
    chosen = [best_match(descriptors, platform) for platform in platforms]
    return [
        images[digest]
        for digest in dict.fromkeys(descriptor.digest for descriptor in chosen if descriptor)
    ]


def is_id(image: ImageRecord, ref: str) -> bool:
    """Return whether a reference that was found is the image's id or digest, no name."""
    bare = ref.removeprefix("sha256:")
    return image.id.removeprefix("sha256:").startswith(bare) or is_canonical(f"sha256:{bare}")


def check_platform(image: ImageRecord, ref: str, *platforms: Platform) -> None:
    """Refuse an image for none of the requested platforms. Errors: NotFound."""
    if platforms and not any(matches_platform(image.platform, platform) for platform in platforms):
        wanted = ", ".join(map(format_platform, platforms))
        has = format_platform(image.platform)
        raise NotFound(
            f"image with reference {ref} was found but its platform ({has}) does "
            f"not match the specified platform ({wanted})"
        )
