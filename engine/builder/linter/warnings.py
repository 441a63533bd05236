"""Lint warnings: select the rules, collect the warnings, and format them for clients.

Source:  the Dockerfile reference, `# check=`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import Dockerfile, LineRange
from engine.builder.linter import rules as check_rules
from engine.builder.linter.rules import LintRule
from engine.builder.progress.events import VertexWarning
from skep.api.errors import InvalidArgument
from skep.api.go_text import parse_bool

_ALL = "all"
_RULE_NAMES = frozenset(
    {_ALL, *(rule.name for rule in vars(check_rules).values() if isinstance(rule, LintRule))}
)
_MAX_WARNINGS = 1000
_MAX_TEXT_LENGTH = 1000
_MAX_SETTING_LENGTH = 1000


@dataclass(frozen=True, slots=True)
class LintWarning:
    """A violation of a rule, and its location in the Dockerfile."""

    rule: LintRule
    text: str
    lines: LineRange

    @property
    def short(self) -> str:
        """The one-line summary that clients show."""
        return f"{self.rule.name}: {self.text} (line {self.lines.first})"


@dataclass(frozen=True, slots=True)
class LintConfig:
    """The settings of `# check=`.

    `skipped` and `experimental` hold rule names or "all". `is_error` makes warnings fatal.
    """

    skipped: frozenset[str] = frozenset()
    experimental: frozenset[str] = frozenset()
    is_error: bool = False

    def is_enabled(self, rule: LintRule) -> bool:
        """Return whether a rule runs."""
        if rule.is_experimental and not {rule.name, _ALL} & self.experimental:
            return False
        return not {rule.name, _ALL} & self.skipped


def parse_lint_config(text: str) -> LintConfig:
    """Parse `skip=A,B;error=true;experimental=all`. Errors: InvalidArgument."""
    if len(text) > _MAX_SETTING_LENGTH:
        raise InvalidArgument(f"a check option is longer than {_MAX_SETTING_LENGTH} characters")
    values: dict[str, Any] = {}
    for option in filter(str.strip, text.split(";")):
        key, equals, value = option.partition("=")
        match key.strip():
            case ("skip" | "experimental") as name if equals:
                rules = _RULE_NAMES.intersection(rule.strip() for rule in value.split(","))
                values["skipped" if name == "skip" else name] = rules
            case "error" if (is_error := parse_bool(value.strip())) is not None:
                values["is_error"] = is_error
            case _:
                raise InvalidArgument(f'invalid check option "{option[:200]}"')
    return LintConfig(**values)


class Linter:
    """Collects up to 1,000 distinct warnings.

    `skipped` maps an instruction's first line to the rules that its `# check=` comment skips.
    """

    def __init__(
        self,
        config: LintConfig | None = None,
        skipped: Mapping[int, frozenset[str]] | None = None,
    ) -> None:
        self._config = config or LintConfig()
        self._skipped = skipped or {}
        self._warnings: dict[LintWarning, None] = {}
        self.warn_count = 0  # calls of `warn`, including skipped rules

    @property
    def warnings(self) -> list[LintWarning]:
        """All warnings, in line order."""
        return sorted(self._warnings, key=lambda warning: warning.lines.first)

    def warn(self, rule: LintRule, lines: LineRange, text: str) -> None:
        """Record a warning, unless its rule is disabled or skipped for this instruction."""
        self.warn_count += 1
        if len(self._warnings) >= _MAX_WARNINGS:
            return
        skipped = self._skipped.get(lines.first, frozenset())
        if self._config.is_enabled(rule) and not {rule.name, _ALL} & skipped:
            self._warnings[LintWarning(rule, text[:_MAX_TEXT_LENGTH], lines)] = None

    def raise_if_fatal(self, dockerfile: Dockerfile) -> None:
        """Fail the build if there are warnings and the Dockerfile sets `error=true`.

        Errors:  DockerfileError.
        """
        if self._config.is_error and self._warnings:
            names = ", ".join(sorted({warning.rule.name for warning in self._warnings}))
            raise DockerfileError(
                f"lint violation found for rules: {names}", dockerfile.filename, dockerfile.source
            )


def to_vertex_warning(warning: LintWarning, dockerfile: Dockerfile, step: str) -> VertexWarning:
    """Convert a warning to the progress event that clients show below the vertex `step`."""
    return VertexWarning(
        step=step,
        short=warning.short,
        detail=(warning.rule.description,),
        url=warning.rule.url,
        filename=dockerfile.filename,
        source=dockerfile.source,
        lines=((warning.lines.first, warning.lines.last),),
    )


def encode_lint_report(
    warnings: Sequence[LintWarning],
    filename: str,
    source: bytes,
    error: DockerfileError | None = None,
) -> bytes:
    """Return the JSON that `docker build --check` reads. Source: BuildKit's `result.json`."""
    report: dict[str, Any] = {
        "warnings": [
            {
                "ruleName": warning.rule.name,
                "description": warning.rule.description,
                "url": warning.rule.url,
                "detail": warning.text,
                "location": _to_location([warning.lines]),
            }
            for warning in warnings
        ],
        "sources": [{"filename": filename, "language": "Dockerfile", "data": source}],
    }
    if error:
        report["buildError"] = {"message": error.message, "location": _to_location(error.lines)}
    return msgspec.json.encode(report)


def _to_location(line_ranges: Sequence[LineRange]) -> dict[str, Any]:
    ranges = [
        {"start": {"line": lines.first}, "end": {"line": lines.last}} for lines in line_ranges
    ]
    return {"sourceIndex": 0, "ranges": ranges}
