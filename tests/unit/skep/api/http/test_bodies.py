"""Decode request bodies as Go does."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from skep.api.errors import InvalidArgument
from skep.api.http.bodies import build_json_decoder
from skep.api.types.containers import ContainerCreateRequest


@pytest.mark.parametrize("rest", ["", ',"Env":null', ',"hostname":"a"'])
def test_a_command_may_be_a_string(rest: str) -> None:
    """The string becomes a list of one element. Other list fields still reject a string."""
    decode = build_json_decoder(ContainerCreateRequest)

    request = decode(f'{{"Cmd":"ls","HostConfig":{{"CapAdd":"ALL"}}{rest}}}'.encode())

    assert (request.Cmd, request.HostConfig.CapAdd) == (["ls"], ["ALL"])
    with pytest.raises(InvalidArgument, match=r"Expected `array \| null`, got `str`"):
        decode(f'{{"Cmd":"ls","Env":"A=1"{rest.replace("Env", "Volumes")}}}'.encode())


_JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=12,
)
_FIELDS = st.sampled_from([*ContainerCreateRequest.__struct_encode_fields__])


@pytest.mark.slow
@settings(suppress_health_check=[HealthCheck.too_slow])
@given(st.dictionaries(_FIELDS, _JSON))
def test_any_json_is_decoded_or_refused(value: dict[str, Any]) -> None:
    decode = build_json_decoder(ContainerCreateRequest)

    with suppress(InvalidArgument):
        decode(json.dumps(value).encode())


@given(_FIELDS)
def test_null_in_any_field_of_a_container_is_accepted(field: str) -> None:
    """Clients in Go send null for every list and map that they leave out."""
    decode = build_json_decoder(ContainerCreateRequest)

    assert isinstance(decode(json.dumps({field: None}).encode()), ContainerCreateRequest)


@pytest.mark.parametrize("separators", [(",", ":"), (", ", ": ")])
def test_ports_do_not_count_for_the_limit_of_values(separators: tuple[str, str]) -> None:
    ports = range(10_000, 30_000)
    request = {
        "ExposedPorts": {f"{port}/udp": {} for port in ports},
        "HostConfig": {
            "PortBindings": {
                f"{port}/udp": [{"HostIp": "", "HostPort": f"{port}"}] for port in ports
            }
        },
    }
    decode = build_json_decoder(ContainerCreateRequest, has_ports=True)

    decoded = decode(json.dumps(request, separators=separators).encode())

    assert len(decoded.HostConfig.PortBindings) == len(ports)
    with pytest.raises(InvalidArgument, match="too many values"):
        decode(json.dumps({**request, "Env": ["A"] * 30_000}, separators=separators).encode())
