"""Requests are decoded as Go decodes them: nulls, and the case of field names."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import UNSET, UnsetType

from skep.api.errors import InvalidArgument
from skep.api.go_json import decode_like_go
from skep.api.http.bodies import JSON_LIMIT_BYTES, build_json_decoder
from skep.api.json_keys import MEMBER_LIMIT
from skep.api.types.containers import ContainerCreateRequest
from skep.api.types.networks import NetworkCreateRequest
from skep.api.types.services import ServiceSpec
from skep.api.types.swarm import SwarmSpec
from tests.support.allocations import allocates_at_most


class _Leaf(msgspec.Struct):
    Count: int = 3


class _Tree(msgspec.Struct):
    Text: str = "default"
    Maybe: int | None = 7
    Unsaid: bool | UnsetType = UNSET
    Leaf: _Leaf = msgspec.field(default_factory=_Leaf)
    Leaves: dict[str, _Leaf] = {}
    Lists: dict[str, list[str]] = {}
    Options: dict[str, str | None] = {}
    Children: list[_Tree] = []


_decode = build_json_decoder(_Tree)


@pytest.mark.parametrize(
    ("raw", "expected"),
    [
        (b'{"Text":null}', _Tree()),
        (b'{"Maybe":null}', _Tree(Maybe=None)),
        (b'{"Unsaid":null}', _Tree()),
        (b'{"Leaf":null}', _Tree()),
        (b'{"Leaf":{"Count":null}}', _Tree()),
        (b'{"Leaves":{"a":null}}', _Tree(Leaves={"a": _Leaf()})),
        (b'{"Lists":{"80/tcp":null}}', _Tree(Lists={"80/tcp": []})),
        (b'{"Lists":{"a":[null]}}', _Tree(Lists={"a": [""]})),
        (b'{"Options":{"a":null}}', _Tree(Options={"a": None})),
        (b'{"Children":[null,{"Text":null}]}', _Tree(Children=[_Tree(), _Tree()])),
        (b'{"Text":"null"}', _Tree(Text="null")),
        (b'{"Foreign":null}', _Tree()),
        (b"null", _Tree()),
    ],
)
def test_null_is_decoded_as_in_go(raw: bytes, expected: _Tree) -> None:
    assert _decode(raw) == expected


@pytest.mark.parametrize(
    ("raw", "expected"),
    [
        (b'{"text":"a"}', _Tree(Text="a")),
        (b'{"LEAF":{"count":4}}', _Tree(Leaf=_Leaf(4))),
        (b'{"leaf":{"count":null}}', _Tree()),
        (
            b'{"children":[{"cHILDREN":[{"mayBe":1}]}]}',
            _Tree(Children=[_Tree(Children=[_Tree(Maybe=1)])]),
        ),
        (b'{"Leaves":{"Count":{"count":4}}}', _Tree(Leaves={"Count": _Leaf(4)})),
        (b'{"Options":{"text":"a","Text":"b"}}', _Tree(Options={"text": "a", "Text": "b"})),
        ('{"Li\N{LATIN SMALL LETTER LONG S}ts":{"a":[]}}'.encode(), _Tree(Lists={"a": []})),
        (b'{"foreign":1,"Foreign":2}', _Tree()),
    ],
)
def test_field_names_are_case_insensitive(raw: bytes, expected: _Tree) -> None:
    """Hand-written clients rely on it: Go's decoder takes a name in any case."""
    assert _decode(raw) == expected


@pytest.mark.parametrize(
    "raw",
    [
        b'{"Text":"a","Text":"b"}',
        b'{"Text":"a","text":"b"}',
        b'{"text":null,"Text":"b"}',
        b'{"Leaf":{"Count":1,"COUNT":2}}',
        b'{"leaf":{},"Leaves":{"a":{"Count":1,"count":2}}}',
        b'{"Leaf":{"Count":true,"Count":1}}',
        b'{"Leaf":{"count":true,"Count":1}}',
        b'{"Leaf":{"Count":1},"Leaf":{"Count":2}}',
        b'{"Text":"a","Text":"b","Text":"a"}',
        b'{"Options":{"a":"b","a":"c"}}',
    ],
)
def test_a_field_with_two_different_values_is_refused(raw: bytes) -> None:
    """A proxy that checked the request may have seen the other value."""
    with pytest.raises(InvalidArgument, match="duplicate key"):
        _decode(raw)


