"""Go's `fmt.Sprint`, `Sprintln` and `Sprintf`."""

from __future__ import annotations

import re

from skep.api.templates.formatting import Verb, format_value
from skep.api.templates.limits import Budget
from skep.api.templates.values import Value, from_runes, to_runes, type_name

_DIRECTIVE = re.compile(
    r"%(?P<flags>[#0+\- ]*+)"
    r"(?:\[(?P<width_index>[^\]\[%]*+)\](?=[*0-9.]))?(?P<width>\*|[0-9]++)?"
    r"(?:(?P<point>\.)(?!\Z)(?:\[(?P<precision_index>[^\]\[%]*+)\](?=[*0-9]))?"
    r"(?P<precision>\*|[0-9]++)?)?"
    r"(?:\[(?P<index>[^\]\[%]*+)\])?(?P<letter>.?)",
    re.DOTALL,
)
_WIDTH_LIMIT = 1_000_000
_STEPS_PER_DIRECTIVE = 3


def sprint(budget: Budget, *values: Value) -> bytes:
    """Concatenate values, adding a space between operands when neither is a string."""
    parts = []
    follows_string = True
    for value in values:
        is_string = isinstance(value, bytes)
        if not is_string and not follows_string:
            parts.append(b" ")
        parts.append(format_value(budget, value))
        follows_string = is_string
    return b"".join(parts)


def sprintln(budget: Budget, *values: Value) -> bytes:
    """Join values with spaces, and append a newline."""
    return b" ".join([format_value(budget, value) for value in values]) + b"\n"


def sprintf(budget: Budget, format_string: bytes, *values: Value) -> bytes:
    """Format values with printf verbs. As in Go, errors appear in the output: `%!s(MISSING)`."""
    budget.spend_text(2 * len(format_string))
    return _Printer(budget, values).format(to_runes(format_string))


class _Printer:
    """The state of one `sprintf` call, such as the index of the next argument."""

    def __init__(self, budget: Budget, values: tuple[Value, ...]) -> None:
        self._budget = budget
        self._values = values
        self._next_index = 0
        self._is_reordered = False
        self._has_bad_index = False
        self._parts: list[bytes] = []

    def format(self, format_string: str) -> bytes:
        end = 0
        for directive in _DIRECTIVE.finditer(format_string):
            self._budget.spend_steps(_STEPS_PER_DIRECTIVE)
            self._parts.append(from_runes(format_string[end : directive.start()]))
            self._parts.append(self._format_directive(directive))
            end = directive.end()
        self._parts.append(from_runes(format_string[end:]))
        if not self._is_reordered and (extra := self._values[self._next_index :]):
            self._parts.append(b"%%!(EXTRA %b)" % b", ".join(map(self._describe, extra)))
        return b"".join(self._parts)

    def _describe(self, value: Value) -> bytes:
        prefix = b"" if value is None else type_name(value).encode() + b"="
        return prefix + format_value(self._budget, value)

    def _format_directive(self, directive: re.Match[str]) -> bytes:
        verb = self._read_verb(directive)
        if not verb.letter:
            return b"%!(NOVERB)"
        if verb.letter == "%":
            return b"%"
        if self._has_bad_index:
            return b"%%!%b(BADINDEX)" % from_runes(verb.letter)
        if self._next_index >= len(self._values):
            return b"%%!%b(MISSING)" % from_runes(verb.letter)
        self._next_index += 1
        return format_value(self._budget, self._values[self._next_index - 1], verb)

    def _read_verb(self, directive: re.Match[str]) -> Verb:
        self._has_bad_index = False
        flags = "".join(flag for flag in "#0+- " if flag in directive["flags"])
        self._select_argument(directive["width_index"])
        if directive["width_index"] is not None and directive["width"] != "*":
            self._has_bad_index = True
        width = self._read_number(directive["width"])
        if width is None:
            self._parts.append(b"%!(BADWIDTH)")
        elif width < 0:
            flags += "-"
        precision = None
        if directive["point"]:
            self._select_argument(directive["precision_index"])
            precision = self._read_number(directive["precision"])
            if precision is None or precision < 0:
                self._parts.append(b"%!(BADPREC)")
                precision = None
        self._select_argument(directive["index"])
        return Verb(directive["letter"], flags, abs(width or 0), precision)

    def _select_argument(self, index: str | None) -> None:
        """Handle an explicit argument index, `[n]`."""
        if index is None:
            return
        self._is_reordered = True
        if re.fullmatch("[0-9]{1,7}", index) and 0 < int(index) <= len(self._values):
            self._next_index = int(index) - 1
        else:
            self._has_bad_index = True

    def _read_number(self, text: str | None) -> int | None:
        """Return a width or precision, from the next argument for `*`; None if it is invalid."""
        number: Value = None
        if text != "*":
            number = int((text or "0")[:8])
        elif self._next_index < len(self._values):
            number = self._values[self._next_index]
            self._next_index += 1
        is_integer = isinstance(number, int) and not isinstance(number, bool)
        return number if is_integer and abs(number) <= _WIDTH_LIMIT else None
