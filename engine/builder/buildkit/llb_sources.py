"""Graphs of operations that mean no more than files behind an address.

Clients send them for build files and contexts that they are given as URLs.
Source:  the graphs that buildx sends; BuildKit, `solver/pb`, for the names of attributes.
"""

from __future__ import annotations

import hashlib
import posixpath
from collections.abc import Mapping
from dataclasses import dataclass, replace

from google.protobuf.message import DecodeError

from api.errors import InvalidArgument, Unsupported
from engine.builder.plan.git_url import is_http_url
from protos.buildkit.operations_pb2 import Definition, FileActionCopy, Op, SourceOp

_EMPTY_TREE = -1
_DEPTH_LIMIT = 4
_GIT = "git://"


@dataclass(frozen=True, slots=True)
class RemoteFiles:
    """What is behind an address: a repository's tree, an archive's, or a single file.

    The client calls the file `name`, which is "" for trees, and may know its `checksum`.
    """

    address: str
    name: str = ""
    checksum: str = ""


def read_remote(definition: Definition) -> RemoteFiles:
    """Return the files that a definition means.

    Errors:  InvalidArgument (malformed), Unsupported (a graph that does more).
    """
    try:
        found = [(_digest(each), Op.FromString(each)) for each in getattr(definition, "def")]
    except DecodeError as error:
        raise InvalidArgument("a definition that cannot be read") from error
    if not found or not found[-1][1].inputs:
        raise InvalidArgument("the definition names no result")
    return _files(dict(found), found[-1][1].inputs[0].digest)


def with_remote(
    attributes: Mapping[str, str], inputs: Mapping[str, RemoteFiles]
) -> Mapping[str, str]:
    """Return a build's attributes with the addresses of those inputs that are files elsewhere."""
    if not inputs:
        return attributes
    named = {f"input:{key}": files.address for key, files in inputs.items()}
    found = {name: named.get(value, value) for name, value in attributes.items()}
    if context := inputs.get("context"):
        found["context"] = context.address
    return found


def _files(nodes: Mapping[str, Op], digest: str, depth: int = 0) -> RemoteFiles:
    node = nodes.get(digest, Op())
    if depth > _DEPTH_LIMIT:
        raise _refused()
    if node.HasField("source"):
        return _source(node.source)
    if len(node.file.actions) == len(node.inputs) == 1:
        [action], [source] = node.file.actions, node.inputs
        if action.input == _EMPTY_TREE and action.HasField("copy"):
            return _part(_files(nodes, source.digest, depth + 1), action.copy)
    raise _refused()


def _source(source: SourceOp) -> RemoteFiles:
    if is_http_url(source.identifier):
        name = source.attrs.get("http.filename", "") or posixpath.basename(source.identifier)
        return RemoteFiles(source.identifier, name, source.attrs.get("http.checksum", ""))
    if source.identifier.startswith(_GIT):
        short, _, fragment = source.identifier.partition("#")
        remote = source.attrs.get("git.fullurl", "") or short
        query = "?keep-git-dir=true" if source.attrs.get("git.keepgitdir") == "true" else ""
        return RemoteFiles(f"{remote}{query}{f'#{fragment}' if fragment else ''}")
    raise _refused()


def _part(files: RemoteFiles, copy: FileActionCopy) -> RemoteFiles:
    """Return what a copy to the root of an empty tree leaves of some files."""
    if copy.dest.strip("/."):
        raise _refused()
    if files.name:
        if copy.attemptUnpackDockerCompatibility and copy.src.strip("/") == files.name:
            return replace(files, name="")
        raise _refused()
    if is_http_url(files.address):
        raise _refused()
    remote, _, fragment = files.address.partition("#")
    ref, _, folder = fragment.partition(":")
    return RemoteFiles(f"{remote}#{ref}:{posixpath.join(folder, copy.src.lstrip('/'))}")


def _refused() -> Unsupported:
    return Unsupported(
        "only Dockerfiles are built here, and files behind http and git addresses are read: "
        "no other graphs of operations"
    )


def _digest(node: bytes) -> str:
    return f"sha256:{hashlib.sha256(node).hexdigest()}"
