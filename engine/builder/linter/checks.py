"""Lint checks for stages and instructions, including the checks that the planner runs."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence

from engine.builder.dockerfile.budget import ExpansionBudget
from engine.builder.dockerfile.errors import suggest
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.instructions import (
    Arg,
    CmdOrEntrypoint,
    Dockerfile,
    Instruction,
    KeyValueInstruction,
    LineRange,
    SimpleInstruction,
    Stage,
)
from engine.builder.linter import rules
from engine.builder.linter.warnings import Linter
from skep.api.errors import InvalidArgument
from skep.api.references import parse_normalized

_RESERVED_STAGE_NAMES = frozenset({"context", "scratch"})
_TARGET_PLATFORM = re.compile(r"\$TARGETPLATFORM|\$\{TARGETPLATFORM\}")
# Placeholder values: the checks only need the built-in platform ARGs to be defined.
_PLACEHOLDER_PLATFORM = {
    "OS": "linux",
    "ARCH": "amd64",
    "PLATFORM": "linux/amd64",
    "VARIANT": "",
    "OSVERSION": "",
}
_BUILTIN_ARGS = {
    f"{prefix}{part}": _PLACEHOLDER_PLATFORM[part]
    for prefix in ("BUILD", "TARGET")
    for part in _PLACEHOLDER_PLATFORM
}

_SECRET_NAME = re.compile(
    "(?:_|^)(?:apikey|auth|credentials?|key|password|pword|passwd|psw|secret|token)(?:_|$)",
    re.IGNORECASE,
)
_NON_SECRET_NAME = re.compile("(?:_|^)(?:public|file|version)(?:_|$)", re.IGNORECASE)
_SINGLE_USE = frozenset({"CMD", "ENTRYPOINT", "HEALTHCHECK"})

# Suggestions compare every undefined name with every defined name, so they are skipped beyond these
# limits.
_MAX_VARIABLES = 1000
_MAX_WARNINGS_WITH_SUGGESTIONS = 100


def check_stage_names(stages: Sequence[Stage], linter: Linter) -> None:
    """Check stage names, and the casing of FROM and AS."""
    seen: set[str] = set()
    for stage in stages:
        if not stage.alias:
            continue
        from_keyword, *_, as_keyword, name = stage.text.split()
        if name != name.lower():
            message = f"Stage name '{name}' should be lowercase"
            linter.warn(rules.STAGE_NAME_CASING, stage.lines, message)
        if (from_keyword.islower() and not as_keyword.islower()) or (
            from_keyword.isupper() and not as_keyword.isupper()
        ):
            message = f"'{as_keyword}' and '{from_keyword}' keywords' casing do not match"
            linter.warn(rules.FROM_AS_CASING, stage.lines, message)
        if stage.alias in _RESERVED_STAGE_NAMES:
            message = f'Stage name should not use the same name as reserved stage "{stage.alias}"'
            linter.warn(rules.RESERVED_STAGE_NAME, stage.lines, message)
        if stage.alias in seen:
            message = f'Duplicate stage name "{stage.alias}", stage names should be unique'
            linter.warn(rules.DUPLICATE_STAGE_NAME, stage.lines, message)
        seen.add(stage.alias)


def check_bases(dockerfile: Dockerfile, linter: Linter) -> None:
    """Check the variables and platform of each FROM, using the ARG defaults."""
    declared_names = {name for argument in dockerfile.arguments for name, _ in argument.variables}
    budget = ExpansionBudget()
    defaults = _compute_default_args(dockerfile, budget)
    for stage in dockerfile.stages:
        undefined: set[str] = set()
        image = _try_expand(stage.image, defaults, dockerfile.escape, undefined, budget)
        _try_expand(stage.platform, defaults, dockerfile.escape, undefined, budget)
        for name in sorted(undefined - declared_names):
            hint = (
                suggest(name, [*declared_names, *_BUILTIN_ARGS])
                if may_suggest(linter, declared_names)
                else ""
            )
            message = f"FROM argument '{name}' is not declared{hint}"
            linter.warn(rules.UNDEFINED_ARG_IN_FROM, stage.lines, message)
        if image is not None and not _is_valid_reference(image):
            message = (
                f"Default value for ARG {stage.image} results in empty or invalid base image name"
            )
            linter.warn(rules.INVALID_DEFAULT_ARG, stage.lines, message)
        _check_platform(stage, linter)


def _check_platform(stage: Stage, linter: Linter) -> None:
    if _TARGET_PLATFORM.fullmatch(stage.platform):
        message = (
            f"Setting platform to predefined {stage.platform} in FROM is redundant "
            "as this is the default behavior"
        )
        linter.warn(rules.REDUNDANT_TARGET_PLATFORM, stage.lines, message)
    elif stage.platform and "$" not in stage.platform:
        parts = stage.platform.split("/")[:2]  # allowed in a stage named for its platform
        if not any(part in stage.alias for part in parts):
            message = f'FROM --platform flag should not use constant value "{stage.platform}"'
            linter.warn(rules.CONSTANT_PLATFORM, stage.lines, message)


def _compute_default_args(dockerfile: Dockerfile, budget: ExpansionBudget) -> dict[str, str]:
    """Return the values that the global ARGs have without any `--build-arg`."""
    values = dict(_BUILTIN_ARGS)
    for argument in dockerfile.arguments:
        for name, default in argument.variables:
            if default is not None:
                values[name] = _try_expand(default, values, dockerfile.escape, set(), budget) or ""
    return values


def _try_expand(
    word: str, values: dict[str, str], escape: str, undefined: set[str], budget: ExpansionBudget
) -> str | None:
    """Expand a word; return None if it is malformed, which the planner reports."""
    try:
        return expand(word, values, escape, undefined=undefined, budget=budget)
    except InvalidArgument:
        return None


def _is_valid_reference(name: str) -> bool:
    try:
        parse_normalized(name)
    except InvalidArgument:
        return False
    return True


def check_instruction(instruction: Instruction, linter: Linter, *, has_shell: bool) -> None:
    """Check one instruction; `has_shell` is true if a SHELL precedes it in its stage."""
    name, lines = instruction.name, instruction.lines
    if name == "MAINTAINER":
        message = "Maintainer instruction is deprecated in favor of using label"
        linter.warn(rules.MAINTAINER_DEPRECATED, lines, message)
    elif isinstance(instruction, CmdOrEntrypoint):
        if instruction.command.shell_text is not None and not has_shell:
            message = (
                f"JSON arguments recommended for {name} to prevent unintended behavior "
                "related to OS signals"
            )
            linter.warn(rules.JSON_ARGS, lines, message)
    elif isinstance(instruction, KeyValueInstruction):
        if instruction.is_legacy:
            message = (
                f'"{name} key=value" should be used instead of legacy "{name} key value" format'
            )
            linter.warn(rules.LEGACY_KEY_VALUE, lines, message)
        if name == "ENV":
            _check_secrets(instruction, [key for key, _ in instruction.pairs], linter)
    elif isinstance(instruction, Arg):
        _check_secrets(instruction, [key for key, _ in instruction.variables], linter)
    elif isinstance(instruction, SimpleInstruction) and name == "EXPOSE":
        _check_ports(instruction, linter)


def _check_secrets(instruction: Instruction, keys: Sequence[str], linter: Linter) -> None:
    for key in keys:
        if _SECRET_NAME.search(key) and not _NON_SECRET_NAME.search(key):
            message = (
                "Do not use ARG or ENV instructions for sensitive data "
                f'({instruction.name} "{key}")'
            )
            linter.warn(rules.SECRETS_USED, instruction.lines, message)


def _check_ports(instruction: SimpleInstruction, linter: Linter) -> None:
    for port in instruction.words:
        _, _, protocol = port.partition("/")
        if "$" not in protocol and protocol != protocol.lower():
            message = f"Defined protocol '{port}' in EXPOSE instruction should be lowercase"
            linter.warn(rules.EXPOSE_PROTO_CASING, instruction.lines, message)
        if ":" in port and "$" not in port:
            message = (
                "EXPOSE instruction should not define an IP address or host-port mapping, "
                f"found '{port}'"
            )
            linter.warn(rules.EXPOSE_INVALID_FORMAT, instruction.lines, message)


def check_repeated_instructions(stage: Stage, linter: Linter) -> None:
    """Warn about a repeated CMD, ENTRYPOINT or HEALTHCHECK: only the last takes effect."""
    previous_lines: dict[str, LineRange] = {}
    for instruction in stage.instructions:
        name = instruction.name
        if name in _SINGLE_USE:
            if name in previous_lines:
                message = (
                    f"Multiple {name} instructions should not be used in the same stage "
                    "because only the last one will be used"
                )
                linter.warn(rules.MULTIPLE_INSTRUCTIONS, previous_lines[name], message)
            previous_lines[name] = instruction.lines


def may_suggest(linter: Linter, defined: Collection[str]) -> bool:
    """Return whether a search for a similar name is cheap enough."""
    return len(defined) <= _MAX_VARIABLES and linter.warn_count < _MAX_WARNINGS_WITH_SUGGESTIONS


def check_variables(
    linter: Linter, lines: LineRange, undefined: Iterable[str], defined: Collection[str]
) -> None:
    """Warn about undefined variables in an instruction.

    `undefined` are the names that `expand` did not find, excluding ARGs declared without a value.
    `defined` are the candidates for a suggestion.
    """
    for name in sorted(undefined):
        hint = suggest(name, defined, "$") if may_suggest(linter, defined) else ""
        message = f"Usage of undefined variable '${name}'{hint}"
        linter.warn(rules.UNDEFINED_VAR, lines, message)


def check_workdir(linter: Linter, lines: LineRange, path: str) -> None:
    """Warn if the first WORKDIR of a stage, including its parent stages, is a relative path."""
    if not path.startswith("/"):
        message = f'Relative workdir "{path}" can have unexpected results if the base image changes'
        linter.warn(rules.WORKDIR_RELATIVE_PATH, lines, message)


def warn_ignored_source(linter: Linter, lines: LineRange, instruction_name: str, path: str) -> None:
    """Warn that `.dockerignore` excludes a source path of COPY or ADD."""
    verb = instruction_name.capitalize()
    message = f'Attempting to {verb} file "{path}" that is excluded by .dockerignore'
    linter.warn(rules.COPY_IGNORED_FILE, lines, message)


def check_base_platform(
    linter: Linter, lines: LineRange, image: str, expected: str, actual: str
) -> None:
    """Warn if a base image's platform (`os/architecture`) differs from the target platform."""
    if expected != actual:
        message = f'Base image {image} was pulled with platform "{actual}", expected "{expected}"'
        linter.warn(rules.INVALID_BASE_PLATFORM, lines, f"{message} for current build")
