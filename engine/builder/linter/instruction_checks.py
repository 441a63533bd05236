"""Build checks of single instructions, and of those that a stage should have once."""

from __future__ import annotations

import re
from collections.abc import Sequence

from engine.builder.dockerfile.instructions import (
    Arg,
    Instruction,
    Lines,
    Pairs,
    Stage,
    Start,
    Words,
)
from engine.builder.linter import rules
from engine.builder.linter.warnings import Findings

_SECRET = re.compile(
    "(?:_|^)(?:apikey|auth|credentials?|key|password|pword|passwd|psw|secret|token)(?:_|$)",
    re.IGNORECASE,
)
_NO_SECRET = re.compile("(?:_|^)(?:public|file|version)(?:_|$)", re.IGNORECASE)
_USED_ONCE = frozenset({"CMD", "ENTRYPOINT", "HEALTHCHECK"})


def check_instruction(instruction: Instruction, findings: Findings, *, has_shell: bool) -> None:
    """Check one instruction; `has_shell` says that a SHELL stands before it in its stage."""
    name, lines = instruction.name, instruction.lines
    if name == "MAINTAINER":
        text = "Maintainer instruction is deprecated in favor of using label"
        findings.add(rules.MAINTAINER_DEPRECATED, lines, text)
    elif isinstance(instruction, Start):
        if instruction.command.shell_text is not None and not has_shell:
            text = (
                f"JSON arguments recommended for {name} to prevent unintended behavior "
                "related to OS signals"
            )
            findings.add(rules.JSON_ARGS, lines, text)
    elif isinstance(instruction, Pairs):
        if instruction.is_legacy:
            text = f'"{name} key=value" should be used instead of legacy "{name} key value" format'
            findings.add(rules.LEGACY_KEY_VALUE, lines, text)
        if name == "ENV":
            _check_secrets(instruction, [key for key, _ in instruction.pairs], findings)
    elif isinstance(instruction, Arg):
        _check_secrets(instruction, [key for key, _ in instruction.variables], findings)
    elif isinstance(instruction, Words) and name == "EXPOSE":
        _check_ports(instruction, findings)


def _check_secrets(instruction: Instruction, keys: Sequence[str], findings: Findings) -> None:
    for key in keys:
        if _SECRET.search(key) and not _NO_SECRET.search(key):
            text = (
                "Do not use ARG or ENV instructions for sensitive data "
                f'({instruction.name} "{key}")'
            )
            findings.add(rules.SECRETS_USED, instruction.lines, text)


def _check_ports(instruction: Words, findings: Findings) -> None:
    for port in instruction.words:
        _, _, protocol = port.partition("/")
        if "$" not in protocol and protocol != protocol.lower():
            text = f"Defined protocol '{port}' in EXPOSE instruction should be lowercase"
            findings.add(rules.EXPOSE_PROTO_CASING, instruction.lines, text)
        if ":" in port and "$" not in port:
            text = (
                "EXPOSE instruction should not define an IP address or host-port mapping, "
                f"found '{port}'"
            )
            findings.add(rules.EXPOSE_INVALID_FORMAT, instruction.lines, text)


def check_used_once(stage: Stage, findings: Findings) -> None:
    """Note instructions of which a stage uses the last one only."""
    last: dict[str, Lines] = {}
    for instruction in stage.instructions:
        name = instruction.name
        if name in _USED_ONCE:
            if name in last:
                text = (
                    f"Multiple {name} instructions should not be used in the same stage "
                    "because only the last one will be used"
                )
                findings.add(rules.MULTIPLE_INSTRUCTIONS, last[name], text)
            last[name] = instruction.lines
