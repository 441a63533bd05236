"""`--output type=local` and `type=tar`: send the result's files to the client."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import aclosing

from engine.builder.attestations.attest import mount_with_attestations
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.plan.export_options import parse_bool_attribute
from engine.builder.requests import BuildResult, BuiltImage, Export
from engine.builder.snapshots.views import view_layers
from engine.images.core.platform import format_platform
from engine.runtime.ports.archiver import StoppedRootfs
from skep.api.errors import Conflict

_END_OF_ARCHIVE = bytes(1024)


async def concatenate_tars(
    tars: Iterable[AsyncGenerator[bytes, None]],
) -> AsyncGenerator[bytes, None]:
    """Concatenate tar streams into one archive. Each stream must end with two zero blocks."""
    for tar in tars:
        tail = b""
        async with aclosing(tar) as chunks:
            async for chunk in chunks:
                tail += chunk
                if len(tail) > len(_END_OF_ARCHIVE):
                    yield tail[: -len(_END_OF_ARCHIVE)]
                    tail = tail[-len(_END_OF_ARCHIVE) :]
        assert tail == _END_OF_ARCHIVE, "the tar has no end-of-archive marker"
    yield _END_OF_ARCHIVE


async def export_directory(
    env: BuildEnv, result: BuildResult, exporter: Export, client: BuildClient
) -> None:
    """Send all files to the client's directory, with a subdirectory for each platform.

    A single-platform result has no subdirectory.
    The `platform-split=false` attribute merges all platforms into one directory.

    Errors:  Conflict (two merged platforms contain the same path), and any error from the client.
    """
    for image, subdirectory in await _plan_layout(env, result, exporter.attributes):
        async with mount_with_attestations(env, result, image, exporter.attributes) as tree:
            await client.send_directory(exporter.index, tree.root, subdirectory)


async def export_tar(
    env: BuildEnv, result: BuildResult, exporter: Export, client: BuildClient
) -> None:
    """Send all files as a tar archive, with the same layout and errors as `export_directory`."""
    layout = await _plan_layout(env, result, exporter.attributes)
    await client.send_tar(
        exporter.index,
        concatenate_tars(_stream_tar(env, result, exporter, *pair) for pair in layout),
    )


async def _stream_tar(
    env: BuildEnv, result: BuildResult, exporter: Export, image: BuiltImage, subdirectory: str
) -> AsyncGenerator[bytes, None]:
    archiver = env.archiver
    async with mount_with_attestations(env, result, image, exporter.attributes) as tree:
        rootfs = StoppedRootfs(tree.root, ids=env.export_id_maps)
        if subdirectory:
            _, chunks = await archiver.pack(rootfs, "/", subdirectory)
        else:
            chunks = await archiver.pack_rootfs(rootfs)
        try:
            async for chunk in chunks:
                yield chunk
        finally:
            await chunks.aclose()


async def _plan_layout(
    env: BuildEnv, result: BuildResult, attributes: Mapping[str, str]
) -> Sequence[tuple[BuiltImage, str]]:
    """Return each image with its subdirectory, such as `linux_arm_v7`, or "" for none."""
    platform_split = parse_bool_attribute(attributes, "platform-split")
    if result.is_multi_platform if platform_split is None else platform_split:
        return [
            (image, format_platform(image.target.platform).replace("/", "_"))
            for image in result.images
        ]
    if len(result.images) > 1:
        await _check_no_overlap(env, result)
    return [(image, "") for image in result.images]


async def _check_no_overlap(env: BuildEnv, result: BuildResult) -> None:
    """Reject platforms whose files would overwrite each other. Errors: Conflict."""
    platform_by_path: dict[str, str] = {}
    for image in result.images:
        platform = format_platform(image.target.platform)
        async with view_layers(env, image.layers) as tree:
            checksums = await env.files.checksums(tree)
        for path in checksums:
            if path in platform_by_path:
                raise Conflict(
                    f"cannot overwrite {path} from {platform_by_path[path]} with {platform} "
                    "when split option is disabled"
                )
            platform_by_path[path] = platform
