"""Format a value for a printf verb (`%v`, `%d`, `%q`, ...), as Go's `fmt` package does."""

from __future__ import annotations

import math
import re
from decimal import Decimal

from msgspec import Struct
from msgspec.structs import replace

from skep.api.templates.escapes import quote_go
from skep.api.templates.limits import Budget
from skep.api.templates.values import (
    Byte,
    Missing,
    MissingValue,
    Record,
    Value,
    from_runes,
    to_runes,
    type_name,
)

_INTEGER_FORMATS = {"v": "d", "d": "d", "b": "b", "o": "o", "O": "o", "x": "x", "X": "X"}
_CANNOT_BACKQUOTE = re.compile("[\0-\x08\n-\x1f`\x7f\ufeff\udc80-\udcff]")
_DIGITS_PER_STEP = 16


class Verb(Struct, frozen=True):
    """A directive such as `%-8.3s`. `flags` holds any of `#0+- `."""

    letter: str = "v"
    flags: str = ""
    width: int = 0
    precision: int | None = None

    @property
    def is_go_syntax(self) -> bool:
        """Return whether this is `%#v`."""
        return self.letter == "v" and "#" in self.flags


DEFAULT_VERB = Verb()


def format_value(budget: Budget, value: Value, verb: Verb = DEFAULT_VERB) -> bytes:
    """Format a value for `verb`; a mismatch gives `%!d(string=a)`. Errors: LimitError."""
    if verb is DEFAULT_VERB and type(value) is int:
        budget.spend_steps(1)
        value = b"%d" % value
    if verb is DEFAULT_VERB and isinstance(value, bytes):
        budget.spend_text(len(value))
        return value
    if isinstance(value, Missing):
        raise MissingValue
    budget.spend_steps(2)
    budget.spend_text(verb.width + (verb.precision or 0))
    text = _format(budget, value, verb)
    if text is None:
        description = b"<nil>"
        if value is not None:
            plain = format_value(
                budget, value, replace(verb, letter="v", flags=verb.flags.replace("#", ""))
            )
            description = type_name(value).encode() + b"=" + plain
        text = b"%%!%b(%b)" % (from_runes(verb.letter), description)
    budget.spend_text(len(text))
    return text


def _format(budget: Budget, value: Value, verb: Verb) -> bytes | None:  # noqa: PLR0911 - one return per type
    if verb.letter == "T":
        return _pad(_truncate(type_name(value).encode(), verb), verb)
    match value:
        case None:
            return _pad(b"<nil>", verb) if verb.letter == "v" else None
        case bool():
            return _pad(b"true" if value else b"false", verb) if verb.letter in "tv" else None
        case int():
            return _format_integer(budget, value, verb)
        case float() | complex():
            return _format_real_or_complex(budget, value, verb)
        case bytes():
            return _format_string(budget, value, verb)
        case Record(text=bytes() as text):
            return _format_string(budget, text, verb)
        case _:
            return _format_collection(budget, value, verb)


def _pad(text: bytes, verb: Verb) -> bytes:
    if not verb.width:
        return text
    padding = verb.width - len(to_runes(text))
    if "-" in verb.flags:
        return text + b" " * padding
    return (b"0" if "0" in verb.flags else b" ") * padding + text


def _pad_with_spaces(text: bytes, verb: Verb) -> bytes:
    return _pad(text, replace(verb, flags=verb.flags.replace("0", "")))


def _truncate(text: bytes, verb: Verb) -> bytes:
    return text if verb.precision is None else from_runes(to_runes(text)[: verb.precision])


def _sign(is_negative: bool, verb: Verb) -> str:
    if is_negative:
        return "-"
    if "+" in verb.flags and verb.letter != "v":
        return "+"
    return " " if " " in verb.flags else ""


def _zero_fill_width(sign: str, verb: Verb) -> int:
    return verb.width - len(sign) if "0" in verb.flags and "-" not in verb.flags else 0


def _format_string(budget: Budget, text: bytes, verb: Verb) -> bytes | None:
    budget.spend_text(len(text))
    if verb.letter in "xX":
        return _pad(_format_hex(budget, text[: verb.precision], verb), verb)
    text = _truncate(text, verb)
    if verb.letter == "q" and "#" in verb.flags and not _CANNOT_BACKQUOTE.search(to_runes(text)):
        return _pad(b"`%b`" % text, verb)
    if verb.letter == "q" or verb.is_go_syntax:
        ascii_only = verb.letter == "q" and "+" in verb.flags
        return _pad(quote_go(budget, text, ascii_only=ascii_only), verb)
    return _pad(text, verb) if verb.letter in "sv" else None


def _format_hex(budget: Budget, text: bytes, verb: Verb) -> bytes:
    budget.spend_text(4 * len(text))
    digits = text.hex(" ") if " " in verb.flags else text.hex()
    if digits and "#" in verb.flags:
        digits = "0x" + digits.replace(" ", " 0x")
    return (digits.upper() if verb.letter == "X" else digits).encode()


