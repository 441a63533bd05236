"""Graphs of operations that clients send for files behind addresses, and those that do more."""

from __future__ import annotations

import hashlib
from typing import Any

import pytest

from api.errors import InvalidArgument, Unsupported
from engine.builder.buildkit.llb_sources import RemoteFiles, read_remote, with_remote
from protos.buildkit.operations_pb2 import Definition, Input, Op

HTTP = {"identifier": "https://host/a.tar", "attrs": {"http.filename": "context"}}
GIT = {"identifier": "git://host/r#main", "attrs": {"git.fullurl": "https://host/r.git"}}


def graph(*nodes: dict[str, Any]) -> Definition:
    """Return a graph in which each node reads the one before, and the last is the result."""
    encoded: list[bytes] = []
    for node in (*nodes, {}):
        digests = [f"sha256:{hashlib.sha256(each).hexdigest()}" for each in encoded[-1:]]
        inputs = [Input(digest=each) for each in digests]
        encoded.append(Op(inputs=inputs, **node).SerializeToString())
    return Definition(**{"def": encoded})


def copy(source: str, **fields: Any) -> dict[str, Any]:
    """Return a node that copies to the root of an empty tree."""
    action = {"input": -1, "copy": {"src": source, "dest": "/", **fields}}
    return {"file": {"actions": [action]}}


@pytest.mark.parametrize(
    ("nodes", "files"),
    [
        ([{"source": HTTP}], RemoteFiles("https://host/a.tar", "context")),
        (
            [{"source": HTTP}, copy("/context", attemptUnpackDockerCompatibility=True)],
            RemoteFiles("https://host/a.tar"),
        ),
        ([{"source": GIT}], RemoteFiles("https://host/r.git#main")),
        ([{"source": GIT}, copy("/sub")], RemoteFiles("https://host/r.git#main:sub")),
        ([{"source": GIT}, copy("a"), copy("/b")], RemoteFiles("https://host/r.git#main:a/b")),
    ],
)
def test_addresses_are_read_from_graphs(nodes: list[dict[str, Any]], files: RemoteFiles) -> None:
    assert files == read_remote(graph(*nodes))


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
def test_graphs_that_do_more_are_refused(nodes: list[dict[str, Any]]) -> None:
    with pytest.raises(Unsupported, match="no other graphs"):
        read_remote(graph(*nodes))


@pytest.mark.parametrize("encoded", [[], [b"\xff"], [b""]])
def test_malformed_graphs_are_refused(encoded: list[bytes]) -> None:
    with pytest.raises(InvalidArgument):
        read_remote(Definition(**{"def": encoded}))


def test_build_reads_its_contexts_where_the_inputs_are() -> None:
    files = RemoteFiles("https://host/r.git#main:sub")
    asked = {"filename": "Dockerfile", "context:other": "input:other"}

    found = with_remote(asked, {"context": files, "dockerfile": files, "other": files})

    assert {**asked, "context": files.address, "context:other": files.address} == found
