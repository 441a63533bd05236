"""Prometheus checks of a rollout: PromQL comparisons with `$canary` and `$stable` placeholders.

    sum(rate(errors{task=~"$canary"}[1m])) / sum(rate(requests{task=~"$canary"}[1m])) < 0.01

Each operand is queried separately: Prometheus returns an empty result both for a false comparison
and for missing data. The operands are sliced from the user's text, and sent verbatim.
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Collection, Mapping
from itertools import count
from typing import TYPE_CHECKING, Final

from manager.state.objects.rollout import Check
from manager.state.objects.task import Task
from skep.api.cluster_errors import InvalidSpec

if TYPE_CHECKING:
    from promql_parser import Expr

MAX_OPERATORS: Final = 50
"""Maximum operators and brackets per check, since the parser needs quadratic time and memory."""

_COMPARISONS: Final[Mapping[str, Callable[[float, float], bool]]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "==": operator.eq,
    "!=": operator.ne,
}

# An unterminated string matches to the end of the text, which avoids quadratic rescanning.
_STRING = r""""(?:[^"\\]|\\.|(?!))*+"?|'(?:[^'\\]|\\.|(?!))*+'?|`[^`]*+`?"""
_STRING_OR_COMMENT = re.compile(rf"{_STRING}|#[^\n]*", re.DOTALL)
_BRACKET_OR_COMPARISON = re.compile(r"[()\[\]{}]|[<>=!]=|[<>]")
_SELECTOR = re.compile(r"\{[^{}]*\}")
_OPERATOR = re.compile(
    r"[-+*/%^(\[@]|[<>=!]=|[<>]|\b(?:and|or|unless|atan2|offset)\b", re.IGNORECASE
)
_MODIFIERS = re.compile(
    r"(?:\s*+(?:bool|on|ignoring|group_left|group_right)(?![\w:])"
    r"(?:(?<!bool)\s*+\([^()]*+\))?|(?!))*+",
    re.IGNORECASE,
)
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)
_VALID_ESCAPES: Final = frozenset("abfnrtv\\xuU01234567")
_REGEX_LITERAL = re.compile(
    r"\\Q.*?(?:\\E|\Z)|\\.|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]]|(?!))*+\]?", re.DOTALL
)

_CANARY, _STABLE = "$canary", "$stable"
_NO_TASK: Final = "[.]"
"""Matches no task's name; in Prometheus, "" would match every series without the label."""
_MAX_FULL_NAMES: Final = 100
_SHORT_ID_LENGTH: Final = 8


def parse_check(label: str, name: str, text: str) -> Check:
    """Split a check at its outermost comparison, in linear time.

    Errors:  InvalidSpec; its message names the service label `label`.
    """
    code = _STRING_OR_COMMENT.sub(lambda match: _mask_token(match[0]), text)
    depth, comparison = 0, None
    for token in _BRACKET_OR_COMPARISON.finditer(code):
        if token[0] in _COMPARISONS:
            comparison = comparison if depth else token
        else:
            depth += 1 if token[0] in "([{" else -1
    if comparison is None:
        raise _comparison_error(label)
    # Skip vector matching modifiers: they do not apply, since each operand is a single number.
    modifiers = _MODIFIERS.match(code, comparison.end())
    assert modifiers is not None, "the pattern matches the empty text"
    left, right = text[: comparison.start()], text[modifiers.end() :]
    return Check(name, left.strip(), comparison[0], right.strip())


def _mask_token(token: str) -> str:
    """Return a filler of the same length for a string or a comment."""
    return (" " if token.startswith("#") else '"') * len(token)


def validate_check(label: str, text: str) -> None:
    """Reject a check that is not a valid comparison in PromQL. Errors: InvalidSpec."""
    from promql_parser import BinaryExpr  # noqa: PLC0415 - rarely needed native extension

    parsed = validate_query(label, text)
    if not isinstance(parsed, BinaryExpr) or str(parsed.op) not in _COMPARISONS:
        raise _comparison_error(label)


