"""Parse and execute a Go template (`text/template`)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from skep.api.templates.errors import CallError, LimitError, TemplateError, excerpt
from skep.api.templates.formatting import format_value
from skep.api.templates.functions import PREDEFINED
from skep.api.templates.lexer import Lexer
from skep.api.templates.limits import Budget, check_depth
from skep.api.templates.nodes import (
    Chain,
    CommandNode,
    Conditional,
    Constant,
    Identifier,
    Jump,
    Node,
    Operand,
    Pipeline,
    Range,
    TemplateCall,
    Variable,
)
from skep.api.templates.parser import Parser
from skep.api.templates.values import (
    NO_VALUE,
    TYPE_NAMES,
    Function,
    Missing,
    MissingValue,
    Record,
    Value,
    type_name,
)

# `and` stops evaluating its arguments at the first false value, and `or` at the first true value.
_SHORT_CIRCUIT_ON = {"and": False, "or": True}
# The functions that only test a value, and so accept a `Missing` argument.
_TEST_FUNCTIONS = frozenset({"not", "eq", "ne", "len"})
_NAME_BYTES_PER_STEP = 4096
# The fixed cost per template, which matters when a spec has thousands of short templates.
_TOKENS_PER_TEMPLATE = 5
_HIDDEN_REASON = "not a valid template; the details are hidden, because they would quote the secret"


def render(
    name: str,
    source: bytes,
    data: Value,
    functions: Mapping[str, Function],
    budget: Budget,
    *,
    is_secret: bool = False,
    missing: Missing | None = None,
) -> bytes:
    """Return the output of a template for `data`. `name` appears in errors.

    is_secret:  errors include the line number, but do not quote the source.
    missing:  the result of looking up a missing map key. None prints as `<no value>`, as in Go.
    Errors:  TemplateError; its subclasses CallError and LimitError.
    """
    functions = {**PREDEFINED, **functions}
    templates = _parse(name, source, functions, budget, is_secret=is_secret)
    execution = _Execution(templates, functions, budget, missing)
    try:
        execution.run_template(name.encode(), data)
    except TemplateError as error:
        start, end = execution.span
        line = source.count(b"\n", 0, start) + 1
        quoted = f'executing "{name}" at <{excerpt(source[start:end])}>: {error.message}'
        reason = _describe_without_source(error) if is_secret else quoted
        raise type(error)(f"template: {name}:{line}: {reason}") from None
    return b"".join(execution.output)


def check_syntax(name: str, source: bytes, functions: Mapping[str, Function]) -> None:
    """Parse a template without executing it. Errors: TemplateError."""
    _parse(name, source, functions, Budget(), is_secret=False)


def _parse(
    name: str, source: bytes, functions: Mapping[str, Function], budget: Budget, *, is_secret: bool
) -> dict[bytes, list[Node]]:
    lexer = Lexer(source, budget)
    try:
        budget.spend_tokens(_TOKENS_PER_TEMPLATE)
        return Parser(lexer, {*PREDEFINED, *functions, *_SHORT_CIRCUIT_ON}).parse(name.encode())
    except TemplateError as error:
        line = source.count(b"\n", 0, lexer.position) + 1
        reason = _describe_without_source(error) if is_secret else error.message
        raise type(error)(f"template: {name}:{line}: {reason}") from None


def _describe_without_source(error: TemplateError) -> str:
    """Return an error's message, or a generic reason if the message could quote the source."""
    return error.message if isinstance(error, CallError | LimitError) else _HIDDEN_REASON


def _check_skippable(value: Value, keyword: str) -> None:
    if isinstance(value, Missing) and not value.may_be_skipped:
        raise MissingValue(
            f"the value is missing; if it is optional, give `{keyword}` an `else`, or use `if`"
        )


class _Scope:
    """The variables of one running template; inner declarations shadow outer ones."""

    def __init__(self, data: Value) -> None:
        self._values: dict[bytes, list[Value]] = {b"$": [data]}
        self.declared: list[bytes] = []

    def declare(self, name: bytes, value: Value) -> None:
        self._values.setdefault(name, []).append(value)
        self.declared.append(name)

    def pop_to(self, count: int) -> None:
        """Remove the most recently declared variables, until only `count` remain."""
        while len(self.declared) > count:
            self._values[self.declared.pop()].pop()

    def get_stack(self, name: bytes) -> list[Value]:
        """Return the stack of a variable's values; the innermost is last."""
        values = self._values.get(name)
        if not values:
            raise TemplateError(f"undefined variable: {excerpt(name)}")
        return values


