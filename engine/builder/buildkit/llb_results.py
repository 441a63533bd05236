"""Represent build results as LLB definitions, so that clients can pass them to other builds.

In BuildKit a result is an LLB graph, which clients send back unchanged. Here it has a single source
operation, whose identifier is the result's ID.
"""

from __future__ import annotations

import hashlib

from google.protobuf.message import DecodeError

from protos.buildkit.gateway_pb2 import Ref
from protos.buildkit.operations_pb2 import Definition, Input, Op, OpMetadata, SourceOp
from skep.api.errors import InvalidArgument

_SCHEME = "skep-result://"


def to_reference(result_id: str) -> Ref:
    """Return the `Ref` message for a result: its ID, and a definition that represents it."""
    reference = Ref(id=result_id)
    getattr(reference, "def").CopyFrom(_to_definition(result_id))
    return reference


def parse_result_id(definition: Definition) -> str:
    """Return the ID of the result that a definition represents, or "". Errors: InvalidArgument."""
    for encoded in getattr(definition, "def"):
        try:
            identifier = Op.FromString(encoded).source.identifier
        except DecodeError as error:
            raise InvalidArgument("malformed LLB definition") from error
        if identifier.startswith(_SCHEME):
            return identifier.removeprefix(_SCHEME)
    return ""


def _to_definition(result_id: str) -> Definition:
    source = Op(source=SourceOp(identifier=_SCHEME + result_id)).SerializeToString()
    digest = f"sha256:{hashlib.sha256(source).hexdigest()}"
    terminal = Op(inputs=[Input(digest=digest)]).SerializeToString()
    return Definition(**{"def": [source, terminal]}, metadata={digest: OpMetadata()})