def validate_query(label: str, text: str) -> Expr:
    """Parse a PromQL query, rejecting it if invalid or overly complex. Errors: InvalidSpec."""
    from promql_parser import parse  # noqa: PLC0415 - rarely needed native extension

    # Replace strings with placeholders. Otherwise the parser would compile each regular expression
    # (40 ms for `\w{100}`), and would reject raw strings and some valid Go syntax.
    numbers = count()
    code = _STRING_OR_COMMENT.sub(lambda match: _replace_string(label, match, next(numbers)), text)
    if len(_OPERATOR.findall(_SELECTOR.sub("", code))) > MAX_OPERATORS:
        raise InvalidSpec(
            f"label {label}: a check may have at most {MAX_OPERATORS} operators and brackets: "
            "split it, or use a recording rule"
        )
    try:
        return parse(code)
    except ValueError as error:
        raise InvalidSpec(f"label {label}: {error}") from error
    except BaseException as error:
        # `x[1e300]` makes the parser panic. PyO3's PanicException cannot be imported.
        if type(error).__name__ != "PanicException":
            raise
        raise InvalidSpec(f"label {label}: a number is out of range: {error}") from error


def _replace_string(label: str, match: re.Match[str], number: int) -> str:
    """Validate a string literal and return a placeholder for it; a space for a comment."""
    quote, content = match[0][0], match[0][1:-1]
    if quote == "#":
        return " "
    if len(match[0]) == 1 or not match[0].endswith(quote):
        raise InvalidSpec(f"label {label}: unterminated quoted string")
    if quote != "`":
        for character in _ESCAPE.findall(content):
            if character not in _VALID_ESCAPES and character != quote:
                raise InvalidSpec(
                    f"label {label}: unknown escape sequence {character!r}: double the backslash"
                )
        content = content.replace("\\\\", "\\")
    is_regex = match.string[: match.start()].rstrip().endswith("~")
    if is_regex and not _is_balanced(content):
        raise InvalidSpec(f"label {label}: unbalanced parentheses in a regular expression")
    return f'"s{number}"'


def _is_balanced(regex: str) -> bool:
    operators = _REGEX_LITERAL.sub("", regex)
    return operators.count("(") == operators.count(")")


def _comparison_error(label: str) -> InvalidSpec:
    return InvalidSpec(
        f"label {label}: expected a comparison such as QUERY < 0.01, "
        "with any `and`, `or` or `unless` inside parentheses"
    )


def uses_stable(check: Check) -> bool:
    """Return whether a check refers to the stable tasks."""
    return _STABLE in check.left or _STABLE in check.right


def substitute_task_names(
    query: str, canary_tasks: Collection[Task], stable_tasks: Collection[Task]
) -> str:
    """Substitute `$canary` and `$stable` with regular expressions that match the task names."""
    for placeholder, tasks in ((_CANARY, canary_tasks), (_STABLE, stable_tasks)):
        if placeholder in query:
            query = query.replace(placeholder, _build_name_pattern(tasks))
    return query


def _build_name_pattern(tasks: Collection[Task]) -> str:
    if len(tasks) <= _MAX_FULL_NAMES:
        return "|".join(sorted(task.name.replace(".", "[.]") for task in tasks)) or _NO_TASK
    # Match id prefixes instead, since servers limit the query length (16 KB in VictoriaMetrics).
    ids = "|".join(sorted(task.id[:_SHORT_ID_LENGTH] for task in tasks))
    task = next(iter(tasks))
    slot = "[0-9]+" if task.slot else "[0-9a-z]+"  # global tasks use the node id as their slot
    return f"{task.service_name}[.]{slot}[.](?:{ids})[0-9a-z]*"


def evaluate_check(check: Check, left: float, right: float) -> bool:
    """Return whether a comparison is true."""
    return _COMPARISONS[check.comparison](left, right)
