"""The planner's state for one Dockerfile stage, and the IDs and display names of its steps."""

from __future__ import annotations

import hashlib
import re
from collections import ChainMap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from msgspec import structs

from engine.builder.dockerfile.budget import ITEM_OVERHEAD_BYTES, BudgetExceeded, ExpansionBudget
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.image_config import with_variables
from engine.builder.dockerfile.instructions import Instruction, LineRange, Run
from engine.builder.dockerfile.lexer import find_script_heredoc
from engine.builder.linter.checks import check_variables
from engine.builder.plan.scope import PlatformScope
from engine.builder.plan.stages import ResolvedStage
from engine.builder.plan.steps import (
    Action,
    BuildStep,
    CopyFiles,
    CopyPart,
    InlineFiles,
    RunCommand,
    UseImage,
)
from engine.images.core.image_config import History, ImageConfigFile
from engine.images.core.platform import format_platform
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerConfig
from skep.api.url_credentials import redact_credentials
from skep.registry.core.manifest import OciPlatform

_HISTORY_COMMENT = "buildkit.dockerfile.v0"
_POINTER_BYTES = 8  # the cost of copying a reference to a history entry
_STEP_BYTES = 1024  # estimated memory per step, charged to the expansion budget


@dataclass(frozen=True, slots=True, kw_only=True)
class StageState:
    """The planner's state for one stage. Each instruction takes a state and returns the next.

    planned: the final states of earlier stages, by index.
    resolved: this stage's FROM, with its base and platform resolved.
    variables: the environment of a RUN, which includes both ENV and ARG values.
    arg_names: the names of the stage's ARGs.
    environment: the ENV values only.
    rootfs_step: the step that produces the current root file system.
    layers: the steps that add a layer to the base image.
    steps: all steps, including the steps that load images for `COPY --from` or a mount.
    step_count: the number of steps that are numbered in progress output.
    lines: the location of the current instruction.
    is_trigger: whether the current instruction is an ONBUILD trigger of the base image.

    `variables`, `arg_names`, `environment` and `history` are mutated in place, because a stage may
    have thousands of instructions. `finalize` copies the environment and history into the image.
    """

    scope: PlatformScope
    stages: Sequence[ResolvedStage]
    planned: Mapping[int, StageState]
    resolved: ResolvedStage
    total_steps: int
    image: ImageConfigFile
    variables: dict[str, str]
    arg_names: dict[str, None] = field(default_factory=dict)
    environment: dict[str, str] = field(default_factory=dict)
    history: list[History] = field(default_factory=list)
    directory: str = "/"
    base_digest: str = ""
    rootfs_step: str | None = None
    layers: tuple[str, ...] = ()
    steps: tuple[BuildStep, ...] = ()
    step_count: int = 0
    lines: LineRange
    is_trigger: bool = False
    has_cmd: bool = False
    has_workdir: bool = False

    @property
    def config(self) -> ContainerConfig:
        """The image configuration so far."""
        return self.image.config

    def expand_word(self, word: str) -> str:
        """Expand the variables in a word, and report undefined ones to the linter.

        Errors:  InvalidArgument.
        """
        undefined: set[str] = set()
        escape, budget = self.scope.dockerfile.escape, self.scope.budget
        expanded = expand(word, self.variables, escape, undefined=undefined, budget=budget)
        budget.charge_strings([expanded])
        if unknown := undefined.difference(self.arg_names):
            check_variables(self.scope.linter, self.lines, unknown, self.variables)
        return expanded

    def append_history(self, text: str, *, has_layer: bool = False) -> StageState:
        """Append an entry to the image's history in place, and return this state."""
        self.scope.budget.charge_strings([text])
        entry = History(created_by=text, comment=_HISTORY_COMMENT, empty_layer=not has_layer)
        self.history.append(entry)
        return self

    def finalize(self) -> StageState:
        """Return the final state, with the environment and history copied into the image."""
        config = with_variables(self.config, self.environment)
        history = [*self.image.history, *self.history]
        self._charge_inherited_data(config, len(history))
        return replace(self, image=structs.replace(self.image, config=config, history=history))

    def _charge_inherited_data(self, config: ContainerConfig, history_length: int) -> None:
        """Charge the expansion budget for the data that a stage copies from its base.

        Errors:  BudgetExceeded.
        """
        self.scope.budget.charge_strings(config.Env or ())
        collections = [
            config.Labels,
            config.ExposedPorts,
            config.Volumes,
            self.variables,
            self.arg_names,
        ]
        self.scope.budget.charge(
            ITEM_OVERHEAD_BYTES * sum(len(items or ()) for items in collections)
            + _POINTER_BYTES * history_length
        )

    def with_config(self, config: ContainerConfig) -> StageState:
        """Return the state with a new image configuration."""
        return replace(self, image=structs.replace(self.image, config=config))

    def with_layer_step(
        self,
        action: Action,
        instruction: Instruction,
        redacted: Mapping[str, str] | None = None,
    ) -> StageState:
        """Return the state with a new step that creates a layer.

        `redacted` maps secret variables to the placeholders that are shown in the step's name.
        """
        variables = ChainMap(dict(redacted or {}), self.variables)
        text = format_instruction(
            instruction, variables, self.scope.dockerfile.escape, self.scope.budget
        )
        self.scope.budget.charge(_STEP_BYTES + len(self.layers))  # `layers` is copied below
        step = self.create_step(action, text)
        return replace(
            self,
            step_count=self.step_count + 1,
            rootfs_step=step.id,
            layers=(*self.layers, step.id),
            steps=(*self.steps, step),
        )

    def create_step(self, action: Action, text: str) -> BuildStep:
        """Create the next numbered step, on top of the stage's root file system."""
        is_multi_platform = len(self.scope.options.platforms) > 1
        platforms = (
            format_platform_prefix(self.resolved.platform, self.variables)
            if is_multi_platform
            else ""
        )
        return BuildStep(
            id=compute_step_id(action, self.rootfs_step),
            name=format_step_name(
                text,
                label=self.resolved.label,
                number=self.step_count + 1,
                total_steps=self.total_steps,
                is_trigger=self.is_trigger,
                platforms=platforms,
            ),
            action=action,
            base=self.rootfs_step,
            stage=self.resolved.stage.alias or str(self.resolved.number),
            lines=self.lines,
            ignores_cache=self._ignores_cache(),
        )

    def _ignores_cache(self) -> bool:
        names = self.scope.options.no_cache
        if names is None:
            return False
        return not names or self.resolved.stage.alias in map(str.lower, names)


