"""Names of steps, as people know them from BuildKit: `[build 2/4] RUN make`."""

from __future__ import annotations

import re
from collections.abc import Mapping

from api.errors import InvalidArgument
from api.url_credentials import redact_credentials
from engine.builder.dockerfile.budget import BudgetExceeded, ExpansionBudget
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.heredocs import script_heredoc
from engine.builder.dockerfile.instructions import Instruction, Run
from engine.core.images.manifest import Platform
from engine.core.images.platform import format_platform

# Single quotes and the escape letter keep variables from being filled in.
_VARIABLE = re.compile(r"'[^']*'|\\.|\$(?:(\w+)|\{(\w+)\})", re.DOTALL)


def step_name(
    shown: str,
    *,
    label: str,
    number: int,
    total: int,
    is_trigger: bool = False,
    platforms: str = "",
) -> str:
    """Return an instruction's text behind its stage and its number, padded to the total's width."""
    place = f"{number:{len(str(total))}}/{total}"
    words = " ".join(word for word in (platforms, label, place) if word)
    return f"[{words}] {'ONBUILD ' if is_trigger else ''}{redact_credentials(shown)}"


def shown_platforms(platform: Platform, variables: Mapping[str, str]) -> str:
    """Return a stage's platform, and behind an arrow the one that it compiles for."""
    text = format_platform(platform)
    wanted = variables.get("TARGETPLATFORM", text)
    if wanted == text:
        return text
    return f"{text}->{wanted.removeprefix(f'{platform.os}/')}"


def shown_text(
    instruction: Instruction, variables: Mapping[str, str], escape: str, budget: ExpansionBudget
) -> str:
    """Return an instruction in one line, with variables filled in where that is possible.

    Errors:  BudgetExceeded.
    """
    budget.spend_on([instruction.text])
    name, _, rest = instruction.text.partition(" ")
    if isinstance(instruction, Run):
        return f"{name.upper()} {_shown_command(instruction, rest, variables, budget)}"
    try:
        return f"{name.upper()} {expand(rest, variables, escape, budget=budget)}"
    except BudgetExceeded:
        raise
    except InvalidArgument:
        return f"{name.upper()} {rest}"


def _shown_command(
    run: Run, text: str, variables: Mapping[str, str], budget: ExpansionBudget
) -> str:
    """Return a command with the variables that the build knows; the shell's own stay."""

    def value(found: re.Match[str]) -> str:
        shown = variables.get(found[1] or found[2] or "", found[0])
        budget.spend_on([shown])
        return shown

    document = script_heredoc(run)
    if document is not None:
        first, more, _ = document.content.strip().partition("\n")
        text = f"{text} ({first.rstrip()}{'...' if more else ''})"
    return _VARIABLE.sub(value, text)
