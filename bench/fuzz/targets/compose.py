"""Compose files and files of variables, as the `skep` command reads them."""

from __future__ import annotations

import io
from pathlib import Path

from bench.fuzz.target import Shape, Target
from skep.client.compose.core.env_files import parse_dotenv, parse_raw
from skep.client.compose.core.report import Dialect, Report
from skep.client.compose.files import MAX_FILE_BYTES, decode_text
from skep.client.compose.load import load_stack

_SERVICE = b"services:\n a:\n  image: a\n  "


def _load(data: bytes) -> None:
    load_stack(["-"], "a", {"A": "a"}, cwd=Path("/nonexistent"), stdin=io.BytesIO(data))


def _parse_variables(data: bytes) -> None:
    text = decode_text(data, ".env")
    parse_dotenv(text, ".env", {}, Report(Dialect.STACK))
    parse_raw(text, ".env", {}, Report(Dialect.STACK))


TARGETS = (
    Target(
        name="compose-file",
        run=_load,
        limit_bytes=MAX_FILE_BYTES,
        shapes=(
            Shape(b"x-a: ", b"[", closing=b"]"),
            Shape(b"services:\n", b" a<N>: {image: a}\n"),
            Shape(b"services:\n", b" a<N>: {image: a, depends_on: [b<N>]}\n"),
            Shape(b"services:\n", b" a<N>: {image: a, networks: [b<N>]}\n"),
            Shape(_SERVICE + b"labels: [a]\n", b" a<N>: {extends: a}\n"),
            Shape(b"x-a: &a {", b"a<N>: a,", b"}\nx-b: [", b"{<<: *a},", b"]"),
            Shape(b"name: a\n", b"---\nservices: {a: {image: a, dns: [a<N>], labels: [a<N>]}}\n"),
            Shape(_SERVICE + b"ports: [", b"1-65535,", suffix=b"]"),
            Shape(_SERVICE + b"secrets: [", b"{source: a, a<N>: a},", suffix=b"]"),
            Shape(_SERVICE + b"command: ", b"a'' "),
            Shape(_SERVICE + b'command: a "', b"a"),
            Shape(_SERVICE + b"user: ", b"${A:-", closing=b"}"),
            Shape(_SERVICE + b"user: ", b"$${A:-"),
            Shape(_SERVICE + b"user: ", b"$A-"),
            Shape(_SERVICE + b"volumes:\n  - ", b"a:"),
            Shape(_SERVICE + b"stop_grace_period: ", b"1s"),
            Shape(_SERVICE + b"environment:\n   A: ", b"1"),
        ),
        words=(
            *(b"\n", b"\n  ", b"\n   ", b"- ", b": ", b"[", b"]", b"{", b"}", b",", b"'", b'"'),
            *(b"&a ", b"*a", b"<<", b"!reset ", b"---\n", b"$A", b"${A:-", b"a", b"1", b"\\"),
            *(b"ports", b"volumes", b"extends", b"depends_on", b"environment", b"deploy"),
        ),
        is_threaded=True,  # no event loop waits for the command
    ),
    Target(
        name="env-file",
        run=_parse_variables,
        limit_bytes=MAX_FILE_BYTES,
        shapes=(
            Shape(unit=b"A<N>=a\n"),
            Shape(b"A=a\n", b"A=$A$A\n"),
            Shape(b'A="', b"\\n"),
            Shape(b"A='", b"a"),
            Shape(b"export", b" "),
            Shape(unit=b"#\n"),
        ),
        words=(b"A", b"=", b"\n", b"'", b'"', b"\\", b"$", b"${A:-", b"}", b" ", b"#", b"export "),
        is_threaded=True,
    ),
)
