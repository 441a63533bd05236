"""Inspect an image, and return its history (`docker history`)."""

from __future__ import annotations

from msgspec import UNSET
from msgspec.structs import replace

from engine.images.core.image_config import History, parse_image_config
from engine.images.core.image_filters import parse_created_ns
from engine.images.env import ImagesEnv
from engine.images.manifests import summarize_manifests
from engine.images.record import ImageRecord
from engine.images.select_platform import choose_image, describe_manifest, resolve_index
from skep.api.references import parse_normalized
from skep.api.types.containers import ContainerConfig, DriverData
from skep.api.types.images import (
    FullImageConfig,
    ImageConfig,
    ImageHistoryItem,
    ImageInspect,
    ImageMetadata,
    RootFS,
)
from skep.process.times import SECOND_NS, to_api_time
from skep.registry.core.manifest import OciPlatform

DESCRIPTOR_SINCE = (1, 48)
_OCI_CONFIG_SINCE = (1, 50)
_LEGACY_BUILDER_FIELDS_REMOVED_IN = (1, 52)
_VIRTUAL_SIZE_REMOVED_IN = (1, 44)
_CONTAINER_FIELDS_REMOVED_IN = (1, 45)

_MISSING_ID = "<missing>"


def inspect(
    env: ImagesEnv,
    ref: str,
    *,
    version: tuple[int, int],
    platform: OciPlatform | None = None,
    manifests: bool = False,
) -> ImageInspect:
    """Return the `docker image inspect` response for an API version.

    With `manifests`, the response includes a summary of each manifest.

    Errors:  NoSuchImage; NotFound if the image does not match the requested platform.
    """
    image = choose_image(env, ref, *filter(None, [platform]))
    names = env.store.catalog.list_names(env.store.resolve_id(ref))
    index = resolve_index(env, ref)
    descriptor = describe_manifest(image, index) if platform else (index or image).descriptor
    has_container_fields = version < _CONTAINER_FIELDS_REMOVED_IN
    return ImageInspect(
        Id=image.id,
        RepoTags=[name.familiar for name in names if name.tag and not name.digest],
        RepoDigests=[name.familiar for name in names if name.digest],
        Comment=image.comment,
        Created=image.created or (to_api_time(0) if version < _VIRTUAL_SIZE_REMOVED_IN else UNSET),
        Author=image.author,
        Config=_render_config(image.config, version),
        Architecture=image.architecture,
        Variant=image.variant or UNSET,
        Os=image.os,
        OsVersion=image.os_version or UNSET,
        Size=image.size,
        GraphDriver=_render_graph_driver(env, image),
        RootFS=RootFS("layers", image.diff_ids or UNSET),
        Metadata=ImageMetadata(to_api_time(image.tagged_ns)),
        Parent=find_parent_id(env, image)
        or ("" if version < _LEGACY_BUILDER_FIELDS_REMOVED_IN else UNSET),
        DockerVersion="" if version < _LEGACY_BUILDER_FIELDS_REMOVED_IN else UNSET,
        VirtualSize=image.size if version < _VIRTUAL_SIZE_REMOVED_IN else UNSET,
        Container="" if has_container_fields else UNSET,
        ContainerConfig=ContainerConfig() if has_container_fields else UNSET,
        Descriptor=descriptor if descriptor and version >= DESCRIPTOR_SINCE else UNSET,
        Manifests=summarize_manifests(env, image, index) if manifests else UNSET,
    )


def find_parent_id(env: ImagesEnv, image: ImageRecord) -> str:
    """Return the id of a committed image's parent; "" if it has none or it was deleted."""
    return image.parent if env.store.find(image.parent) else ""


def _render_config(
    config: ContainerConfig, version: tuple[int, int]
) -> ContainerConfig | ImageConfig | FullImageConfig:
    """Return the configuration with the fields of the OCI image spec and Docker's extension.

    Clients before API 1.50 also get container fields; before 1.52 they also get unset fields.
    """
    if version < _OCI_CONFIG_SINCE:
        return replace(config, OnBuild=config.OnBuild or None)
    fields = {
        name: value
        for name in ImageConfig.__struct_fields__
        if (value := getattr(config, name)) is not UNSET and value is not None
    }
    return (
        FullImageConfig(**fields)
        if version < _LEGACY_BUILDER_FIELDS_REMOVED_IN
        else ImageConfig(**fields)
    )


def _render_graph_driver(env: ImagesEnv, image: ImageRecord) -> DriverData:
    """Return the paths of the layers: the top one as UpperDir, the others as LowerDir."""
    data = env.snapshotter.driver_data("", image.chain_ids)
    lower = data["LowerDir"].split(":") if image.chain_ids else []
    paths = {"UpperDir": lower[0]} if lower else {}
    if lower[1:]:
        paths["LowerDir"] = ":".join(lower[1:])
    return DriverData("overlay2", paths)


def list_history(
    env: ImagesEnv, ref: str, platform: OciPlatform | None = None
) -> list[ImageHistoryItem]:
    """Return the history entries, newest first; only the newest has an id.

    Errors:  NoSuchImage; NotFound if the image does not match the requested platform.
    """
    image = choose_image(env, ref, *filter(None, [platform]))
    config = parse_image_config(env.blobs.read(image.id))
    sizes = iter([env.store.get_layer_size(chain) for chain in image.chain_ids])
    items = [
        _to_history_item(step, 0 if step.empty_layer else next(sizes, 0)) for step in config.history
    ]
    # Add an entry for each layer that is missing from the history.
    items += [_to_history_item(History(created=config.created), size) for size in sizes]
    items.reverse()
    if not items:
        items = [_to_history_item(History(created=config.created), 0)]
    names = map(parse_normalized, env.store.references(image.id))
    tags = [name.familiar for name in names if name.tag]
    return [replace(items[0], Id=image.id, Tags=tags or None), *items[1:]]


def _to_history_item(step: History, size: int) -> ImageHistoryItem:
    return ImageHistoryItem(
        Comment=step.comment,
        Created=parse_created_ns(step.created) // SECOND_NS,
        CreatedBy=step.created_by,
        Id=_MISSING_ID,
        Size=size,
        Tags=None,
    )
