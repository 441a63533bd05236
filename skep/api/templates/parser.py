"""Recursive descent parser for Go text/template: turns tokens into syntax trees."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator
from contextlib import contextmanager

from skep.api.templates.errors import TemplateError, excerpt
from skep.api.templates.lexer import Lexer, Token, parse_character, parse_number, parse_string
from skep.api.templates.limits import check_depth
from skep.api.templates.nodes import (
    Branch,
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

_CONSTANTS = {
    b"true": Constant(value=True),
    b"false": Constant(value=False),
    b"nil": Constant(None),
}
_LITERALS: dict[str, Callable[[bytes], bytes | complex]] = {
    "string": parse_string,
    "number": parse_number,
    "character": parse_character,
}
_DOT = Variable(b".")
_COMMAND_ENDS = frozenset({"|", ")", "right_delim"})


class Parser:
    """Parses one template source. `functions` are the function names that it may call."""

    def __init__(self, lexer: Lexer, functions: Container[str]) -> None:
        self._tokens = iter(lexer)
        self._functions = functions
        self._token = Token("", b"", 0)
        self._pushed_back: list[Token] = []
        self._previous_end = 0
        self._templates: dict[bytes, list[Node]] = {}
        self._non_empty_names: set[bytes] = set()  # as in Go, these cannot be redefined
        self._variables = {b"$": None}  # ordered, so that leaving a scope pops its variables
        self._depth = 0
        self._is_in_loop = False

    def parse(self, name: bytes) -> dict[bytes, list[Node]]:
        """Return the main template and all nested definitions, by name. Errors: TemplateError."""
        self._advance()
        body = self._parse_body()
        if self._token.kind != "eof":
            raise TemplateError(f"unexpected {{{{{excerpt(self._token.text)}}}}}")
        self._define(name, body)
        return self._templates

    def _advance(self) -> Token:
        token = self._token
        self._previous_end = token.start + len(token.text)
        self._token = self._pushed_back.pop() if self._pushed_back else next(self._tokens)
        return token

    def _expect(self, kind: str, context: str) -> Token:
        if self._token.kind != kind:
            raise self._unexpected(context)
        return self._advance()

    def _accept_keyword(self, keyword: bytes) -> bool:
        matches = self._token.kind == "name" and self._token.text == keyword
        if matches:
            self._advance()
        return matches

    def _unexpected(self, context: str) -> TemplateError:
        return TemplateError(f'unexpected "{excerpt(self._token.text.strip())}" in {context}')

    @contextmanager
    def _scope(self) -> Iterator[None]:
        count = len(self._variables)
        self._depth += 1
        check_depth(self._depth)
        yield
        self._depth -= 1
        while len(self._variables) > count:
            self._variables.popitem()

    def _parse_body(self) -> list[Node]:
        """Parse up to `else`, `end`, or the end of the source."""
        body: list[Node] = []
        while (token := self._token).kind != "eof":
            keyword = token.text if token.kind == "name" else b""
            if token.kind == "text":
                body.append(self._advance().text)
            elif keyword in (b"else", b"end"):
                break
            elif keyword == b"define" and self._depth == 0:
                self._advance()
                name = parse_string(self._expect("string", "define clause").text)
                self._expect("right_delim", "define clause")
                self._parse_definition(name)
            else:
                body.append(self._parse_action(keyword))
        return body

    def _parse_action(self, keyword: bytes) -> Node:
        match keyword:
            case b"if" | b"with":
                return self._parse_conditional(self._advance().text)
            case b"range":
                self._advance()
                return self._parse_range()
            case b"template" | b"block":
                return self._parse_template_call(self._advance().text)
            case b"break" | b"continue":
                if not self._is_in_loop:
                    raise TemplateError(f"{{{{{keyword.decode()}}}}} outside {{{{range}}}}")
                self._advance()
                self._expect("right_delim", keyword.decode())
                return Jump(keyword)
            case _:
                return self._parse_pipeline("command")

    def _parse_conditional(self, keyword: bytes) -> Conditional:
        branches: list[Branch] = []
        else_body: list[Node] = []
        with self._scope():
            while True:
                branches.append(Branch(self._parse_pipeline(keyword.decode()), self._parse_body()))
                if not self._accept_keyword(b"else"):
                    break
                if not self._accept_keyword(keyword):
                    self._expect("right_delim", "else")
                    else_body = self._parse_body()
                    break
        self._parse_end()
        return Conditional(branches, else_body, sets_dot=keyword == b"with")

    def _parse_range(self) -> Range:
        else_body: list[Node] = []
        with self._scope():
            pipeline = self._parse_pipeline("range")
            was_in_loop, self._is_in_loop = self._is_in_loop, True
            body = self._parse_body()
            self._is_in_loop = was_in_loop
            if self._accept_keyword(b"else"):
                self._expect("right_delim", "else")
                else_body = self._parse_body()
        self._parse_end()
        return Range(pipeline, body, else_body)

    def _parse_end(self) -> None:
        if not self._accept_keyword(b"end"):
            raise TemplateError(f"unexpected {excerpt(self._token.text)}: expected {{{{end}}}}")
        self._expect("right_delim", "end")

    def _parse_template_call(self, keyword: bytes) -> TemplateCall:
        context = f"{keyword.decode()} clause"
        name = parse_string(self._expect("string", context).text)
        if keyword == b"template" and self._token.kind == "right_delim":
            self._advance()
            return TemplateCall(name, None)
        call = TemplateCall(name, self._parse_pipeline(context))
        if keyword == b"block":
            self._parse_definition(name)
        return call

    def _parse_definition(self, name: bytes) -> None:
        outer = self._variables, self._is_in_loop
        self._variables, self._is_in_loop = {b"$": None}, False
        with self._scope():
            body = self._parse_body()
        self._variables, self._is_in_loop = outer
        self._parse_end()
        self._define(name, body)

    def _define(self, name: bytes, body: list[Node]) -> None:
        if all(isinstance(node, bytes) and node.isspace() for node in body):
            if name not in self._non_empty_names:
                self._templates[name] = body
        elif name in self._non_empty_names:
            raise TemplateError(f'multiple definition of template "{excerpt(name)}"')
        else:
            self._non_empty_names.add(name)
            self._templates[name] = body

    def _parse_pipeline(self, context: str, closing: str = "right_delim") -> Pipeline:
        variables, is_assignment = self._parse_declaration(context)
        commands: list[CommandNode] = []
        while self._token.kind not in _COMMAND_ENDS:
            command = self._parse_command()
            if commands and (isinstance(command.head, Constant) or command.head is _DOT):
                raise TemplateError(f"non executable command in pipeline stage {len(commands) + 1}")
            commands.append(command)
            if self._token.kind == "|":
                self._advance()
        if self._token.kind == "right_delim" and closing == ")":
            raise TemplateError("unclosed left paren")
        if self._token.kind == closing and not commands:
            raise TemplateError(f"missing value for {context}")
        self._expect(closing, context)
        return Pipeline(commands, variables, is_assignment)

    def _parse_declaration(self, context: str) -> tuple[list[bytes], bool]:
        """Parse `$x :=`, `$x =` or `$key, $value :=`; return the names, and whether it is `=`."""
        if self._token.kind != "variable":
            return [], False
        first = self._advance()
        names = [first.text]
        if self._token.kind == ",":
            if context != "range":
                raise TemplateError(f"too many declarations in {context}")
            self._advance()
            names.append(self._expect("variable", context).text)
        elif self._token.kind not in (":=", "="):
            self._pushed_back.append(self._token)
            self._token = first
            return [], False
        is_assignment = self._token.kind == "="
        self._expect("=" if is_assignment else ":=", context)
        self._variables.update(dict.fromkeys(names))
        return names, is_assignment

    def _parse_command(self) -> CommandNode:
        start = self._token.start
        head, arguments = self._parse_operand(), []
        while self._token.kind not in _COMMAND_ENDS:
            arguments.append(self._parse_operand())
        return CommandNode(head, arguments, start, self._previous_end)

    def _parse_operand(self) -> Operand:
        receiver: Operand = _DOT
        if self._token.kind != "field":
            receiver = self._parse_term()
            is_adjacent = self._token.kind == "field" and self._token.start == self._previous_end
            if not is_adjacent or isinstance(receiver, Constant):
                return receiver
            if receiver is _DOT:
                raise self._unexpected("operand")
        return Chain(receiver, self._advance().text[1:].split(b"."))

    def _parse_term(self) -> Operand:
        kind, text, _ = self._token
        term: Operand
        if kind == "(":
            self._advance()
            self._depth += 1  # not a scope: a variable outlives its parentheses
            check_depth(self._depth)
            term = self._parse_pipeline("parenthesized pipeline", ")")
            self._depth -= 1
            return term
        if kind in _LITERALS:
            term = Constant(_LITERALS[kind](text))
        elif kind == "name":
            term = _CONSTANTS.get(text) or Identifier(text.decode(errors="replace"))
            if isinstance(term, Identifier) and term.name not in self._functions:
                raise TemplateError(f'function "{excerpt(text)}" not defined')
        elif kind == "variable":
            if text not in self._variables:
                raise TemplateError(f'undefined variable "{excerpt(text)}"')
            term = Variable(text)
        elif kind == ".":
            term = _DOT
        else:
            raise self._unexpected("operand")
        self._advance()
        return term
