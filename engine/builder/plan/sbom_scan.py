"""Plan the steps that generate an SBOM by running a scanner image over the build result.

Source:  BuildKit's SBOM scanning protocol, and its build arguments BUILDKIT_SBOM_SCAN_*.
"""

from __future__ import annotations

from collections.abc import Mapping

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.image_config import get_variables
from engine.builder.plan.options import CONTEXT, BuildOptions
from engine.builder.plan.paths import to_absolute
from engine.builder.plan.scope import PlatformScope
from engine.builder.plan.state import StageState, compute_step_id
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
from engine.builder.plan.walk_stages import PlannedStages
from engine.images.core.platform import format_platform
from skep.api.errors import InvalidArgument
from skep.api.go_text import parse_bool
from skep.api.references import parse_normalized
from skep.registry.core.manifest import OciPlatform

SBOM_OUTPUT_DIR = "/run/out"
MAIN_SBOM_NAME = "sbom"

_MAIN_SCAN_DIR, _EXTRA_SCAN_DIR = "/run/src/core", "/run/src/extras"
_SCAN_STAGE, _SCAN_CONTEXT = "BUILDKIT_SBOM_SCAN_STAGE", "BUILDKIT_SBOM_SCAN_CONTEXT"


def create_generator_request(options: BuildOptions, build_platform: OciPlatform) -> ImageRequest:
    """Return a request for the scanner image, for the build platform. Errors: DockerfileError."""
    try:
        reference = parse_normalized(options.sbom_generator).with_default_tag()
    except InvalidArgument as error:
        raise DockerfileError(
            f"invalid SBOM generator {options.sbom_generator[:200]!r}: {error.message}"
        ) from None
    return ImageRequest(str(reference), format_platform(build_platform))


def plan_sbom_scan(
    scope: PlatformScope, planned: PlannedStages, generator: BaseImage
) -> tuple[BuildStep, ...]:
    """Return the steps that scan a target; the result of the last step contains the SBOMs.

    Errors:  DockerfileError (the image has no command).
    """
    config, target = generator.config.config, planned.target
    args = (*(config.Entrypoint or ()), *(config.Cmd or ()))
    if not args:
        raise DockerfileError(f"SBOM generator {generator.reference} has no command")
    extra_sources = _find_extra_sources(planned)
    variables = {
        **get_variables(config),
        "BUILDKIT_SCAN_DESTINATION": SBOM_OUTPUT_DIR,
        "BUILDKIT_SCAN_SOURCE": f"{_MAIN_SCAN_DIR}/{MAIN_SBOM_NAME}",
        **({"BUILDKIT_SCAN_SOURCE_EXTRAS": _EXTRA_SCAN_DIR} if extra_sources else {}),
    }
    rootfs: Source = StepFiles(target.rootfs_step) if target.rootfs_step else InlineFiles(())
    bind_mounts = {f"{_MAIN_SCAN_DIR}/{MAIN_SBOM_NAME}": rootfs}
    bind_mounts |= {
        f"{_EXTRA_SCAN_DIR}/{MAIN_SBOM_NAME}-{name}": source
        for name, source in extra_sources.items()
    }
    command = RunCommand(
        arguments=args,
        environment=tuple(f"{name}={value}" for name, value in variables.items()),
        directory=to_absolute("/", config.WorkingDir),
        mounts=(
            Mount(kind="tmpfs", target="/tmp"),  # noqa: S108 a path inside the container
            *(
                Mount(kind="bind", target=path, source=source, read_only=True)
                for path, source in bind_mounts.items()
            ),
        ),
    )
    platform = format_platform(scope.platform)
    scan_step_name = f"[{platform}] generating sbom using {generator.reference}"
    use_image = UseImage(reference=generator.reference, chain_ids=generator.chain_ids)
    steps = [_create_step(use_image, f"docker-image://{generator.reference}", None)]
    mkdir = MakeDirectory(path=SBOM_OUTPUT_DIR)
    steps.append(_create_step(mkdir, f"[{platform}] creating the sbom output directory", steps[-1]))
    steps.append(
        _create_step(command, scan_step_name, steps[-1], ignores_cache=scope.options.no_cache == ())
    )
    return tuple(steps)


def _create_step(
    action: Action, name: str, parent: BuildStep | None, *, ignores_cache: bool = False
) -> BuildStep:
    base = parent.id if parent else None
    return BuildStep(
        id=compute_step_id(action, base),
        name=name,
        action=action,
        base=base,
        ignores_cache=ignores_cache,
    )


def _find_extra_sources(planned: PlannedStages) -> dict[str, Source]:
    """Return the earlier stages and the build context, if BUILDKIT_SBOM_SCAN_* selects them."""
    sources: dict[str, Source] = {}
    for state in planned.stages:
        name = state.resolved.stage.alias or str(state.resolved.number)
        if parse_bool(_get_build_arg(state, _SCAN_CONTEXT)):
            sources[CONTEXT] = LocalFiles(CONTEXT)
        if state is not planned.target and state.rootfs_step:
            stage_filter = _get_build_arg(state, _SCAN_STAGE)
            if parse_bool(stage_filter) or name in stage_filter.split(","):
                sources[name] = StepFiles(state.rootfs_step)
    return sources


def _get_build_arg(state: StageState, name: str) -> str:
    """Return an ARG's value in the stage, falling back to the global ARG. ENV is not consulted."""
    values: Mapping[str, str] = (
        state.variables if name in state.arg_names else state.scope.global_args
    )
    return values.get(name, "")