class _Execution:
    """Evaluates syntax trees. `span` is the source range of the current command, for errors."""

    def __init__(
        self,
        templates: dict[bytes, list[Node]],
        functions: Mapping[str, Function],
        budget: Budget,
        missing: Missing | None,
    ) -> None:
        self._missing = missing
        self._templates = templates
        self._functions = functions
        self._budget = budget
        self._scope = _Scope(None)
        self._depth = -1  # so that the outermost body has depth 0
        self.output: list[bytes] = []
        self.span = (0, 0)

    def run_template(self, name: bytes, data: Value) -> None:
        self._budget.spend_steps(2 + len(name) // _NAME_BYTES_PER_STEP)
        if name not in self._templates:
            raise TemplateError(f'template "{excerpt(name)}" not defined')
        outer, self._scope = self._scope, _Scope(data)
        self._run_body(self._templates[name], data)
        self._scope = outer

    def _run_body(self, body: list[Node], dot: Value) -> Jump | None:
        self._depth += 1
        check_depth(self._depth)
        variable_count, jump = len(self._scope.declared), None
        for node in body:
            if jump := self._run_node(node, dot):
                break
        self._scope.pop_to(variable_count)
        self._depth -= 1
        return jump

    def _run_node(self, node: Node, dot: Value) -> Jump | None:
        self._budget.spend_steps(1)
        match node:
            case bytes():
                self.output.append(format_value(self._budget, node))
            case Pipeline():
                value = self._evaluate_pipeline(node, dot)
                if not node.variables:
                    printable = NO_VALUE if value is None else value
                    self.output.append(format_value(self._budget, printable))
            case TemplateCall(name, argument):
                self.run_template(name, argument and self._evaluate_pipeline(argument, dot))
            case Jump():
                return node
            case _:
                variable_count = len(self._scope.declared)
                if isinstance(node, Range):
                    jump = self._run_range(node, dot)
                else:
                    jump = self._run_conditional(node, dot)
                self._scope.pop_to(variable_count)
                return jump
        return None

    def _run_conditional(self, node: Conditional, dot: Value) -> Jump | None:
        for branch in node.branches:
            if value := self._evaluate_pipeline(branch.condition, dot):
                return self._run_body(branch.body, value if node.sets_dot else dot)
        if node.sets_dot and not node.else_body:
            _check_skippable(value, "with")
        return self._run_body(node.else_body, dot)

    def _run_range(self, node: Range, dot: Value) -> Jump | None:
        variables = node.pipeline.variables
        is_empty = True
        items = self._evaluate_pipeline(node.pipeline, dot)
        if not node.else_body:
            _check_skippable(items, "range")
        for key, element in self._iter_range_items(items, len(variables)):
            self._budget.spend_steps(1)
            is_empty = False
            for name, value in zip(reversed(variables), (element, key), strict=False):
                self._get_stack(name)[-1] = value
            if self._run_body(node.body, element) is Jump.BREAK:
                break
        if not is_empty:
            return None
        # As in Go, `break` in the `else` ends this range; `continue` applies to the outer range.
        jump = self._run_body(node.else_body, dot)
        return None if jump is Jump.BREAK else jump

    def _iter_range_items(self, value: Value, variable_count: int) -> Iterable[tuple[Value, Value]]:
        if isinstance(value, dict):
            self._budget.spend_steps(len(value))
            return sorted(value.items())
        if isinstance(value, list):
            return enumerate(value)
        if value is None or isinstance(value, Missing):
            return ()
        if not isinstance(value, int) or isinstance(value, bool):
            raise TemplateError(f"range can't iterate over a value of type {type_name(value)}")
        if variable_count > 1:
            raise TemplateError("can't use an integer to iterate over more than one variable")
        return enumerate(map(type(value), range(value)))

    def _get_stack(self, name: bytes) -> list[Value]:
        self._budget.spend_steps(len(name) // _NAME_BYTES_PER_STEP)
        return self._scope.get_stack(name)

    def _evaluate_pipeline(self, pipeline: Pipeline, dot: Value) -> Value:
        piped: list[Value] = []
        for command in pipeline.commands:
            piped = [self._evaluate_command(command, dot, piped)]
        for name in pipeline.variables:
            if not pipeline.is_assignment:
                self._scope.declare(name, None)
            self._get_stack(name)[-1] = piped[0]
        return piped[0]

    def _evaluate_command(self, command: CommandNode, dot: Value, piped: list[Value]) -> Value:
        self.span = command.start, command.end
        head = command.head
        if isinstance(head, Identifier):
            return self._call_function(head.name, command.arguments, dot, piped)
        if isinstance(head, Chain):
            return self._evaluate_chain(head, command.arguments, dot, piped)
        if command.arguments or piped:
            raise TemplateError("can't give argument to non-function")
        if isinstance(head, Constant) and head.value is None:
            raise TemplateError("nil is not a command")
        return self._evaluate(head, dot)

    def _evaluate(self, operand: Operand, dot: Value) -> Value:
        self._budget.spend_steps(1)
        match operand:
            case Constant():
                return operand.value
            case Variable():
                return dot if operand.name == b"." else self._get_stack(operand.name)[-1]
            case Chain():
                return self._evaluate_chain(operand, [], dot, [])
            case Identifier():
                return self._call_function(operand.name, [], dot, [])
            case _:
                self._depth += 1
                check_depth(self._depth)
                span = self.span
                value = self._evaluate_pipeline(operand, dot)
                self.span = span
                self._depth -= 1
                return value

    def _evaluate_chain(
        self, chain: Chain, arguments: list[Operand], dot: Value, piped: list[Value]
    ) -> Value:
        value = self._evaluate(chain.receiver, dot)
        for position, name in enumerate(chain.names, 1):
            self._budget.spend_steps(1 + len(name) // _NAME_BYTES_PER_STEP)
            if value is None:
                break
            if isinstance(value, Missing):
                return self._missing
            is_last = position == len(chain.names)
            if isinstance(value, Record) and name in value.methods:
                values = [self._evaluate(operand, dot) for operand in arguments if is_last]
                values += piped if is_last else []
                value = self._call(name.decode(), value.methods[name], values)
            elif is_last and (arguments or piped):
                raise TemplateError(f"can't give argument to non-function {excerpt(name)}")
            elif isinstance(value, dict):
                value = value.get(name, self._missing)
            elif isinstance(value, Record) and name in value.fields:
                value = value.fields[name]
            else:
                raise TemplateError(
                    f"can't evaluate field {excerpt(name)} in type {type_name(value)}"
                )
        return value

    def _call_function(
        self, name: str, arguments: list[Operand], dot: Value, piped: list[Value]
    ) -> Value:
        values = []
        for operand in arguments:
            values.append(self._evaluate(operand, dot))
            if bool(values[-1]) is _SHORT_CIRCUIT_ON.get(name):
                return values[-1]
        values += piped
        if name not in _SHORT_CIRCUIT_ON:
            return self._call(name, self._functions[name], values)
        self._budget.spend_steps(1)
        if not values:
            raise TemplateError(f"wrong number of args for {name}: want at least 1 got 0")
        return values[-1]

    def _call(self, name: str, function: Function, values: list[Value]) -> Value:
        self._budget.spend_steps(2)
        parameters, count = function.parameters, len(values)
        if count < len(parameters) or (count > len(parameters) and function.rest is None):
            at_least = "" if function.rest is None else "at least "
            raise TemplateError(
                f"wrong number of args for {name}: want {at_least}{len(parameters)} got {count}"
            )
        if name in _TEST_FUNCTIONS:
            values = [value.plain if isinstance(value, Missing) else value for value in values]
        for position, value in enumerate(values):
            if isinstance(value, Missing) and (name, position) != ("index", 0):
                raise MissingValue
            kind = parameters[position] if position < len(parameters) else function.rest or object
            if kind is not object and type(value) is not kind:
                # None (a missing map key) is a data error: another task's data may have the key.
                raise (CallError if value is None else TemplateError)(
                    f"wrong type for value; expected {TYPE_NAMES[kind]}; got {type_name(value)}"
                )
        try:
            return function.call(self._budget, *values)
        except CallError as error:
            raise CallError(f"error calling {name}: {error.message}") from None
