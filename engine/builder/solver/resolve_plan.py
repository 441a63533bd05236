"""Plan a build, with the images that it turns out to stand on."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import TypeVar

from msgspec.structs import replace

from engine.builder.dockerfile.path_patterns import PathPatterns
from engine.builder.linter.lint import check_dockerfile
from engine.builder.linter.warnings import Linter, to_vertex_warning
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.plan import plan_build
from engine.builder.plan.steps import BaseImage, BuildPlan, ImageRequest, MissingImages
from engine.builder.progress.journal import ProgressJournal
from engine.builder.sources.base_images import BaseImages
from engine.builder.sources.read_dockerfile import BuildDefinition

Outcome = TypeVar("Outcome")

CHECKS = "BUILDKIT_DOCKERFILE_CHECK"
"""The build argument that chooses the checks, in place of the Dockerfile's own line."""
_QUOTED_BYTES = 4 << 20


async def with_images(
    images: BaseImages, plan: Callable[[Mapping[ImageRequest, BaseImage]], Outcome | MissingImages]
) -> Outcome:
    """Return what a function makes of a Dockerfile, asked until no image is missing.

    The function runs in a thread.

    Errors:  those of the function, and of `BaseImages.resolve`.
    """
    while isinstance(found := await asyncio.to_thread(plan, dict(images.resolved)), MissingImages):
        await images.resolve(found.requests)
    return found


async def checked_plan(
    definition: BuildDefinition, options: BuildOptions, images: BaseImages, linter: Linter
) -> BuildPlan:
    """Return a build's plan; the build checks add what they find.

    Errors:  DockerfileError, and those of `BaseImages.resolve`.
    """
    dockerfile = definition.dockerfile
    ignored = await asyncio.to_thread(PathPatterns, definition.ignored)
    await asyncio.to_thread(check_dockerfile, dockerfile, linter)
    return await with_images(
        images,
        lambda found: plan_build(dockerfile, options, found, images.platform, linter, ignored),
    )


def tell_findings(linter: Linter, definition: BuildDefinition, journal: ProgressJournal) -> None:
    """Show the findings to the client. Errors: DockerfileError, if they are to fail the build."""
    for number, finding in enumerate(linter.warnings, 1):
        news = to_vertex_warning(finding, definition.dockerfile, definition.step)
        # Each warning carries the whole Dockerfile, for the client to quote.
        is_quoted = number * len(news.source) <= _QUOTED_BYTES
        journal.add(news if is_quoted else replace(news, source=b"", lines=()))
    linter.raise_if_error(definition.dockerfile)
