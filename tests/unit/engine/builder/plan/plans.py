"""Helpers that plan Dockerfiles against fake base images."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from engine.builder.dockerfile.parse import parse_dockerfile
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.plan import plan_build
from engine.builder.plan.steps import BaseImage, BuildPlan, BuildTarget, ImageRequest, MissingImages
from engine.images.core.image_config import History, ImageConfigFile
from skep.api.types.containers import ContainerConfig
from skep.registry.core.manifest import OciPlatform

MACHINE = OciPlatform(os="linux", architecture="amd64")


def image_config(**config: Any) -> ImageConfigFile:
    """Return the configuration of an image with one layer."""
    return ImageConfigFile(
        created="2026-01-01T00:00:00Z",
        architecture="amd64",
        os="linux",
        config=ContainerConfig(**{"Env": ["PATH=/bin"], **config}),
        history=[History(created="2026-01-01T00:00:00Z", created_by="ADD rootfs /")],
    )


def make_plan(
    text: str, images: Mapping[str, ImageConfigFile] | None = None, **options: Any
) -> BuildPlan:
    """Plan a Dockerfile; `images` maps short image names to their configs."""
    return make_plan_with_images(text, images, **options)[0]


def make_plan_with_images(
    text: str, images: Mapping[str, ImageConfigFile] | None = None, **options: Any
) -> tuple[BuildPlan, dict[ImageRequest, BaseImage]]:
    """Plan a Dockerfile, and also return the base images that it resolved."""
    file = parse_dockerfile(text.encode())
    resolved: dict[ImageRequest, BaseImage] = {}
    configs = images or {}
    while True:
        plan = plan_build(file, BuildOptions(**options), resolved, MACHINE)
        if not isinstance(plan, MissingImages):
            return plan, resolved
        assert not set(plan.requests) & set(resolved)
        for request in plan.requests:
            name = request.reference.removeprefix("docker.io/library/").removesuffix(":latest")
            resolved[request] = BaseImage(
                reference=request.reference,
                digest=f"digest of {name}",
                chain_ids=(f"{name} for {request.platform}",),
                config=configs.get(name, image_config()),
            )


def plan_target(
    text: str, images: Mapping[str, ImageConfigFile] | None = None, **options: Any
) -> BuildTarget:
    """Plan a Dockerfile and return its only target."""
    (target,) = make_plan(text, images, **options).targets
    return target


def step_names(plan: BuildPlan) -> list[str]:
    """Return the names of a plan's steps."""
    return [step.name for step in plan.steps]


def history(target: BuildTarget) -> list[str]:
    """Return the history entries that the Dockerfile added to the base image's."""
    return [entry.created_by for entry in target.config.history if entry.comment]
