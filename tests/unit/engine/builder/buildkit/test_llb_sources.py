"""LLB definitions of Git and HTTP sources are parsed, and all others are rejected."""

from __future__ import annotations

import hashlib
from typing import Any

import pytest

from api.errors import InvalidArgument, Unsupported
from engine.builder.buildkit.llb_sources import (
    RemoteSource,
    parse_remote_source,
    resolve_remote_inputs,
)
from protos.buildkit.operations_pb2 import Definition, Input, Op

HTTP = {"identifier": "https://host/a.tar", "attrs": {"http.filename": "context"}}
GIT = {"identifier": "git://host/r#main", "attrs": {"git.fullurl": "https://host/r.git"}}


def graph(*nodes: dict[str, Any]) -> Definition:
    """Return a definition in which each op reads the previous one, and the last is the result."""
    encoded: list[bytes] = []
    for node in (*nodes, {}):
        digests = [f"sha256:{hashlib.sha256(op).hexdigest()}" for op in encoded[-1:]]
        inputs = [Input(digest=digest) for digest in digests]
        encoded.append(Op(inputs=inputs, **node).SerializeToString())
    return Definition(**{"def": encoded})


def copy(source: str, **fields: Any) -> dict[str, Any]:
    """Return a file op that copies to the root of scratch."""
    action = {"input": -1, "copy": {"src": source, "dest": "/", **fields}}
    return {"file": {"actions": [action]}}


@pytest.mark.parametrize(
    ("nodes", "files"),
    [
        ([{"source": HTTP}], RemoteSource("https://host/a.tar", "context")),
        (
            [{"source": HTTP}, copy("/context", attemptUnpackDockerCompatibility=True)],
            RemoteSource("https://host/a.tar"),
        ),
        ([{"source": GIT}], RemoteSource("https://host/r.git#main")),
        ([{"source": GIT}, copy("/sub")], RemoteSource("https://host/r.git#main:sub")),
        ([{"source": GIT}, copy("a"), copy("/b")], RemoteSource("https://host/r.git#main:a/b")),
    ],
)
def test_remote_source_is_parsed_from_llb(nodes: list[dict[str, Any]], files: RemoteSource) -> None:
    assert files == parse_remote_source(graph(*nodes))


@pytest.mark.parametrize(
    "nodes",
    [
        [{"source": {"identifier": "docker-image://busybox"}}],
        [{"source": {"identifier": "local://context"}}],
        [{"source": HTTP}, copy("/context")],
        [{"source": GIT}, copy("/sub", dest="/elsewhere")],
        [{"source": GIT}, *[copy("/sub")] * 5000],
        [{"source": GIT}, {}],
    ],
)
def test_other_llb_definitions_are_unsupported(nodes: list[dict[str, Any]]) -> None:
    with pytest.raises(Unsupported, match="unsupported LLB definition"):
        parse_remote_source(graph(*nodes))


@pytest.mark.parametrize("encoded", [[], [b"\xff"], [b""]])
def test_malformed_llb_is_rejected(encoded: list[bytes]) -> None:
    with pytest.raises(InvalidArgument):
        parse_remote_source(Definition(**{"def": encoded}))


def test_remote_inputs_become_context_urls() -> None:
    files = RemoteSource("https://host/r.git#main:sub")
    attributes = {"filename": "Dockerfile", "context:other": "input:other"}

    resolved = resolve_remote_inputs(
        attributes, {"context": files, "dockerfile": files, "other": files}
    )

    assert {**attributes, "context": files.address, "context:other": files.address} == resolved
