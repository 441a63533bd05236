"""Results as clients carry them from one build to the next.

To BuildKit a result is a graph of operations, which clients give back as they got it. Ours has one
operation, whose source is the result's name here.
"""

from __future__ import annotations

import hashlib

from google.protobuf.message import DecodeError

from api.errors import InvalidArgument
from protos.buildkit.gateway_pb2 import Ref
from protos.buildkit.operations_pb2 import Definition, Input, Op, OpMetadata, SourceOp

_SCHEME = "skep-result://"


def to_reference(result_id: str) -> Ref:
    """Return a result as clients refer to it: its name, and the definition that stands for it."""
    reference = Ref(id=result_id)
    getattr(reference, "def").CopyFrom(_definition(result_id))
    return reference


def result_of(definition: Definition) -> str:
    """Return the result that a definition stands for, "" for others. Errors: InvalidArgument."""
    for encoded in getattr(definition, "def"):
        try:
            identifier = Op.FromString(encoded).source.identifier
        except DecodeError as error:
            raise InvalidArgument("a definition that cannot be read") from error
        if identifier.startswith(_SCHEME):
            return identifier.removeprefix(_SCHEME)
    return ""


def _definition(result_id: str) -> Definition:
    source = Op(source=SourceOp(identifier=_SCHEME + result_id)).SerializeToString()
    digest = f"sha256:{hashlib.sha256(source).hexdigest()}"
    last = Op(inputs=[Input(digest=digest)]).SerializeToString()
    return Definition(**{"def": [source, last]}, metadata={digest: OpMetadata()})
