"""A stage on its way through its instructions."""

from __future__ import annotations

import hashlib
from collections import ChainMap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from msgspec import structs

from api.types.containers import ContainerConfig
from engine.builder.dockerfile.budget import ITEM_BYTES
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.image_config import with_variables
from engine.builder.dockerfile.instructions import Instruction, LineRange
from engine.builder.linter.plan_checks import check_variables
from engine.builder.plan.scope import Scope
from engine.builder.plan.stages import PlacedStage
from engine.builder.plan.step_names import shown_platforms, shown_text, step_name
from engine.builder.plan.steps import (
    Action,
    BuildStep,
    CopyFiles,
    CopyPart,
    InlineFiles,
    RunCommand,
    UseImage,
)
from engine.core.images.image_config import History, ImageConfigFile

_COMMENT = "buildkit.dockerfile.v0"
_STEP_BYTES = 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class StageState:
    """A stage after some of its instructions; each gives the next state, and uses this one up.

    `variables`, `arguments`, `environment` and `history` grow in place, since a stage may have
    thousands of instructions; the image gets the last two at the end. `variables` are what a
    command finds around it: those of ENV, which `environment` has, and those of ARG, which
    `arguments` names. `layers` are the steps that an image of this stage has on top of its base
    image; `steps` has those too that only others read. `numbered` counts steps with a number in
    their names. `lines` are those of the present instruction, which `is_trigger` if the base image
    brought it. `has_command` and `has_directory` tell that there was a CMD, a WORKDIR.
    """

    scope: Scope
    stages: Sequence[PlacedStage]
    finished: Mapping[int, StageState]
    placed: PlacedStage
    total: int
    image: ImageConfigFile
    variables: dict[str, str]
    arguments: dict[str, None] = field(default_factory=dict)
    environment: dict[str, str] = field(default_factory=dict)
    history: list[History] = field(default_factory=list)
    directory: str = "/"
    base_digest: str = ""
    tree: str | None = None
    layers: tuple[str, ...] = ()
    steps: tuple[BuildStep, ...] = ()
    numbered: int = 0
    lines: LineRange
    is_trigger: bool = False
    has_command: bool = False
    has_directory: bool = False

    @property
    def config(self) -> ContainerConfig:
        """The configuration that the image has so far."""
        return self.image.config

    def fill(self, word: str) -> str:
        """Return a word with its variables filled in; unknown ones are told to the checks.

        Errors:  InvalidArgument.
        """
        undefined: set[str] = set()
        escape, budget = self.scope.dockerfile.escape, self.scope.budget
        found = expand(word, self.variables, escape, undefined=undefined, budget=budget)
        budget.spend_on([found])
        if unknown := undefined.difference(self.arguments):
            check_variables(self.scope.linter, self.lines, unknown, self.variables)
        return found

    def recorded(self, text: str, *, has_layer: bool = False) -> StageState:
        """Return the state with one more entry in the image's history."""
        self.scope.budget.spend_on([text])
        entry = History(created_by=text, comment=_COMMENT, empty_layer=not has_layer)
        self.history.append(entry)
        return self

    def completed(self) -> StageState:
        """Return the state after the last instruction, with an image that has all of it."""
        config = with_variables(self.config, self.environment)
        history = [*self.image.history, *self.history]
        self._spend_on_stage(config, len(history))
        return replace(self, image=structs.replace(self.image, config=config, history=history))

    def _spend_on_stage(self, config: ContainerConfig, history_length: int) -> None:
        """Count what each stage copies from the stage below it. Errors: BudgetExceeded."""
        self.scope.budget.spend_on(config.Env or ())
        entries = [
            config.Labels,
            config.ExposedPorts,
            config.Volumes,
            self.variables,
            self.arguments,
        ]
        self.scope.budget.spend(
            ITEM_BYTES * sum(len(each or ()) for each in entries) + 8 * history_length
        )

    def configured(self, config: ContainerConfig) -> StageState:
        """Return the state with another configuration of the image."""
        return replace(self, image=structs.replace(self.image, config=config))

    def stepped(
        self,
        action: Action,
        instruction: Instruction,
        hidden: Mapping[str, str] | None = None,
    ) -> StageState:
        """Return the state after a step that makes a layer.

        `hidden` has other values for variables in the step's name.
        """
        variables = ChainMap(dict(hidden or {}), self.variables)
        shown = shown_text(instruction, variables, self.scope.dockerfile.escape, self.scope.budget)
        self.scope.budget.spend(_STEP_BYTES + len(self.layers))  # the tuples are copied
        step = self.step(action, shown)
        return replace(
            self,
            numbered=self.numbered + 1,
            tree=step.id,
            layers=(*self.layers, step.id),
            steps=(*self.steps, step),
        )

    def step(self, action: Action, shown: str) -> BuildStep:
        """Return a numbered step on top of the stage's tree."""
        is_one_of_many = len(self.scope.options.platforms) > 1
        platforms = shown_platforms(self.placed.platform, self.variables) if is_one_of_many else ""
        return BuildStep(
            id=step_id(action, self.tree),
            name=step_name(
                shown,
                label=self.placed.label,
                number=self.numbered + 1,
                total=self.total,
                is_trigger=self.is_trigger,
                platforms=platforms,
            ),
            action=action,
            base=self.tree,
            stage=self.placed.stage.alias or str(self.placed.number),
            lines=self.lines,
            ignores_cache=self._ignores_cache(),
        )

    def _ignores_cache(self) -> bool:
        names = self.scope.options.no_cache
        if names is None:
            return False
        return not names or self.placed.stage.alias in map(str.lower, names)


def step_id(action: Action, base: str | None) -> str:
    """Return the digest of what a step does on which tree: equal for equal steps."""
    match action:
        case UseImage():
            action = replace(action, reference="")
        case RunCommand():
            action = replace(action, proxies=())
        case CopyFiles():
            action = replace(action, parts=tuple(map(_without_content, action.parts)))
    return f"sha256:{hashlib.sha256(repr((action, base)).encode()).hexdigest()}"


def _without_content(part: CopyPart) -> CopyPart:
    """Return a part with digests in place of here-documents, whose `repr` can be very long."""
    if not isinstance(part.source, InlineFiles):
        return part
    files = tuple((name, hashlib.sha256(content).digest()) for name, content in part.source.files)
    return replace(part, source=replace(part.source, files=files))
