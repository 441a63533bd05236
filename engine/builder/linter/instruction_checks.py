"""Lint rules for single instructions, and for instructions that a stage should not repeat."""

from __future__ import annotations

import re
from collections.abc import Sequence

from engine.builder.dockerfile.instructions import (
    Arg,
    CmdOrEntrypoint,
    Instruction,
    KeyValueInstruction,
    LineRange,
    SimpleInstruction,
    Stage,
)
from engine.builder.linter import rules
from engine.builder.linter.warnings import Linter

_SECRET_NAME = re.compile(
    "(?:_|^)(?:apikey|auth|credentials?|key|password|pword|passwd|psw|secret|token)(?:_|$)",
    re.IGNORECASE,
)
_NON_SECRET_NAME = re.compile("(?:_|^)(?:public|file|version)(?:_|$)", re.IGNORECASE)
_SINGLE_USE = frozenset({"CMD", "ENTRYPOINT", "HEALTHCHECK"})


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