def compute_step_id(action: Action, base: str | None) -> str:
    """Return a step's vertex digest, computed from its action and its base step.

    The action's `repr` is hashed, so the digest also depends on class names and field names.
    """
    match action:
        case UseImage():
            action = replace(action, reference="")
        case RunCommand():
            action = replace(action, proxies=())
        case CopyFiles():
            action = replace(action, parts=tuple(map(_digest_heredocs, action.parts)))
    return f"sha256:{hashlib.sha256(repr((action, base)).encode()).hexdigest()}"


def _digest_heredocs(part: CopyPart) -> CopyPart:
    """Replace here-documents with their digests, because their `repr` can be very long."""
    if not isinstance(part.source, InlineFiles):
        return part
    files = tuple((name, hashlib.sha256(content).digest()) for name, content in part.source.files)
    return replace(part, source=replace(part.source, files=files))


# Format step names as BuildKit does, for example `[build 2/4] RUN make`.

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
    """Prefix an instruction with its stage label and step number, such as `[build  2/10]`."""
    position = f"{number:{len(str(total_steps))}}/{total_steps}"
    prefix = " ".join(part for part in (platforms, label, position) if part)
    return f"[{prefix}] {'ONBUILD ' if is_trigger else ''}{redact_credentials(text)}"


def format_platform_prefix(platform: OciPlatform, variables: Mapping[str, str]) -> str:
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
    """Format a RUN command for display, expanding only the variables that the build defines."""

    def substitute(match: re.Match[str]) -> str:
        value = variables.get(match[1] or match[2] or "", match[0])
        budget.charge_strings([value])
        return value

    heredoc = find_script_heredoc(run)
    if heredoc is not None:
        first_line, newline, _ = heredoc.content.strip().partition("\n")
        text = f"{text} ({first_line.rstrip()}{'...' if newline else ''})"
    return _VARIABLE.sub(substitute, text)
