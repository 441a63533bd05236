"""Plan a pull: choose the manifest, and find which layers are missing."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec import Struct

from engine.images.core.image_config import chain_ids
from engine.images.core.platform import best_match, format_platform
from skep.api.errors import InvalidArgument, NotFound
from skep.registry.core.manifest import (
    INDEX_MEDIA_TYPES,
    MAX_LAYERS,
    SCHEMA_1_MEDIA_TYPES,
    Descriptor,
    ImageIndex,
    Manifest,
    OciPlatform,
    is_config,
    is_layer,
)


class NoMatchingManifest(NotFound):
    """An index has no image for this platform."""

    def __init__(self, platform: OciPlatform) -> None:
        name = format_platform(platform)
        super().__init__(f"no matching manifest for {name} in the manifest list entries")


class Schema1Unsupported(InvalidArgument):
    """The registry sent a manifest of schema 1, which was deprecated in 2019."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"{name}: image manifest version 2, schema 1 is not supported: it cannot be verified; "
            "push the image again with a current client"
        )


class LayerPlan(Struct, frozen=True):
    """One layer of a pull.

    `is_fetched` and `is_unpacked` say whether its blob and its unpacked files exist locally.
    `parent` is the chain id of the layer below, or None for the base layer.
    """

    blob: Descriptor
    diff_id: str
    chain_id: str
    parent: str | None
    is_unpacked: bool
    is_fetched: bool


def check_media_type(name: str, content_type: str, manifest: Manifest | ImageIndex) -> None:
    """Reject a manifest that does not match the response's Content-Type (CVE-2021-41190).

    `content_type` has no parameters. It is ignored if it is empty or generic, such as JSON.

    Errors:  InvalidArgument.
    """
    if content_type in SCHEMA_1_MEDIA_TYPES:
        raise Schema1Unsupported(name)
    if not content_type.startswith("application/vnd."):
        return
    is_declared_index = content_type in INDEX_MEDIA_TYPES
    if is_declared_index != isinstance(manifest, ImageIndex) or (
        manifest.mediaType and manifest.mediaType != content_type
    ):
        kind = "index" if isinstance(manifest, ImageIndex) else "manifest"
        raise InvalidArgument(
            f"{name}: the registry announced {content_type} but sent {manifest.mediaType or kind}"
        )


def choose_manifest(index: ImageIndex, platform: OciPlatform) -> Descriptor:
    """Return the entry for a platform. Errors: NoMatchingManifest."""
    entry = best_match(index.manifests, platform)
    if entry is None:
        raise NoMatchingManifest(platform)
    return entry


def check_image(manifest: Manifest) -> None:
    """Reject non-image artifacts, such as Helm charts, and images with too many layers.

    Errors:  InvalidArgument.
    """
    if not is_config(manifest.config.mediaType):
        raise InvalidArgument(
            f'invalid image: it is a "{manifest.config.mediaType}", not a container image'
        )
    if len(manifest.layers) > MAX_LAYERS:
        raise InvalidArgument("max depth exceeded")
    for layer in manifest.layers:
        if not is_layer(layer.mediaType):
            raise InvalidArgument(f'unsupported media type of a layer: "{layer.mediaType}"')


def plan_layers(
    manifest: Manifest,
    diff_ids: Sequence[str],
    has_layer: Callable[[str], bool],
    has_blob: Callable[[str], bool],
) -> list[LayerPlan]:
    """Return the plan for each layer, base first.

    Errors:  InvalidArgument if the configuration and the manifest differ in their layer count.
    """
    if len(diff_ids) != len(manifest.layers):
        raise InvalidArgument(
            f"the image's configuration lists {len(diff_ids)} layers, its manifest "
            f"{len(manifest.layers)}"
        )
    chains = chain_ids(diff_ids)
    return [
        LayerPlan(
            blob=blob,
            diff_id=diff_ids[index],
            chain_id=chains[index],
            parent=chains[index - 1] if index else None,
            is_unpacked=has_layer(chains[index]),
            is_fetched=has_blob(blob.digest),
        )
        for index, blob in enumerate(manifest.layers)
    ]
