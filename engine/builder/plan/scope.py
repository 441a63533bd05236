"""What all stages of a plan share, and the global arguments."""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass, field

from api.errors import InvalidArgument
from engine.builder.dockerfile.budget import ITEM_BYTES, ExpansionBudget
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.instructions import Dockerfile
from engine.builder.linter.warnings import Linter
from engine.builder.plan.export_options import parse_epoch_s
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.steps import BaseImage, ImageRequest
from engine.core.images.manifest import Platform
from engine.core.images.platform import format_platform, normalized

_EPOCH = "SOURCE_DATE_EPOCH"


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """A build for one platform. `arguments` are the global ones: a stage names those it wants.

    `findings` hears of what is doubtful; `ignored` has the paths that the client does not send.
    The platforms of a build share one `budget`.
    """

    dockerfile: Dockerfile
    options: BuildOptions
    images: Mapping[ImageRequest, BaseImage]
    platform: Platform
    arguments: Mapping[str, str]
    linter: Linter = field(default_factory=Linter)
    ignored: Container[str] = ()
    budget: ExpansionBudget = field(default_factory=ExpansionBudget)

    @property
    def epoch_s(self) -> int | None:
        """The time that SOURCE_DATE_EPOCH says. Errors: InvalidArgument."""
        text = self.options.build_args.get(_EPOCH) or self.arguments.get(_EPOCH)
        return parse_epoch_s(text or "", _EPOCH)


def scopes_of(
    dockerfile: Dockerfile,
    options: BuildOptions,
    images: Mapping[ImageRequest, BaseImage],
    machine: Platform,
) -> list[Scope]:
    """Return what a build asks for, once for each platform. Errors: DockerfileError."""
    machine, budget = normalized(machine), ExpansionBudget()
    return [
        Scope(
            dockerfile=dockerfile,
            options=options,
            images=images,
            platform=platform,
            arguments=_global_arguments(dockerfile, options, platform, machine, budget),
            budget=budget,
        )
        for platform in map(normalized, options.platforms or (machine,))
    ]


def _global_arguments(
    dockerfile: Dockerfile,
    options: BuildOptions,
    platform: Platform,
    machine: Platform,
    budget: ExpansionBudget,
) -> dict[str, str]:
    """Return the arguments that FROM lines see: of the platforms, and those before the first FROM.

    Errors:  DockerfileError.
    """
    last = dockerfile.stages[-1].alias
    known = {
        **_platform_arguments("BUILD", machine),
        **_platform_arguments("TARGET", platform),
        "TARGETSTAGE": options.target or last or "default",
    }
    given = options.build_args
    known = {name: given.get(name) or value for name, value in known.items()}
    for argument in dockerfile.arguments:
        for name, default in argument.variables:
            value = given.get(name, default)
            if value is None:
                continue
            if name not in given:
                try:
                    value = expand(value, known, dockerfile.escape, budget=budget)
                except InvalidArgument as error:
                    raise DockerfileError(error.message, lines=[argument.lines]) from None
            budget.spend(ITEM_BYTES)
            known[name] = value
    return known


def _platform_arguments(prefix: str, platform: Platform) -> dict[str, str]:
    return {
        f"{prefix}PLATFORM": format_platform(platform),
        f"{prefix}OS": platform.os,
        f"{prefix}OSVERSION": platform.os_version,
        f"{prefix}ARCH": platform.architecture,
        f"{prefix}VARIANT": platform.variant,
    }
