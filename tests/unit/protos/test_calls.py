"""The table of calls agrees with the `.proto` files, and decodes requests with limits."""

from __future__ import annotations

from importlib import import_module
from pathlib import Path
from types import NoneType

import pytest
from google.protobuf.message import Message

from manager.features import FEATURES
from protos import calls
from protos.call import TypedMethod, Upload, Watch
from protos.skep import v1
from protos.skep.v1.dispatcher_pb2 import ApiValue
from skep.api.errors import InvalidArgument, Unsupported
from skep.api.types.cluster_volumes import VolumeReport

DESCRIPTORS = {
    f"/{service.full_name}/{method.name}": method
    for file in Path(v1.__file__).parent.glob("*.proto")
    for service in import_module(
        f"{v1.__name__}.{file.stem}_pb2"
    ).DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
ROWS = [row for row in calls.METHODS.values() if isinstance(row, TypedMethod)]
VALUE_ROWS = [row for row in ROWS if not issubclass(row.request, Message)]


def test_each_method_has_a_row():
    assert calls.METHODS.keys() == DESCRIPTORS.keys()


def test_each_typed_row_has_one_handler():
    paths = [handler.method.path for feature in FEATURES for handler in feature.handlers]

    assert sorted(paths) == sorted(row.path for row in ROWS)


@pytest.mark.parametrize("row", ROWS, ids=repr)
def test_row_has_the_types_and_streams_of_its_method(row):
    method = DESCRIPTORS[row.path]

    assert (method.client_streaming, method.server_streaming) == (
        isinstance(row, Upload),
        isinstance(row, Watch),
    )
    for kind, message in (row.request, method.input_type), (row.response, method.output_type):
        if kind is NoneType:
            assert not message.fields
        else:
            assert message is getattr(kind, "DESCRIPTOR", ApiValue.DESCRIPTOR)


@pytest.mark.parametrize("row", ROWS, ids=repr)
def test_malformed_or_oversized_request_is_invalid(row):
    with pytest.raises(InvalidArgument, match="invalid"):
        row.decode_request(b"\xff")
    with pytest.raises(InvalidArgument, match="at most"):
        row.decode_request(bytes(row.max_request_bytes + 1))


@pytest.mark.parametrize("row", VALUE_ROWS, ids=repr)
@pytest.mark.parametrize(
    "data",
    [b"\xc1", b"\x81\xa1x" + b"\x91" * 100_000, b"\x81\xa1\xff\x00\x00"],
    ids=["reserved-byte", "deep", "not-utf-8"],
)
def test_malformed_value_is_invalid(row, data):
    with pytest.raises(InvalidArgument):
        row.decode_request(ApiValue(version=1, msgpack=data).SerializeToString())


def test_response_that_this_release_cannot_decode_is_unsupported():
    with pytest.raises(Unsupported, match="InventoryReply"):
        calls.REPORT_INVENTORY.decode_response(ApiValue(msgpack=b"\x01").SerializeToString())


def test_value_travels_as_version_1_of_an_api_value():
    report = VolumeReport(VolumeID="v", ID="p")

    data = calls.REPORT_VOLUME.encode_request(report)

    assert ApiValue.FromString(data).version == 1
    assert calls.REPORT_VOLUME.decode_request(data) == report