@pytest.mark.parametrize(
    ("raw", "expected"),
    [
        (b'{"Text":"a","Text":"a"}', _Tree(Text="a")),
        (b'{"text":"a","Text":"a"}', _Tree(Text="a")),
        (b'{"maybe":null,"Maybe":null}', _Tree(Maybe=None)),
        (b'{"leaf":{"count":1},"Leaf":{"Count":1}}', _Tree(Leaf=_Leaf(1))),
        (b'{"Options":{"a":"b","a":"b"}}', _Tree(Options={"a": "b"})),
    ],
)
def test_duplicate_keys_with_equal_values_are_accepted(raw: bytes, expected: _Tree) -> None:
    assert _decode(raw) == expected


@pytest.mark.parametrize("value", [b"null", b"true"])
def test_network_request_of_docker_java_is_accepted(value: bytes) -> None:
    decode = build_json_decoder(NetworkCreateRequest)

    request = decode(b'{"enableIPv6":%b,"Name":"n","EnableIPv6":%b}' % (value, value))

    assert request == decode(b'{"Name":"n","EnableIPv6":%b}' % value)


def _one_field_documents(kind: Any) -> Iterator[tuple[Any, Any]]:
    """Yield, for each text field of a type, a document and the same with that key respelled."""
    match kind:
        case msgspec.inspect.StructType():
            for field in kind.fields:
                name = field.encode_name
                if isinstance(field.type, msgspec.inspect.StrType):
                    for spelling in (name.lower(), name.upper(), name.title()):
                        yield {name: "x"}, {spelling: "x"}
                for exact, other in _one_field_documents(field.type):
                    yield {name: exact}, {name: other}
        case msgspec.inspect.UnionType():
            for part in kind.types:
                yield from _one_field_documents(part)
        case msgspec.inspect.ListType():
            for exact, other in _one_field_documents(kind.item_type):
                yield [exact], [other]


@pytest.mark.parametrize(
    "kind", [ServiceSpec, SwarmSpec, ContainerCreateRequest, NetworkCreateRequest]
)
def test_each_field_is_read_in_any_case_when_it_is_the_only_key(kind: type) -> None:
    decode = build_json_decoder(kind)

    for exact, other in _one_field_documents(msgspec.inspect.type_info(kind)):
        assert decode(msgspec.json.encode(other)) == decode(msgspec.json.encode(exact)), other


def test_json_in_a_query_is_read_in_any_case() -> None:
    assert decode_like_go('[{"count":4},null]', list[_Leaf]) == [_Leaf(4), _Leaf()]


@pytest.mark.slow_cases
@pytest.mark.parametrize("value", [b"{}", b"1", b'""', b'"\\\\"', b"[[[]]]"])
def test_too_many_values_are_refused_before_they_are_decoded(value: bytes) -> None:
    raw = b'{"a":[%b]}' % b",".join([value] * (JSON_LIMIT_BYTES // (len(value) + 1) - 8))

    with allocates_at_most(30_000_000), pytest.raises(InvalidArgument, match="the limit is 25000"):
        _decode(raw)


def test_punctuation_in_strings_does_not_count_as_values() -> None:
    options = {str(number): '\\",[{\\' for number in range(MEMBER_LIMIT - 1)}

    assert _decode(msgspec.json.encode({"Options": options})) == _Tree(Options=options)


_KEYS = st.sampled_from(
    ["Text", "text", "Leaf", "LEAF", "count", "Children", "Lists", "\\ud800", ""]
)
_DOCUMENTS = st.recursive(
    st.sampled_from(["null", "1", "true", '"a"', "1e999", "NaN", "9" * 5000]),
    lambda inner: st.one_of(
        st.lists(inner, max_size=3).map(lambda items: f"[{','.join(items)}]"),
        st.lists(st.builds('"{}":{}'.format, _KEYS, inner), max_size=3).map(
            lambda members: f"{{{','.join(members)}}}"
        ),
    ),
    max_leaves=8,
)


@pytest.mark.slow
@given(_DOCUMENTS, st.sampled_from([0, 1, 100, 300, 450, 20_000]))
def test_any_body_is_decoded_or_refused(document: str, depth: int) -> None:
    raw = ('{"children":[' * depth + document + "]}" * depth).encode()

    with allocates_at_most(), suppress(InvalidArgument):
        _decode(raw)
