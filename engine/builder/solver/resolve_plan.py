"""Plan a build, with the images that it turns out to stand on."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import TypeVar

from msgspec.structs import replace

from engine.builder.dockerfile.path_patterns import PathPatterns
from engine.builder.linter.lint import check_dockerfile
from engine.builder.linter.warnings import Findings, to_news
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.plan import plan_build
from engine.builder.plan.steps import BaseImage, ImageWanted, MissingImages, Plan
from engine.builder.progress.journal import Journal
from engine.builder.sources.base_images import BaseImages
from engine.builder.sources.read_dockerfile import Definition

Outcome = TypeVar("Outcome")

CHECKS = "BUILDKIT_DOCKERFILE_CHECK"
"""The build argument that chooses the checks, in place of the Dockerfile's own line."""
_QUOTED_BYTES = 4 << 20


async def with_images(
    images: BaseImages, plan: Callable[[Mapping[ImageWanted, BaseImage]], Outcome | MissingImages]
) -> Outcome:
    """Return what a function makes of a Dockerfile, asked until no image is missing.

    The function runs in a thread.

    Errors:  those of the function, and of `BaseImages.find`.
    """
    while isinstance(found := await asyncio.to_thread(plan, dict(images.found)), MissingImages):
        await images.find(found.wanted)
    return found


async def checked_plan(
    definition: Definition, options: BuildOptions, images: BaseImages, findings: Findings
) -> Plan:
    """Return a build's plan; the build checks add what they find.

    Errors:  DockerfileError, and those of `BaseImages.find`.
    """
    dockerfile = definition.dockerfile
    ignored = await asyncio.to_thread(PathPatterns, definition.ignored)
    await asyncio.to_thread(check_dockerfile, dockerfile, findings)
    return await with_images(
        images,
        lambda found: plan_build(dockerfile, options, found, images.platform, findings, ignored),
    )


def tell_findings(findings: Findings, definition: Definition, journal: Journal) -> None:
    """Show the findings to the client. Errors: DockerfileError, if they are to fail the build."""
    for number, finding in enumerate(findings.found, 1):
        news = to_news(finding, definition.dockerfile, definition.step)
        # Each warning carries the whole Dockerfile, for the client to quote.
        is_quoted = number * len(news.source) <= _QUOTED_BYTES
        journal.add(news if is_quoted else replace(news, source=b"", lines=()))
    findings.refuse(definition.dockerfile)
