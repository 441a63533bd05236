"""LLB definitions of Git and HTTP sources are parsed, and all others are rejected."""

from __future__ import annotations

import hashlib
from typing import Any

import pytest

from engine.builder.buildkit.llb_sources import (
    RemoteSource,
    parse_remote_source,
    resolve_remote_inputs,
)
from engine.builder.plan.git_url import GitUrl, parse_git_url
from protos.buildkit.operations_pb2 import Definition, FileActionCopy, Input, Op
from skep.api.errors import InvalidArgument, Unsupported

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

    assert resolved == {**attributes, "context": files.address, "context:other": files.address}


def test_attributes_of_a_git_source_reach_the_fetch() -> None:
    attributes = {
        "git.fullurl": "https://host/r.git",
        "git.checksum": "0123abcd",
        "git.keepgitdir": "true",
        "git.skipsubmodules": "true",
        "git.authtokensecret": "GIT_AUTH_TOKEN",
    }

    source = parse_remote_source(graph({"source": {**GIT, "attrs": attributes}}, copy("/sub")))

    assert parse_git_url(source.address) == GitUrl(
        remote="https://host/r.git",
        ref="main",
        subdir="sub",
        checksum="0123abcd",
        keep_git_dir=True,
        fetch_submodules=False,
    )


@pytest.mark.parametrize(
    ("source", "name"),
    [
        (GIT, "git.authtokensecret"),
        (GIT, "git.mountsshsock"),
        (GIT, "git.sig.pubkey"),
        (GIT, "http.checksum"),
        (HTTP, "http.perm"),
        (HTTP, "http.authheadersecret"),
        (HTTP, "http.header.accept"),
    ],
)
def test_attribute_without_effect_is_refused_by_name(source: dict[str, Any], name: str) -> None:
    with pytest.raises(Unsupported, match=name):
        parse_remote_source(graph({"source": {**source, "attrs": {name: "other"}}}))


def test_checksum_of_a_downloaded_context_is_not_dropped() -> None:
    pinned = {
        "source": {**HTTP, "attrs": {"http.filename": "context", "http.checksum": "sha256:0"}}
    }
    unpack = copy("/context", attemptUnpackDockerCompatibility=True)

    with pytest.raises(Unsupported, match=r"http\.checksum"):
        parse_remote_source(graph(pinned, unpack))
    with pytest.raises(Unsupported, match=r"http\.checksum"):
        resolve_remote_inputs({}, {"context": parse_remote_source(graph(pinned))})


def test_patterns_of_a_copy_are_not_dropped() -> None:
    excluding = FileActionCopy.FromString(b"\x0a\x01/\x12\x01/\x6a\x03key")  # field 13

    with pytest.raises(Unsupported, match="exclude_patterns"):
        parse_remote_source(
            graph({"source": GIT}, {"file": {"actions": [{"input": -1, "copy": excluding}]}})
        )
