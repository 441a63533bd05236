"""Parse LLB definitions that consist of one Git or HTTP source.

Clients send them for bake files and contexts that are given as URLs.

Source:  the definitions that buildx sends; BuildKit's `solver/pb` for the attribute names.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from dataclasses import dataclass, replace
from urllib.parse import urlencode

from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

from engine.builder.plan.git_url import is_http_url
from protos.buildkit.operations_pb2 import Definition, FileActionCopy, Op, SourceOp
from skep.api.errors import InvalidArgument, Unsupported
from skep.registry.core.digest import digest_of

_SCRATCH = -1  # LLB's input index for an empty file system
_MAX_DEPTH = 4
_GIT_SCHEME = "git://"
_HTTP_ATTRIBUTES = frozenset({"http.filename", "http.checksum"})
_GIT_ATTRIBUTES = frozenset(
    {"git.fullurl", "git.keepgitdir", "git.checksum", "git.skipsubmodules", "git.knownsshhosts"}
)
# Accepted only with these values, which name the secrets and SSH agent used by default.
_DEFAULT_ATTRIBUTES = {
    "git.authtokensecret": "GIT_AUTH_TOKEN",
    "git.authheadersecret": "GIT_AUTH_HEADER",
    "git.mountsshsock": "default",
}
# Unsupported copy options that affect the result, by field number in BuildKit's `FileActionCopy`.
_COPY_OPTIONS = {3: "owner", 12: "include_patterns", 13: "exclude_patterns", 15: "modeStr"}


@dataclass(frozen=True, slots=True)
class RemoteSource:
    """A remote source: a Git tree, an unpacked archive, or a single file.

    `name` is the client's name for a single file, and "" otherwise. `checksum` is optional.
    """

    address: str
    name: str = ""
    checksum: str = ""


def parse_remote_source(definition: Definition) -> RemoteSource:
    """Return the remote source that an LLB definition describes.

    Errors:  InvalidArgument (malformed), Unsupported (any other definition).
    """
    try:
        ops = [(digest_of(data), Op.FromString(data)) for data in getattr(definition, "def")]
    except DecodeError as error:
        raise InvalidArgument("malformed LLB definition") from error
    if not ops or not ops[-1][1].inputs:
        raise InvalidArgument("the LLB definition has no terminal op")
    return _parse_op(dict(ops), ops[-1][1].inputs[0].digest)


def resolve_remote_inputs(
    attributes: Mapping[str, str], inputs: Mapping[str, RemoteSource]
) -> Mapping[str, str]:
    """Return the frontend attributes, with remote inputs replaced by their URLs.

    Errors:  Unsupported.
    """
    if not inputs:
        return attributes
    for remote_source in inputs.values():
        _check_no_checksum(remote_source)
    urls = {f"input:{key}": remote_source.address for key, remote_source in inputs.items()}
    resolved = {name: urls.get(value, value) for name, value in attributes.items()}
    if context := inputs.get("context"):
        resolved["context"] = context.address
    return resolved


def _parse_op(ops: Mapping[str, Op], digest: str, depth: int = 0) -> RemoteSource:
    op = ops.get(digest, Op())
    if depth > _MAX_DEPTH:
        raise _unsupported_error()
    if op.HasField("source"):
        return _parse_source_op(op.source)
    if len(op.file.actions) == len(op.inputs) == 1:
        [action], [source] = op.file.actions, op.inputs
        if action.input == _SCRATCH and action.HasField("copy"):
            return _apply_copy(_parse_op(ops, source.digest, depth + 1), action.copy)
    raise _unsupported_error()


def _parse_source_op(source: SourceOp) -> RemoteSource:
    if is_http_url(source.identifier):
        _check_attributes(source, _HTTP_ATTRIBUTES)
        name = source.attrs.get("http.filename", "") or posixpath.basename(source.identifier)
        return RemoteSource(source.identifier, name, source.attrs.get("http.checksum", ""))
    if source.identifier.startswith(_GIT_SCHEME):
        _check_attributes(source, _GIT_ATTRIBUTES)
        short_url, _, fragment = source.identifier.partition("#")
        remote = source.attrs.get("git.fullurl", "") or short_url
        query = _format_git_query(source.attrs)
        return RemoteSource(f"{remote}{query}{f'#{fragment}' if fragment else ''}")
    raise _unsupported_error()


def _format_git_query(attributes: Mapping[str, str]) -> str:
    options = {
        "keep-git-dir": "true" if attributes.get("git.keepgitdir") == "true" else "",
        "submodules": "false" if attributes.get("git.skipsubmodules") == "true" else "",
        "checksum": attributes.get("git.checksum", ""),
    }
    query = urlencode({name: value for name, value in options.items() if value})
    return query and f"?{query}"


def _check_attributes(source: SourceOp, supported: frozenset[str]) -> None:
    """Reject unsupported attributes, since they may pin, verify or authenticate the source."""
    for name, value in sorted(source.attrs.items()):
        if value and name not in supported and value != _DEFAULT_ATTRIBUTES.get(name):
            raise Unsupported(f"the attribute {name[:100]} of an LLB source is not supported")


def _check_no_checksum(remote_source: RemoteSource) -> None:
    if remote_source.checksum:
        raise Unsupported("http.checksum is not supported for a context: use ADD --checksum")


def _apply_copy(remote_source: RemoteSource, copy: FileActionCopy) -> RemoteSource:
    """Return the source that results from copying part of `remote_source` into scratch."""
    if copy.dest.strip("/."):
        raise _unsupported_error()
    unknown = UnknownFieldSet(copy)
    for index in range(len(unknown)):
        if name := _COPY_OPTIONS.get(unknown[index].field_number):
            raise Unsupported(f"the option {name} of an LLB copy is not supported")
    if remote_source.name:
        _check_no_checksum(remote_source)
        if copy.attemptUnpackDockerCompatibility and copy.src.strip("/") == remote_source.name:
            return replace(remote_source, name="")
        raise _unsupported_error()
    if is_http_url(remote_source.address):
        raise _unsupported_error()
    remote, _, fragment = remote_source.address.partition("#")
    ref, _, subdirectory = fragment.partition(":")
    return RemoteSource(f"{remote}#{ref}:{posixpath.join(subdirectory, copy.src.lstrip('/'))}")


def _unsupported_error() -> Unsupported:
    return Unsupported(
        "unsupported LLB definition: only Dockerfiles, and single Git or HTTP sources, "
        "can be solved"
    )
