"""Draw mutants: bugs that change one expression or statement of a function."""

from __future__ import annotations

import ast
import hashlib
from collections import Counter
from collections.abc import Iterator
from copy import copy
from pathlib import Path
from typing import NamedTuple

from tests.sim.cluster.old_bugs import ROOT, OldBug

_OPERATORS = {
    ast.Eq: ast.NotEq,
    ast.NotEq: ast.Eq,
    ast.Is: ast.IsNot,
    ast.IsNot: ast.Is,
    ast.Lt: ast.LtE,
    ast.LtE: ast.Lt,
    ast.Gt: ast.GtE,
    ast.GtE: ast.Gt,
    ast.In: ast.NotIn,
    ast.NotIn: ast.In,
    ast.And: ast.Or,
    ast.Or: ast.And,
    ast.Add: ast.Sub,
    ast.Sub: ast.Add,
}
_FUNCTIONS = {"any": "all", "all": "any", "min": "max", "max": "min"}


class Mutant(NamedTuple):
    """`name` has no line number, so it outlasts edits of the file."""

    name: str
    bug: OldBug


def draw(patterns: tuple[str, ...], seed: int) -> list[Mutant]:
    """Return all mutants of the files, shuffled. An edit moves only the mutants that it touches."""
    paths = sorted({path for pattern in patterns for path in ROOT.glob(pattern)})
    mutants = [mutant for path in paths for mutant in _iter_file(path)]
    return sorted(mutants, key=lambda m: hashlib.sha256(f"{seed} {m.name}".encode()).digest())


def _iter_file(path: Path) -> Iterator[Mutant]:
    file = str(path.relative_to(ROOT))
    return iter_mutants(file, path.read_text())


def iter_mutants(file: str, source: str) -> Iterator[Mutant]:
    """Yield every mutant of a source file."""
    counts = Counter()
    for function, node in _walk(ast.parse(source), ""):
        for changed in _iter_changes(node):
            old, new = ast.unparse(node), ast.unparse(changed)
            counts[name := f"{file} {function}: `{old}` becomes `{new}`"] += 1
            suffix = f" ({counts[name]})" if counts[name] > 1 else ""
            text = f"({new})" if isinstance(changed, ast.expr) else new
            yield Mutant(name + suffix, _build_bug(file, source, node, text))


def _walk(node: ast.AST, function: str) -> Iterator[tuple[str, ast.AST]]:
    """Yield the nodes inside functions, except for assertions, log events and messages."""
    is_logged = isinstance(node, ast.Expr) and ast.unparse(node).startswith("log.")
    if is_logged or isinstance(node, ast.Assert | ast.JoinedStr | ast.pattern):
        return
    if function:
        yield function, node
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        function, children = node.name, node.body
    else:
        children = ast.iter_child_nodes(node)
    for child in children:
        yield from _walk(child, function)


def _iter_changes(node: ast.AST) -> Iterator[ast.AST]:
    match node:
        case ast.Compare(ops=[operator]):
            yield _replace(node, ops=[_OPERATORS[type(operator)]()])
        case ast.BoolOp(op=operator, values=values):
            yield _replace(node, op=_OPERATORS[type(operator)]())
            for index in range(len(values)):
                yield _replace(node, values=values[:index] + values[index + 1 :])
        case ast.BinOp(op=ast.Add() | ast.Sub() as operator):
            yield _replace(node, op=_OPERATORS[type(operator)]())
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            yield operand
        case ast.IfExp(body=body, orelse=orelse):
            yield from (body, orelse)
        case ast.Constant(value=bool(value)):
            yield ast.Constant(not value)
        case ast.Name(id=name) if name in _FUNCTIONS:
            yield ast.Name(_FUNCTIONS[name])
        case (
            ast.Expr(value=ast.Call() | ast.Await())
            | ast.Assign(targets=[ast.Attribute() | ast.Subscript()])
            | ast.AugAssign()
            | ast.Delete()
            | ast.Raise()
            | ast.Continue()
            | ast.Break()
        ):
            yield ast.Pass()


def _replace(node: ast.AST, **fields: object) -> ast.AST:
    changed = copy(node)
    vars(changed).update(fields)
    return changed


def _build_bug(file: str, source: str, node: ast.AST, text: str) -> OldBug:
    """Return the replacement of a node, with enough earlier lines to match only once."""
    lines = source.encode().splitlines(keepends=True)  # columns count bytes
    first, last = node.lineno - 1, node.end_lineno
    fixed = b"".join(lines[first:last])
    broken = lines[first][: node.col_offset] + text.encode()
    broken += lines[last - 1][node.end_col_offset :]
    while source.count(fixed.decode()) > 1:
        first -= 1
        fixed, broken = lines[first] + fixed, lines[first] + broken
    return OldBug(file, fixed.decode(), broken.decode())
