"""Send the files of what was built to the client: as a folder or as a tar."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping, Sequence

from api.errors import Conflict
from engine.builder.attestations.attest import mount_with_attestations
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.exporters.core.tars import joined
from engine.builder.plan.export_options import parse_bool_attribute
from engine.builder.requests import BuildResult, BuiltImage, Export
from engine.builder.snapshots.views import view_layers
from engine.core.images.platform import format_platform
from engine.ports.archiver import StoppedRootfs


async def export_folder(
    env: BuildEnv, built: BuildResult, asked: Export, client: BuildClient
) -> None:
    """Send all files; those of several platforms each to a folder of its platform.

    `asked.attributes`: `platform-split=false` sends all to one folder.
    Errors:  Conflict (two platforms have a file of the same name), and the client's own.
    """
    for image, folder in await _placed(env, built, asked.attributes):
        async with mount_with_attestations(env, built, image, asked.attributes) as files:
            await client.send_directory(asked.index, files.root, folder)


async def export_tar(env: BuildEnv, built: BuildResult, asked: Export, client: BuildClient) -> None:
    """Send all files in one tar, as `export_folder` places them. Errors: the same."""
    placed = await _placed(env, built, asked.attributes)
    await client.send_tar(asked.index, joined(_tar(env, built, asked, *each) for each in placed))


async def _tar(
    env: BuildEnv, built: BuildResult, asked: Export, image: BuiltImage, folder: str
) -> AsyncGenerator[bytes, None]:
    trees = env.archiver
    async with mount_with_attestations(env, built, image, asked.attributes) as files:
        tree = StoppedRootfs(files.root, ids=env.packed_ids)
        if folder:
            _, chunks = await trees.pack(tree, "/", folder)
        else:
            chunks = await trees.pack_rootfs(tree)
        try:
            async for chunk in chunks:
                yield chunk
        finally:
            await chunks.aclose()


async def _placed(
    env: BuildEnv, built: BuildResult, attributes: Mapping[str, str]
) -> Sequence[tuple[BuiltImage, str]]:
    """Return each image with the name of its folder, `linux_arm_v7`, "" for none."""
    split = parse_bool_attribute(attributes, "platform-split")
    if built.is_multi_platform if split is None else split:
        return [
            (each, format_platform(each.target.platform).replace("/", "_")) for each in built.images
        ]
    if len(built.images) > 1:
        await _check_apart(env, built)
    return [(each, "") for each in built.images]


async def _check_apart(env: BuildEnv, built: BuildResult) -> None:
    """Refuse files of several platforms that would replace one another. Errors: Conflict."""
    owners: dict[str, str] = {}
    for image in built.images:
        platform = format_platform(image.target.platform)
        async with view_layers(env, image.layers) as files:
            found = await env.files.checksums(files)
        for path in found:
            if path in owners:
                raise Conflict(
                    f"cannot overwrite {path} from {owners[path]} with {platform} when split "
                    "option is disabled"
                )
            owners[path] = platform
