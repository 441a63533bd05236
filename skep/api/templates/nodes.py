"""The syntax tree of a Go text/template. `start` and `end` are offsets in its source."""

from __future__ import annotations

from enum import Enum

from msgspec import Struct


class Constant(Struct):
    """A literal; None is `nil`."""

    value: bytes | int | float | complex | None


class Variable(Struct):
    """`$name`, `$`, or `.` (dot, the current value)."""

    name: bytes


class Identifier(Struct):
    """The name of a function."""

    name: str


class Chain(Struct):
    """Fields, keys or methods of a value: `.Service.Name`, `$x.Name`, `(pipeline).Name`."""

    receiver: Operand
    names: list[bytes]


class CommandNode(Struct):
    """A value, or a function or method with its arguments."""

    head: Operand
    arguments: list[Operand]
    start: int
    end: int


class Pipeline(Struct):
    """Commands joined by `|`. The result initializes `variables`, or is assigned to them."""

    commands: list[CommandNode]
    variables: list[bytes]
    is_assignment: bool


class Branch(Struct):
    """One condition of an `if` or `with`, and its body."""

    condition: Pipeline
    body: list[Node]


class Conditional(Struct):
    """`if` or `with`, with its `else if` or `else with` branches. `with` sets dot."""

    branches: list[Branch]
    else_body: list[Node]
    sets_dot: bool


class Range(Struct):
    """A loop; `else_body` runs if there is no element."""

    pipeline: Pipeline
    body: list[Node]
    else_body: list[Node]


class TemplateCall(Struct):
    """`template` or `block`."""

    name: bytes
    argument: Pipeline | None


class Jump(Enum):
    """A `break` or `continue` in the innermost `range`."""

    BREAK = b"break"
    CONTINUE = b"continue"


Operand = Constant | Variable | Identifier | Chain | Pipeline
Node = bytes | Pipeline | Conditional | Range | TemplateCall | Jump
