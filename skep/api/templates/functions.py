"""The predefined functions of Go templates, except `and` and `or`, which are in `execute.py`."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from skep.api.templates.errors import CallError
from skep.api.templates.escapes import escape_html, escape_js, escape_query
from skep.api.templates.limits import Budget
from skep.api.templates.printing import sprint, sprintf, sprintln
from skep.api.templates.values import NO_VALUE, Byte, Function, Record, Value, type_name

# Comparing or hashing a byte costs far less than producing one.
_COMPARED_BYTES_PER_STEP = 4096


def _get_basic_type(value: Value) -> type:
    return int if isinstance(value, Byte) else type(value)


def _length(_: Budget, value: Value) -> int:
    if not isinstance(value, bytes | list | dict):
        raise CallError(f"len of type {type_name(value)}")
    return len(value)


def _check_index(index: Value, max_index: int) -> int:
    if _get_basic_type(index) is not int:
        raise CallError(f"cannot index slice/array with type {type_name(index)}")
    if not 0 <= index <= max_index:
        raise CallError("index out of range")
    return int(index)


def _index(budget: Budget, value: Value, *keys: Value) -> Value:
    if value is None:
        raise CallError("index of untyped nil")
    for key in keys:
        if isinstance(value, dict):
            if not isinstance(key, bytes):
                raise CallError(f"value has type {type_name(key)}; should be string")
            budget.spend_steps(len(key) // _COMPARED_BYTES_PER_STEP)
            value = value.get(key, b"")
        elif isinstance(value, list):
            value = value[_check_index(key, len(value) - 1)]
        elif isinstance(value, bytes):
            value = Byte(value[_check_index(key, len(value) - 1)])
        else:
            raise CallError(f"can't index item of type {type_name(value)}")
    return value


def _slice(budget: Budget, value: Value, *indexes: Value) -> Value:
    if not isinstance(value, bytes | list):
        raise CallError(f"can't slice item of type {type_name(value)}")
    if len(indexes) > (2 if isinstance(value, bytes) else 3):
        raise CallError(f"too many slice indexes: {len(indexes)}")
    bounds = [_check_index(index, len(value)) for index in indexes]
    if bounds != sorted(bounds):
        raise CallError("invalid slice index: the start is after the end")
    start = bounds[0] if bounds else 0
    end = bounds[1] if len(bounds) > 1 else len(value)
    budget.spend_text((end - start) * (1 if isinstance(value, bytes) else 16))
    return value[start:end]


def _check_same_kind(budget: Budget, left: Value, right: Value) -> None:
    if _get_basic_type(left) is not _get_basic_type(right):
        raise CallError(
            f"incompatible types for comparison: {type_name(left)} and {type_name(right)}"
        )
    if isinstance(left, bytes):
        budget.spend_steps(min(len(left), len(right)) // _COMPARED_BYTES_PER_STEP)


def _is_comparable(value: Value) -> bool:
    if isinstance(value, Record):
        return all(map(_is_comparable, value.fields.values()))
    return not isinstance(value, list | dict)


def _equals(budget: Budget, left: Value, right: Value) -> bool:
    if left is None or right is None:
        return left is right
    _check_same_kind(budget, left, right)
    if isinstance(right, Record):
        budget.spend_steps(len(right.fields) * 2)
    if not _is_comparable(right):
        raise CallError(f"non-comparable type {type_name(right)}")
    return bool(left == right)


def _equals_any(budget: Budget, left: Value, *others: Value) -> bool:
    return any(_equals(budget, left, right) for right in others)


def _is_less(budget: Budget, left: Value, right: Value) -> bool:
    _check_same_kind(budget, left, right)
    if _get_basic_type(left) not in (int, float, bytes):
        raise CallError("invalid type for comparison")
    return bool(left < right)


def _is_at_most(budget: Budget, left: Value, right: Value) -> bool:
    return _is_less(budget, left, right) or left == right


def _call(_: Budget, value: Value, *__: Value) -> Value:
    raise CallError(f"non-function of type {type_name(value)}")  # no field holds a function


def _build_escape_function(escape: Callable[[Budget, bytes], bytes]) -> Function:
    def call(budget: Budget, *values: Value) -> bytes:
        printable = (NO_VALUE if value is None else value for value in values)
        return escape(budget, sprint(budget, *printable))

    return Function(call, rest=object)


_TWO_OPERANDS = (object, object)

PREDEFINED: Mapping[str, Function] = {
    "not": Function(lambda _, value: not value, (object,)),
    "len": Function(_length, (object,)),
    "index": Function(_index, (object,), object),
    "slice": Function(_slice, (object,), object),
    "call": Function(_call, (object,), object),
    "eq": Function(_equals_any, _TWO_OPERANDS, object),
    "ne": Function(lambda *arguments: not _equals(*arguments), _TWO_OPERANDS),
    "lt": Function(_is_less, _TWO_OPERANDS),
    "le": Function(_is_at_most, _TWO_OPERANDS),
    "gt": Function(lambda *arguments: not _is_at_most(*arguments), _TWO_OPERANDS),
    "ge": Function(lambda *arguments: not _is_less(*arguments), _TWO_OPERANDS),
    "print": Function(sprint, rest=object),
    "printf": Function(sprintf, (bytes,), object),
    "println": Function(sprintln, rest=object),
    "html": _build_escape_function(escape_html),
    "js": _build_escape_function(escape_js),
    "urlquery": _build_escape_function(escape_query),
}
