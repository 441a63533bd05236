"""Set up a stage's initial root file system and image config from its FROM instruction."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from msgspec import UNSET, structs

from engine.builder.dockerfile.image_config import get_variables, with_variables
from engine.builder.dockerfile.instructions import Copy, Instruction, Run, SimpleInstruction
from engine.builder.linter.checks import check_base_platform
from engine.builder.plan.dependencies import resolve_from_flag
from engine.builder.plan.paths import to_absolute
from engine.builder.plan.scope import PlatformScope
from engine.builder.plan.stages import SCRATCH, ResolvedStage
from engine.builder.plan.state import StageState, compute_step_id
from engine.builder.plan.steps import (
    BaseImage,
    BuildStep,
    CopyFiles,
    CopyPart,
    ImageRequest,
    Source,
    StepFiles,
    UseImage,
)
from engine.builder.plan.unset import apply_reset
from engine.images.core.image_config import ConfigRootFS, ImageConfigFile
from engine.images.core.platform import normalize_platform
from skep.api.types.containers import ContainerConfig
from skep.registry.core.manifest import OciPlatform

_DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def start_stage(
    scope: PlatformScope,
    stages: Sequence[ResolvedStage],
    planned: Mapping[int, StageState],
    resolved: ResolvedStage,
    instructions: Sequence[Instruction],
) -> StageState:
    """Return the state of a stage before its first instruction."""
    state = StageState(
        scope=scope,
        stages=stages,
        planned=planned,
        resolved=resolved,
        total_steps=sum(map(_creates_layer, instructions)),
        image=_create_empty_image(scope.platform),
        variables={},
        lines=resolved.stage.lines,
    )
    match resolved.base:
        case int(number):
            state = _inherit_stage(state, planned[number])
        case ImageRequest() as request:
            image = scope.images[request]
            _check_platform(state, image)
            state = _inherit_image(state, image)
        case None:
            pass
        case files:
            state = _start_from_files(state, files)
    if resolved.stage.reset and not resolved.is_replaced:
        state = apply_reset(state, resolved.stage.reset)
    config = state.config
    if "PATH" not in get_variables(config):
        config = with_variables(config, {"PATH": _DEFAULT_PATH})
    variables = {**state.variables, **get_variables(config)}
    directory = to_absolute("/", config.WorkingDir)
    return replace(state.with_config(config), variables=variables, directory=directory)


def resolve_from_source(state: StageState, name: str) -> tuple[StageState, Source]:
    """Resolve `COPY --from` or `--mount=from=`, adding a step if it refers to an image.

    Errors:  InvalidArgument.
    """
    from_target = resolve_from_flag(state.scope, state.stages, state.resolved, name)
    if isinstance(from_target, int):
        rootfs_step = state.planned[from_target].rootfs_step
        if rootfs_step is not None:
            return state, StepFiles(rootfs_step)
        from_target = None
    if not (from_target is None or isinstance(from_target, ImageRequest)):
        return state, from_target
    image = state.scope.images[from_target] if from_target else None
    action = _to_use_image_action(image)
    step = BuildStep(
        id=compute_step_id(action, None), name=f"FROM {action.reference}", action=action
    )
    return replace(state, steps=(*state.steps, step)), StepFiles(step.id)


def _check_platform(state: StageState, image: BaseImage) -> None:
    actual = OciPlatform(os=image.config.os, architecture=image.config.architecture)
    expected = state.resolved.platform
    if actual.os and actual.architecture:
        platform_names = [
            f"{platform.os}/{platform.architecture}"
            for platform in (expected, normalize_platform(actual))
        ]
        check_base_platform(
            state.scope.linter, state.lines, state.resolved.stage.image, *platform_names
        )


def _creates_layer(instruction: Instruction) -> bool:
    is_workdir = isinstance(instruction, SimpleInstruction) and instruction.name == "WORKDIR"
    return is_workdir or isinstance(instruction, (Run, Copy))


def _inherit_stage(state: StageState, parent: StageState) -> StageState:
    config = structs.replace(parent.config, OnBuild=UNSET)
    return replace(
        state,
        image=structs.replace(parent.image, config=config),
        variables=dict(parent.variables),
        arg_names=dict(parent.arg_names),
        has_workdir=parent.has_workdir,
        base_digest=parent.base_digest,
        rootfs_step=parent.rootfs_step,
        layers=parent.layers,
    )


def _inherit_image(state: StageState, image: BaseImage) -> StageState:
    state = replace(state, image=_select_inherited_config(image.config), base_digest=image.digest)
    if not image.chain_ids:
        return state
    state = replace(state, total_steps=state.total_steps + 1)
    step = state.create_step(_to_use_image_action(image), f"FROM {image.reference}")
    return replace(state, step_count=1, rootfs_step=step.id, steps=(step,))


def _start_from_files(state: StageState, files: Source) -> StageState:
    """Start a stage from a named context, whose files become the image's first layer."""
    text = f"FROM {state.resolved.stage.image}"
    state = replace(state, total_steps=state.total_steps + 1).append_history(text, has_layer=True)
    action = CopyFiles(parts=(CopyPart(source=files),), destination="/")
    step = state.create_step(action, text)
    return replace(state, step_count=1, rootfs_step=step.id, layers=(step.id,), steps=(step,))


def _create_empty_image(platform: OciPlatform) -> ImageConfigFile:
    return ImageConfigFile(
        architecture=platform.architecture,
        variant=platform.variant,
        os=platform.os,
        os_version=platform.os_version,
        config=ContainerConfig(WorkingDir="/"),
    )


def _select_inherited_config(image: ImageConfigFile) -> ImageConfigFile:
    """Return the fields of a base image's config that a stage inherits."""
    config = image.config
    return structs.replace(
        image,
        created="",
        comment="",
        docker_version="",
        rootfs=ConfigRootFS(),
        config=ContainerConfig(
            User=config.User,
            ExposedPorts=config.ExposedPorts,
            Env=config.Env,
            Entrypoint=config.Entrypoint,
            Cmd=config.Cmd,
            Volumes=config.Volumes,
            WorkingDir=config.WorkingDir,
            Labels=config.Labels,
            StopSignal=config.StopSignal,
            StopTimeout=config.StopTimeout,
            ArgsEscaped=config.ArgsEscaped,
            Healthcheck=config.Healthcheck,
            Shell=config.Shell,
        ),
    )


def _to_use_image_action(image: BaseImage | None) -> UseImage:
    if image is None:
        return UseImage(reference=SCRATCH, chain_ids=())
    return UseImage(reference=image.reference, chain_ids=image.chain_ids)
