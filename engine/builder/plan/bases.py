"""The tree and the configuration that a stage begins with."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from msgspec import UNSET, structs

from api.types.containers import ContainerConfig
from engine.builder.dockerfile.image_config import variables_of, with_variables
from engine.builder.dockerfile.instructions import Copy, Instruction, Run, SimpleInstruction
from engine.builder.linter.plan_checks import check_base_platform
from engine.builder.plan.dependencies import origin_of
from engine.builder.plan.paths import absolute
from engine.builder.plan.resolve_name import SCRATCH
from engine.builder.plan.scope import Scope
from engine.builder.plan.stages import PlacedStage
from engine.builder.plan.state import StageState, step_id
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
from engine.builder.plan.unset import reset
from engine.core.images.image_config import ConfigRootFS, ImageConfigFile
from engine.core.images.manifest import Platform
from engine.core.images.platform import normalized

_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def begin(
    scope: Scope,
    stages: Sequence[PlacedStage],
    finished: Mapping[int, StageState],
    placed: PlacedStage,
    instructions: Sequence[Instruction],
) -> StageState:
    """Return a stage before its first instruction."""
    state = StageState(
        scope=scope,
        stages=stages,
        finished=finished,
        placed=placed,
        total=sum(map(_makes_layer, instructions)),
        image=_empty_image(scope.platform),
        variables={},
        lines=placed.stage.lines,
    )
    match placed.base:
        case int(number):
            state = _on_stage(state, finished[number])
        case ImageRequest() as wanted:
            image = scope.images[wanted]
            _check_platform(state, image)
            state = _on_image(state, image)
        case None:
            pass
        case files:
            state = _on_files(state, files)
    if placed.stage.reset and not placed.is_replaced:
        state = reset(state, placed.stage.reset)
    config = state.config
    if "PATH" not in variables_of(config):
        config = with_variables(config, {"PATH": _PATH})
    variables = {**state.variables, **variables_of(config)}
    directory = absolute("/", config.WorkingDir)
    return replace(state.configured(config), variables=variables, directory=directory)


def source_named(state: StageState, name: str) -> tuple[StageState, Source]:
    """Return what `--from` or a mount's `from` reads; a step may be needed to bring it.

    Errors:  InvalidArgument.
    """
    origin = origin_of(state.scope, state.stages, state.placed, name)
    if isinstance(origin, int):
        tree = state.finished[origin].tree
        if tree is not None:
            return state, StepFiles(tree)
        origin = None
    if not (origin is None or isinstance(origin, ImageRequest)):
        return state, origin
    image = state.scope.images[origin] if origin else None
    action = _use(image)
    step = BuildStep(id=step_id(action, None), name=f"FROM {action.reference}", action=action)
    return replace(state, steps=(*state.steps, step)), StepFiles(step.id)


def _check_platform(state: StageState, image: BaseImage) -> None:
    found = Platform(os=image.config.os, architecture=image.config.architecture)
    wanted = state.placed.platform
    if found.os and found.architecture:
        names = [f"{each.os}/{each.architecture}" for each in (wanted, normalized(found))]
        check_base_platform(state.scope.linter, state.lines, state.placed.stage.image, *names)


def _makes_layer(instruction: Instruction) -> bool:
    is_directory = isinstance(instruction, SimpleInstruction) and instruction.name == "WORKDIR"
    return is_directory or isinstance(instruction, (Run, Copy))


def _on_stage(state: StageState, parent: StageState) -> StageState:
    config = structs.replace(parent.config, OnBuild=UNSET)
    return replace(
        state,
        image=structs.replace(parent.image, config=config),
        variables=dict(parent.variables),
        arguments=dict(parent.arguments),
        has_directory=parent.has_directory,
        base_digest=parent.base_digest,
        tree=parent.tree,
        layers=parent.layers,
    )


def _on_image(state: StageState, image: BaseImage) -> StageState:
    state = replace(state, image=_inherited(image.config), base_digest=image.digest)
    if not image.chain_ids:
        return state
    state = replace(state, total=state.total + 1)
    step = state.step(_use(image), f"FROM {image.reference}")
    return replace(state, numbered=1, tree=step.id, steps=(step,))


def _on_files(state: StageState, files: Source) -> StageState:
    """Return a stage that stands on a folder, which is the first layer of its image."""
    shown = f"FROM {state.placed.stage.image}"
    state = replace(state, total=state.total + 1).recorded(shown, has_layer=True)
    action = CopyFiles(parts=(CopyPart(source=files),), destination="/")
    step = state.step(action, shown)
    return replace(state, numbered=1, tree=step.id, layers=(step.id,), steps=(step,))


def _empty_image(platform: Platform) -> ImageConfigFile:
    return ImageConfigFile(
        architecture=platform.architecture,
        variant=platform.variant,
        os=platform.os,
        os_version=platform.os_version,
        config=ContainerConfig(WorkingDir="/"),
    )


def _inherited(image: ImageConfigFile) -> ImageConfigFile:
    """Return what an image leaves to those that stand on it: nothing of a single container."""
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


def _use(image: BaseImage | None) -> UseImage:
    if image is None:
        return UseImage(reference=SCRATCH, chain_ids=())
    return UseImage(reference=image.reference, chain_ids=image.chain_ids)
