"""Plans of Dockerfiles on images that need no store."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from api.types.containers import ContainerConfig
from engine.builder.dockerfile.parse import parse_dockerfile
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.plan import plan_build
from engine.builder.plan.steps import BaseImage, BuildPlan, BuildTarget, ImageRequest, MissingImages
from engine.core.images.image_config import History, ImageConfigFile
from engine.core.images.manifest import Platform

MACHINE = Platform(os="linux", architecture="amd64")


def image(**config: Any) -> ImageConfigFile:
    """Return the configuration of an image with one layer."""
    return ImageConfigFile(
        created="2026-01-01T00:00:00Z",
        architecture="amd64",
        os="linux",
        config=ContainerConfig(**{"Env": ["PATH=/bin"], **config}),
        history=[History(created="2026-01-01T00:00:00Z", created_by="ADD rootfs /")],
    )


def planned(
    text: str, images: Mapping[str, ImageConfigFile] | None = None, **options: Any
) -> BuildPlan:
    """Return the plan of a file; images have the configuration given for their short names."""
    return planned_on(text, images, **options)[0]


def planned_on(
    text: str, images: Mapping[str, ImageConfigFile] | None = None, **options: Any
) -> tuple[BuildPlan, dict[ImageRequest, BaseImage]]:
    """Return the plan of a file, and the images that it stands on."""
    file = parse_dockerfile(text.encode())
    found: dict[ImageRequest, BaseImage] = {}
    known = images or {}
    while True:
        plan = plan_build(file, BuildOptions(**options), found, MACHINE)
        if not isinstance(plan, MissingImages):
            return plan, found
        assert not set(plan.requests) & set(found)
        for wanted in plan.requests:
            name = wanted.reference.removeprefix("docker.io/library/").removesuffix(":latest")
            found[wanted] = BaseImage(
                reference=wanted.reference,
                digest=f"digest of {name}",
                chain_ids=(f"{name} for {wanted.platform}",),
                config=known.get(name, image()),
            )


def target(
    text: str, images: Mapping[str, ImageConfigFile] | None = None, **options: Any
) -> BuildTarget:
    """Return the only image that a file describes."""
    (found,) = planned(text, images, **options).targets
    return found


def names(plan: BuildPlan) -> list[str]:
    """Return the names of a plan's steps."""
    return [step.name for step in plan.steps]


def history(found: BuildTarget) -> list[str]:
    """Return what the image's own instructions are called in its history."""
    return [entry.created_by for entry in found.config.history if entry.comment]
