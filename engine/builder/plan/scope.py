"""The planner inputs that all stages share for one target platform, such as the global ARGs."""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass, field

from engine.builder.dockerfile.budget import ITEM_OVERHEAD_BYTES, ExpansionBudget
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.instructions import Dockerfile
from engine.builder.linter.warnings import Linter
from engine.builder.plan.export_options import parse_epoch_s
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.steps import BaseImage, ImageRequest
from engine.images.core.platform import format_platform, normalize_platform
from skep.api.errors import InvalidArgument
from skep.registry.core.manifest import OciPlatform

_EPOCH_ARG = "SOURCE_DATE_EPOCH"


@dataclass(frozen=True, slots=True, kw_only=True)
class PlatformScope:
    """The inputs for planning one target platform.

    A stage can use an entry of `global_args` only after redeclaring it with ARG. `linter` collects
    warnings. `ignored` holds the paths that `.dockerignore` excludes. `budget` limits the memory
    that planning may use, and is shared by all platforms of a build.
    """

    dockerfile: Dockerfile
    options: BuildOptions
    images: Mapping[ImageRequest, BaseImage]
    platform: OciPlatform
    global_args: Mapping[str, str]
    linter: Linter = field(default_factory=Linter)
    ignored: Container[str] = ()
    budget: ExpansionBudget = field(default_factory=ExpansionBudget)

    @property
    def epoch_s(self) -> int | None:
        """The value of SOURCE_DATE_EPOCH. Errors: InvalidArgument."""
        text = self.options.build_args.get(_EPOCH_ARG) or self.global_args.get(_EPOCH_ARG)
        return parse_epoch_s(text or "", _EPOCH_ARG)


def create_scopes(
    dockerfile: Dockerfile,
    options: BuildOptions,
    images: Mapping[ImageRequest, BaseImage],
    build_platform: OciPlatform,
) -> list[PlatformScope]:
    """Return a scope for each target platform. Errors: DockerfileError."""
    build_platform, budget = normalize_platform(build_platform), ExpansionBudget()
    return [
        PlatformScope(
            dockerfile=dockerfile,
            options=options,
            images=images,
            platform=platform,
            global_args=_compute_global_args(dockerfile, options, platform, build_platform, budget),
            budget=budget,
        )
        for platform in map(normalize_platform, options.platforms or (build_platform,))
    ]


def _compute_global_args(
    dockerfile: Dockerfile,
    options: BuildOptions,
    platform: OciPlatform,
    build_platform: OciPlatform,
    budget: ExpansionBudget,
) -> dict[str, str]:
    """Return the ARGs visible to FROM: the platform ARGs and any declared before the first FROM.

    Errors:  DockerfileError.
    """
    last_alias = dockerfile.stages[-1].alias
    values = {
        **_get_platform_args("BUILD", build_platform),
        **_get_platform_args("TARGET", platform),
        "TARGETSTAGE": options.target or last_alias or "default",
    }
    build_args = options.build_args
    values = {name: build_args.get(name) or value for name, value in values.items()}
    for argument in dockerfile.arguments:
        for name, default in argument.variables:
            value = build_args.get(name, default)
            if value is None:
                continue
            if name not in build_args:
                try:
                    value = expand(value, values, dockerfile.escape, budget=budget)
                except InvalidArgument as error:
                    raise DockerfileError(error.message, lines=[argument.lines]) from None
            budget.charge(ITEM_OVERHEAD_BYTES)
            values[name] = value
    return values


def _get_platform_args(prefix: str, platform: OciPlatform) -> dict[str, str]:
    return {
        f"{prefix}PLATFORM": format_platform(platform),
        f"{prefix}OS": platform.os,
        f"{prefix}OSVERSION": platform.os_version,
        f"{prefix}ARCH": platform.architecture,
        f"{prefix}VARIANT": platform.variant,
    }
