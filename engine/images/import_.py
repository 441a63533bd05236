"""Import an image from a tar archive of a root file system (`docker import`)."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass

from engine.core.images.image_config import ConfigRootFS, History, ImageConfigFile, encode_config
from engine.core.images.image_names import parse_new_tag
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.record import ImageRecord
from engine.images.register import LayerBlob, register_image, single_chunk, unpack_layer
from engine.images.release import release
from skep.api.references import parse_normalized
from skep.api.types.containers import ContainerConfig
from skep.process.times import to_api_time
from skep.registry.core.manifest import OciPlatform


@dataclass(frozen=True, slots=True)
class ImportSpec:
    """Properties of the new image: its name (or ""), comment and configuration.

    `apply_changes` applies the Dockerfile instructions of `--change` to the config. The route
    supplies it, because the Dockerfile parser belongs to a higher layer.
    """

    repository: str = ""
    tag: str = ""
    message: str = ""
    apply_changes: Callable[[ContainerConfig], ContainerConfig] = lambda config: config
    platform: OciPlatform | None = None


async def import_image(
    env: ImagesEnv, chunks: AsyncIterator[bytes], spec: ImportSpec
) -> ImageRecord:
    """Import a tar (plain, gzip, bzip2, xz or zstd) as a one-layer image.

    Errors:  InvalidArgument (tar, name, changes), Internal (disk).
    """
    references = _parse_references(spec)
    env.check_names(map(parse_normalized, references))
    config = spec.apply_changes(ContainerConfig())

    digest, _ = await env.blobs.ingest_uncompressed(chunks)
    document = _build_config(env, spec, config, digest)
    config_digest = ""
    try:
        with env.store.holding([digest]):
            config_digest, _ = await env.blobs.ingest(single_chunk(document))
            layer = await unpack_layer(env, None, LayerBlob(digest, digest))
            image = await register_image(env, config_digest, "", [layer], [digest], references)
    except BaseException:
        await release(env, filter(None, [digest, config_digest]), [digest])
        raise
    publish_event(env, "import", image)
    return image


def _parse_references(spec: ImportSpec) -> list[str]:
    return [str(parse_new_tag(spec.repository, spec.tag))] if spec.repository else []


def _build_config(env: ImagesEnv, spec: ImportSpec, config: ContainerConfig, diff_id: str) -> bytes:
    created = to_api_time(env.clock.now_ns())
    comment = spec.message or "Imported from -"
    platform = spec.platform or env.platform
    return encode_config(
        ImageConfigFile(
            created=created,
            comment=comment,
            architecture=platform.architecture,
            variant=platform.variant,
            os=platform.os,
            config=config,
            rootfs=ConfigRootFS([diff_id]),
            history=[History(created=created, comment=comment)],
        )
    )
