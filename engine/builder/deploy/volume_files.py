"""Hash the files of a built image that volumes would hide."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from engine.builder.env import BuildEnv
from engine.builder.plan.steps import CopyPart, StepFiles
from engine.builder.progress.events import VertexWarning
from engine.builder.progress.journal import ProgressJournal
from engine.builder.requests import BuiltImage
from engine.builder.snapshots.views import view_layers
from skep.api.errors import SkepError
from skep.api.mount_targets import clean_target
from skep.api.patterns.wildcards import escape_wildcards
from skep.api.types.deploys.stack_builds import MAX_VOLUME_PATHS, VolumeFiles

_DIGEST_DIGITS: Final = 8


async def hash_volume_files(
    env: BuildEnv, image: BuiltImage, mount_paths: Sequence[str], journal: ProgressJournal
) -> list[VolumeFiles]:
    """Return a digest for each mount path and each `VOLUME` under which the image has files."""
    declared = {*map(clean_target, image.target.config.config.Volumes or ())}
    paths = sorted({*declared, *map(clean_target, mount_paths[:MAX_VOLUME_PATHS])})
    step = image.target.rootfs_step
    if not paths or not image.layers or step is None:
        return []
    files = []
    async with view_layers(env, image.layers) as tree:
        for path in paths[:MAX_VOLUME_PATHS]:
            part = CopyPart(source=StepFiles(step), paths=(escape_wildcards(path),))
            try:
                if await env.files.has_content(tree, path):
                    digest = await env.files.digest(tree, part)
                    files.append(VolumeFiles(path, digest[-_DIGEST_DIGITS:], path in declared))
            except SkepError as error:
                text = f"cannot check whether the volume at {path} hides files: {error.message}"
                journal.add(VertexWarning(step=step, short=text))
    return files