def _format_integer(budget: Budget, number: int, verb: Verb) -> bytes | None:
    if verb.letter in "cqU":
        return _format_rune(budget, number, verb)
    if verb.letter not in _INTEGER_FORMATS:
        return None
    if verb.precision == 0 and number == 0:
        return b" " * verb.width
    sign = _sign(number < 0, verb)
    base = "x" if verb.is_go_syntax and isinstance(number, Byte) else _INTEGER_FORMATS[verb.letter]
    length = _zero_fill_width(sign, verb) if verb.precision is None else verb.precision
    digits = format(abs(number), base).zfill(length)
    if "#" in verb.flags and base != "d":
        digits = "0" + (digits.removeprefix("0") if base == "o" else base + digits)
    prefix = "0o" if verb.letter == "O" else ""
    return _pad_with_spaces((sign + prefix + digits).encode(), verb)


def _format_rune(budget: Budget, number: int, verb: Verb) -> bytes:
    is_valid = 0 <= number <= 0x10FFFF and not 0xD800 <= number <= 0xDFFF
    rune = chr(number) if is_valid else "\ufffd"
    if verb.letter == "c":
        return _pad(rune.encode(), verb)
    if verb.letter == "q":
        return _pad(quote_go(budget, rune.encode(), "'", ascii_only="+" in verb.flags), verb)
    text = "U+" + f"{number % (1 << 64):04X}".zfill(verb.precision or 0)
    if "#" in verb.flags and is_valid and rune.isprintable():
        text += f" '{rune}'"
    return _pad_with_spaces(text.encode(), verb)


def _format_real_or_complex(budget: Budget, number: complex, verb: Verb) -> bytes | None:
    if verb.letter not in "vbeEfFgGxX":
        return None
    digit_count = abs(math.frexp(number.real)[1]) + abs(math.frexp(number.imag)[1])
    budget.spend_steps(4 + (digit_count + (verb.precision or 0)) // _DIGITS_PER_STEP)
    if isinstance(number, float):
        return _format_float(number, verb)
    letter = "g" if verb.letter == "v" else verb.letter
    flags = verb.flags.replace("#", "") if verb.is_go_syntax else verb.flags
    imaginary = _format_float(number.imag, replace(verb, letter=letter, flags=flags + "+"))
    return b"(%b%bi)" % (_format_float(number.real, verb), imaginary)


def _format_float(number: float, verb: Verb) -> bytes:
    sign = _sign(math.copysign(1, number) < 0, verb)
    digits = _float_digits(abs(number), verb)
    digits = digits.upper() if verb.letter.isupper() else digits
    return _pad((sign + digits.rjust(_zero_fill_width(sign, verb), "0")).encode(), verb)


def _float_digits(number: float, verb: Verb) -> str:
    letter, precision = verb.letter.lower(), verb.precision
    alternate = "#" if "#" in verb.flags and letter != "v" else ""
    if letter == "b":
        exponent = max(math.frexp(number)[1] - 53, -1074) if number else -1074
        return f"{int(math.ldexp(number, -exponent))}p{exponent:+d}"
    if letter == "x":
        return _hex_float_digits(number, precision)
    if letter in "ef" or precision is not None or alternate:
        kind = "g" if letter == "v" else letter
        return format(number, f"{alternate}.{6 if precision is None else precision}{kind}")
    shortest = Decimal(repr(number)).normalize()
    if -4 <= shortest.adjusted() < 6:
        return format(shortest, "f")
    return format(number, f".{len(shortest.as_tuple().digits) - 1}e")


def _hex_float_digits(number: float, precision: int | None) -> str:
    fraction, exponent = math.frexp(number)
    places = 13 if precision is None else min(precision, 13)
    mantissa = round(fraction * 2 * 16**places)
    if mantissa == 2 * 16**places:
        mantissa, exponent = mantissa // 2, exponent + 1
    digits = f"{mantissa:0{places + 1}x}"
    rest = digits[1:].rstrip("0").ljust(precision or 0, "0")
    return f"0x{digits[0]}{'.' if rest else ''}{rest}p{exponent - 1 if number else 0:+03d}"


def _format_collection(budget: Budget, value: Value, verb: Verb) -> bytes:
    def format_element(element: Value) -> bytes:
        budget.spend_steps(1)
        return format_value(budget, element, verb)

    if isinstance(value, list):
        opening, closing, parts = b"[", b"]", [format_element(element) for element in value]
    elif isinstance(value, dict):
        budget.spend_steps(len(value))
        opening, closing = b"map[", b"]"
        parts = [format_element(key) + b":" + format_element(value[key]) for key in sorted(value)]
    else:
        has_names = verb.is_go_syntax or (verb.letter == "v" and "+" in verb.flags)
        opening, closing = b"{", b"}"
        parts = [
            (name + b":" if has_names else b"") + format_element(field)
            for name, field in value.fields.items()
        ]
    if verb.is_go_syntax:
        return b"%b{%b}" % (type_name(value).encode(), b", ".join(parts))
    return opening + b" ".join(parts) + closing
