"""Convert a Dockerfile and build options to a plan."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from dataclasses import replace

from msgspec import structs

from engine.builder.dockerfile.image_config import with_labels
from engine.builder.dockerfile.instructions import Dockerfile
from engine.builder.linter.warnings import Linter
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.paths import to_absolute
from engine.builder.plan.sbom_scan import create_generator_request, plan_sbom_scan
from engine.builder.plan.scope import PlatformScope, create_scopes
from engine.builder.plan.state import StageState
from engine.builder.plan.steps import (
    BaseImage,
    BuildPlan,
    BuildStep,
    BuildTarget,
    ImageRequest,
    LocalFiles,
    MissingImages,
    list_inputs,
)
from engine.builder.plan.walk_stages import plan_stages
from engine.images.core.image_config import ImageConfigFile
from skep.registry.core.manifest import OciPlatform


def plan_build(
    dockerfile: Dockerfile,
    options: BuildOptions,
    images: Mapping[ImageRequest, BaseImage],
    build_platform: OciPlatform,
    linter: Linter | None = None,
    ignored: Container[str] = (),
) -> BuildPlan | MissingImages:
    """Return the steps of a build, or the images that must be resolved first.

    The caller resolves the missing images and calls this function again. That call may report more
    missing images, because ONBUILD triggers can refer to other images. `linter` collects warnings.
    `ignored` holds the paths that `.dockerignore` excludes from the context.
    Errors:  DockerfileError, which includes the offending lines.
    """
    steps: list[BuildStep] = []
    targets: list[BuildTarget] = []
    stages: list[BuildTarget] = []
    missing_images: dict[ImageRequest, None] = {}
    generator = _find_sbom_generator(options, images, build_platform)
    if isinstance(generator, ImageRequest):
        missing_images[generator] = None
    for scope in create_scopes(dockerfile, options, images, build_platform):
        planned = plan_stages(replace(scope, linter=linter or scope.linter, ignored=ignored))
        if isinstance(planned, MissingImages):
            missing_images |= dict.fromkeys(planned.requests)
        else:
            steps += [step for stage in planned.stages for step in stage.steps]
            target = _build_target(scope, planned.target)
            if isinstance(generator, BaseImage):
                steps += (sbom_steps := plan_sbom_scan(scope, planned, generator))
                target = replace(target, sbom_step=sbom_steps[-1].id)
            targets.append(target)
            if options.export_stages:
                scope_without_labels = replace(scope, options=replace(options, labels={}))
                stages += [
                    _build_target(scope_without_labels, stage) for stage in planned.stages[:-1]
                ]
    if missing_images:
        return MissingImages(tuple(missing_images))
    unique_steps = _deduplicate(steps)
    return BuildPlan(
        steps=unique_steps,
        targets=tuple(targets),
        stages=tuple(stages),
        local_paths=_collect_local_paths(unique_steps),
    )


def _find_sbom_generator(
    options: BuildOptions, images: Mapping[ImageRequest, BaseImage], build_platform: OciPlatform
) -> BaseImage | ImageRequest | None:
    if not options.sbom_generator:
        return None
    request = create_generator_request(options, build_platform)
    return images.get(request, request)


def _deduplicate(steps: Iterable[BuildStep]) -> tuple[BuildStep, ...]:
    """Merge steps with the same ID, keeping the first name."""
    merged: dict[str, BuildStep] = {}
    for step in steps:
        first = merged.setdefault(step.id, step)
        if step.ignores_cache and not first.ignores_cache:
            merged[step.id] = replace(first, ignores_cache=True)
    return tuple(merged.values())


def _build_target(scope: PlatformScope, state: StageState) -> BuildTarget:
    image = state.image
    if scope.options.labels:
        image = structs.replace(image, config=with_labels(image.config, scope.options.labels))
    return BuildTarget(
        platform=scope.platform,
        rootfs_step=state.rootfs_step,
        config=_with_platform(image, scope.platform) if scope.options.platforms else image,
        layers=state.layers,
        base_digest=state.base_digest,
        epoch_s=scope.epoch_s,
    )


def _with_platform(image: ImageConfigFile, platform: OciPlatform) -> ImageConfigFile:
    """Return a copy of the image config with its platform fields set from `platform`."""
    return structs.replace(
        image,
        os=platform.os,
        architecture=platform.architecture,
        variant=platform.variant,
        os_version=platform.os_version,
    )


def _collect_local_paths(steps: Iterable[BuildStep]) -> dict[str, tuple[str, ...]]:
    """Return the path patterns that are read from each local context, by context name.

    An empty tuple means that the whole context is read.
    """
    by_context: dict[str, set[str]] = {}
    for step in steps:
        for part in list_inputs(step.action):
            if isinstance(part.source, LocalFiles):
                names = {to_absolute("/", path)[1:] for path in part.paths}
                by_context.setdefault(part.source.name, set()).update(names)
    return {name: () if "" in paths else tuple(sorted(paths)) for name, paths in by_context.items()}
