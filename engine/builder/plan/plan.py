"""A build's plan: a Dockerfile and what the client chose, as steps."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from dataclasses import replace

from msgspec import structs

from engine.builder.dockerfile.image_config import with_labels
from engine.builder.dockerfile.instructions import Dockerfile
from engine.builder.linter.warnings import Linter
from engine.builder.plan.local_sources import paths_read
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.sbom_scan import generator_wanted, scan
from engine.builder.plan.scope import Scope, scopes_of
from engine.builder.plan.state import StageState
from engine.builder.plan.steps import (
    BaseImage,
    BuildPlan,
    BuildStep,
    BuildTarget,
    ImageRequest,
    MissingImages,
)
from engine.builder.plan.walk_stages import finish
from engine.core.images.image_config import ImageConfigFile
from engine.core.images.manifest import Platform


def plan_build(
    dockerfile: Dockerfile,
    options: BuildOptions,
    images: Mapping[ImageRequest, BaseImage],
    machine: Platform,
    linter: Linter | None = None,
    ignored: Container[str] = (),
) -> BuildPlan | MissingImages:
    """Return the steps that a build needs, or the images without which they cannot be told.

    Asked again with these, it may want more: what an image brings by ONBUILD can name others.
    `findings` hears what is doubtful; `ignored` has the paths that the client's context leaves out.
    Errors:  DockerfileError with the lines.
    """
    steps: list[BuildStep] = []
    targets: list[BuildTarget] = []
    stages: list[BuildTarget] = []
    missing: dict[ImageRequest, None] = {}
    generator = _generator(options, images, machine)
    if isinstance(generator, ImageRequest):
        missing[generator] = None
    for scope in scopes_of(dockerfile, options, images, machine):
        finished = finish(replace(scope, linter=linter or scope.linter, ignored=ignored))
        if isinstance(finished, MissingImages):
            missing |= dict.fromkeys(finished.requests)
        else:
            steps += [step for stage in finished.stages for step in stage.steps]
            target = _target(scope, finished.target)
            if isinstance(generator, BaseImage):
                steps += (scanning := scan(scope, finished, generator))
                target = replace(target, sbom_step=scanning[-1].id)
            targets.append(target)
            if options.exports_stages:
                unlabelled = replace(scope, options=replace(options, labels={}))
                stages += [_target(unlabelled, stage) for stage in finished.stages[:-1]]
    if missing:
        return MissingImages(tuple(missing))
    merged = _merged(steps)
    return BuildPlan(
        steps=merged, targets=tuple(targets), stages=tuple(stages), local_paths=paths_read(merged)
    )


def _generator(
    options: BuildOptions, images: Mapping[ImageRequest, BaseImage], machine: Platform
) -> BaseImage | ImageRequest | None:
    if not options.sbom_generator:
        return None
    wanted = generator_wanted(options, machine)
    return images.get(wanted, wanted)


def _merged(steps: Iterable[BuildStep]) -> tuple[BuildStep, ...]:
    """Return each step once, under the name that it has first."""
    merged: dict[str, BuildStep] = {}
    for step in steps:
        first = merged.setdefault(step.id, step)
        if step.ignores_cache and not first.ignores_cache:
            merged[step.id] = replace(first, ignores_cache=True)
    return tuple(merged.values())


def _target(scope: Scope, state: StageState) -> BuildTarget:
    image = state.image
    if scope.options.labels:
        image = structs.replace(image, config=with_labels(image.config, scope.options.labels))
    return BuildTarget(
        platform=scope.platform,
        rootfs_step=state.tree,
        config=_for_platform(image, scope.platform) if scope.options.platforms else image,
        layers=state.layers,
        base_digest=state.base_digest,
        epoch_s=scope.epoch_s,
    )


def _for_platform(image: ImageConfigFile, platform: Platform) -> ImageConfigFile:
    """Return a configuration that says the platform which was asked for."""
    return structs.replace(
        image,
        os=platform.os,
        architecture=platform.architecture,
        variant=platform.variant,
        os_version=platform.os_version,
    )
