"""Findings of the build checks: which checks run, what they found, how clients are told.

Source:  the Dockerfile reference, `# check=`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec

from api.errors import InvalidArgument
from api.go_text import read_bool
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import Dockerfile, LineRange
from engine.builder.linter import rules as check_rules
from engine.builder.linter.rules import Rule
from engine.builder.progress.events import VertexWarning

_ALL = "all"
_NAMES = frozenset(
    {_ALL, *(each.name for each in vars(check_rules).values() if isinstance(each, Rule))}
)
_MAX_FINDINGS = 1000
_MAX_TEXT = 1000
_MAX_SETTING = 1000


@dataclass(frozen=True, slots=True)
class LintWarning:
    """A place in a Dockerfile, and what is wrong there."""

    rule: Rule
    text: str
    lines: LineRange

    @property
    def short(self) -> str:
        """The line that clients show."""
        return f"{self.rule.name}: {self.text} (line {self.lines.first})"


@dataclass(frozen=True, slots=True)
class CheckSettings:
    """Checks left out, experimental ones wanted, by name or "all"; findings that fail a build."""

    skipped: frozenset[str] = frozenset()
    experimental: frozenset[str] = frozenset()
    is_error: bool = False

    def want(self, rule: Rule) -> bool:
        """Tell whether a check runs."""
        if rule.is_experimental and not {rule.name, _ALL} & self.experimental:
            return False
        return not {rule.name, _ALL} & self.skipped


def read_settings(text: str) -> CheckSettings:
    """Return what `skip=A,B;error=true;experimental=all` says. Errors: InvalidArgument."""
    if len(text) > _MAX_SETTING:
        raise InvalidArgument(f"a check option is longer than {_MAX_SETTING} characters")
    values: dict[str, Any] = {}
    for option in filter(str.strip, text.split(";")):
        key, equals, value = option.partition("=")
        match key.strip():
            case ("skip" | "experimental") as name if equals:
                rules = _NAMES.intersection(each.strip() for each in value.split(","))
                values["skipped" if name == "skip" else name] = rules
            case "error" if (is_error := read_bool(value.strip())) is not None:
                values["is_error"] = is_error
            case _:
                raise InvalidArgument(f'invalid check option "{option[:200]}"')
    return CheckSettings(**values)


class Linter:
    """Collects the first 1,000 linter, each once.

    `skipped` are the checks that an instruction's comment leaves out, by its first line.
    """

    def __init__(
        self,
        settings: CheckSettings | None = None,
        skipped: Mapping[int, frozenset[str]] | None = None,
    ) -> None:
        self._settings = settings or CheckSettings()
        self._skipped = skipped or {}
        self._found: dict[LintWarning, None] = {}
        self.attempts = 0  # calls of `warn`, also for checks that are skipped

    @property
    def warnings(self) -> list[LintWarning]:
        """All linter, in the order of the file."""
        return sorted(self._found, key=lambda finding: finding.lines.first)

    def warn(self, rule: Rule, lines: LineRange, text: str) -> None:
        """Note what a check found, unless the Dockerfile does not want to know."""
        self.attempts += 1
        if len(self._found) >= _MAX_FINDINGS:
            return
        skipped = self._skipped.get(lines.first, frozenset())
        if self._settings.want(rule) and not {rule.name, _ALL} & skipped:
            self._found[LintWarning(rule, text[:_MAX_TEXT], lines)] = None

    def raise_if_error(self, dockerfile: Dockerfile) -> None:
        """Fail the build if there are findings and the Dockerfile has `error=true`.

        Errors:  DockerfileError.
        """
        if self._settings.is_error and self._found:
            names = ", ".join(sorted({finding.rule.name for finding in self._found}))
            raise DockerfileError(
                f"lint violation found for rules: {names}", dockerfile.filename, dockerfile.source
            )


def to_vertex_warning(finding: LintWarning, dockerfile: Dockerfile, step: str) -> VertexWarning:
    """Return a finding as clients are shown it, below a step."""
    return VertexWarning(
        step=step,
        short=finding.short,
        detail=(finding.rule.description,),
        url=finding.rule.url,
        filename=dockerfile.filename,
        source=dockerfile.source,
        lines=((finding.lines.first, finding.lines.last),),
    )


def to_report(
    found: Sequence[LintWarning], filename: str, source: bytes, error: DockerfileError | None = None
) -> bytes:
    """Return the JSON that `docker build --check` reads. Source: BuildKit's `result.json`."""
    report: dict[str, Any] = {
        "warnings": [
            {
                "ruleName": finding.rule.name,
                "description": finding.rule.description,
                "url": finding.rule.url,
                "detail": finding.text,
                "location": _location([finding.lines]),
            }
            for finding in found
        ],
        "sources": [{"filename": filename, "language": "Dockerfile", "data": source}],
    }
    if error:
        report["buildError"] = {"message": error.message, "location": _location(error.lines)}
    return msgspec.json.encode(report)


def _location(pieces: Sequence[LineRange]) -> dict[str, Any]:
    ranges = [{"start": {"line": each.first}, "end": {"line": each.last}} for each in pieces]
    return {"sourceIndex": 0, "ranges": ranges}
