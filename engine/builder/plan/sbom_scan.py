"""The step that lists the packages of a result: a generator's image runs over its files.

Source:  BuildKit's SBOM scanning protocol, and its build arguments BUILDKIT_SBOM_SCAN_*.
"""

from __future__ import annotations

from collections.abc import Mapping

from api.errors import InvalidArgument
from api.go_text import read_bool
from api.references import parse_normalized
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.image_config import variables_of
from engine.builder.plan.options import CONTEXT, BuildOptions
from engine.builder.plan.paths import absolute
from engine.builder.plan.scope import Scope
from engine.builder.plan.state import StageState, step_id
from engine.builder.plan.steps import (
    Action,
    BaseImage,
    BuildStep,
    ImageRequest,
    InlineFiles,
    LocalFiles,
    MakeDirectory,
    Mount,
    RunCommand,
    Source,
    StepFiles,
    UseImage,
)
from engine.builder.plan.walk_stages import Finished
from engine.core.images.manifest import Platform
from engine.core.images.platform import format_platform

LISTS = "/run/out"  # the directory that a generator writes to
MAIN_LIST = "sbom"

_CORE, _EXTRAS = "/run/src/core", "/run/src/extras"
_SCAN_STAGE, _SCAN_CONTEXT = "BUILDKIT_SBOM_SCAN_STAGE", "BUILDKIT_SBOM_SCAN_CONTEXT"


def generator_wanted(options: BuildOptions, machine: Platform) -> ImageRequest:
    """Return the generator's image, which runs on this machine. Errors: DockerfileError."""
    try:
        reference = parse_normalized(options.sbom_generator).with_default_tag()
    except InvalidArgument as error:
        raise DockerfileError(
            f"invalid SBOM generator {options.sbom_generator[:200]!r}: {error.message}"
        ) from None
    return ImageRequest(str(reference), format_platform(machine))


def scan(scope: Scope, finished: Finished, generator: BaseImage) -> tuple[BuildStep, ...]:
    """Return the steps that list the packages of a target; the last one's tree has the lists.

    Errors:  DockerfileError (the image has no command).
    """
    config, target = generator.config.config, finished.target
    words = (*(config.Entrypoint or ()), *(config.Cmd or ()))
    if not words:
        raise DockerfileError(f"SBOM generator {generator.reference} has no command")
    extras = _extras(finished)
    variables = {
        **variables_of(config),
        "BUILDKIT_SCAN_DESTINATION": LISTS,
        "BUILDKIT_SCAN_SOURCE": f"{_CORE}/{MAIN_LIST}",
        **({"BUILDKIT_SCAN_SOURCE_EXTRAS": _EXTRAS} if extras else {}),
    }
    tree: Source = StepFiles(target.tree) if target.tree else InlineFiles(())
    shown = {f"{_CORE}/{MAIN_LIST}": tree}
    shown |= {f"{_EXTRAS}/{MAIN_LIST}-{name}": source for name, source in extras.items()}
    command = RunCommand(
        arguments=words,
        environment=tuple(f"{name}={value}" for name, value in variables.items()),
        directory=absolute("/", config.WorkingDir),
        mounts=(
            Mount(kind="tmpfs", target="/tmp"),  # noqa: S108 the container's own
            *(
                Mount(kind="bind", target=place, source=source, read_only=True)
                for place, source in shown.items()
            ),
        ),
    )
    platform = format_platform(scope.platform)
    title = f"[{platform}] generating sbom using {generator.reference}"
    use = UseImage(reference=generator.reference, chain_ids=generator.chain_ids)
    steps = [_step(use, f"docker-image://{generator.reference}", None)]
    place = MakeDirectory(path=LISTS)
    steps.append(_step(place, f"[{platform}] making room for the sbom", steps[-1]))
    steps.append(_step(command, title, steps[-1], ignores_cache=scope.options.no_cache == ()))
    return tuple(steps)


def _step(
    action: Action, name: str, below: BuildStep | None, *, ignores_cache: bool = False
) -> BuildStep:
    base = below.id if below else None
    return BuildStep(
        id=step_id(action, base), name=name, action=action, base=base, ignores_cache=ignores_cache
    )


def _extras(finished: Finished) -> dict[str, Source]:
    """Return what else the Dockerfile wants scanned: stages before the target, the context."""
    found: dict[str, Source] = {}
    for state in finished.stages:
        name = state.placed.stage.alias or str(state.placed.number)
        if read_bool(_argument(state, _SCAN_CONTEXT)):
            found[CONTEXT] = LocalFiles(CONTEXT)
        if state is not finished.target and state.tree:
            wanted = _argument(state, _SCAN_STAGE)
            if read_bool(wanted) or name in wanted.split(","):
                found[name] = StepFiles(state.tree)
    return found


def _argument(state: StageState, name: str) -> str:
    """Return what an ARG of the stage says, else a global one; ENV does not count."""
    own: Mapping[str, str] = state.variables if name in state.arguments else state.scope.arguments
    return own.get(name, "")
