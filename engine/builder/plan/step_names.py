"""Format step names as BuildKit does, for example `[build 2/4] RUN make`."""

from __future__ import annotations

import re
from collections.abc import Mapping

from engine.builder.dockerfile.budget import BudgetExceeded, ExpansionBudget
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.heredocs import find_script_heredoc
from engine.builder.dockerfile.instructions import Instruction, Run
from engine.core.images.platform import format_platform
from skep.api.errors import InvalidArgument
from skep.api.url_credentials import redact_credentials
from skep.registry.core.manifest import OciPlatform

# Single quotes and the escape character prevent expansion.
_VARIABLE = re.compile(r"'[^']*'|\\.|\$(?:(\w+)|\{(\w+)\})", re.DOTALL)


def format_step_name(
    text: str,
    *,
    label: str,
    number: int,
    total_steps: int,
    is_trigger: bool = False,
    platforms: str = "",
) -> str:
    """Prefix an instruction with its stage and its number, padded to the total's width."""
    position = f"{number:{len(str(total_steps))}}/{total_steps}"
    prefix = " ".join(part for part in (platforms, label, position) if part)
    return f"[{prefix}] {'ONBUILD ' if is_trigger else ''}{redact_credentials(text)}"


def format_platforms(platform: OciPlatform, variables: Mapping[str, str]) -> str:
    """Return a stage's platform, followed by `->target` if it cross-compiles."""
    text = format_platform(platform)
    target = variables.get("TARGETPLATFORM", text)
    if target == text:
        return text
    return f"{text}->{target.removeprefix(f'{platform.os}/')}"


def format_instruction(
    instruction: Instruction, variables: Mapping[str, str], escape: str, budget: ExpansionBudget
) -> str:
    """Return an instruction as one line, with variables expanded where possible.

    Errors:  BudgetExceeded.
    """
    budget.charge_strings([instruction.text])
    name, _, arguments = instruction.text.partition(" ")
    if isinstance(instruction, Run):
        return f"{name.upper()} {_format_run_command(instruction, arguments, variables, budget)}"
    try:
        return f"{name.upper()} {expand(arguments, variables, escape, budget=budget)}"
    except BudgetExceeded:
        raise
    except InvalidArgument:
        return f"{name.upper()} {arguments}"


def _format_run_command(
    run: Run, text: str, variables: Mapping[str, str], budget: ExpansionBudget
) -> str:
    """Expand the build's variables in a command, and leave the others to the shell."""

    def substitute(match: re.Match[str]) -> str:
        value = variables.get(match[1] or match[2] or "", match[0])
        budget.charge_strings([value])
        return value

    heredoc = find_script_heredoc(run)
    if heredoc is not None:
        first_line, newline, _ = heredoc.content.strip().partition("\n")
        text = f"{text} ({first_line.rstrip()}{'...' if newline else ''})"
    return _VARIABLE.sub(substitute, text)
