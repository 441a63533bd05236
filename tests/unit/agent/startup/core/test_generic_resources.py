"""Parsing `node-generic-resources` of daemon.json."""

from __future__ import annotations

import pytest

from agent.startup.core.generic_resources import parse_generic_resources
from skep.api.errors import InvalidArgument
from skep.api.types.resources import DiscreteGenericResource, GenericResource, NamedGenericResource


def test_discrete_and_named_resources_are_parsed() -> None:
    expected = (
        GenericResource(DiscreteResourceSpec=DiscreteGenericResource(Kind="ssd", Value=3)),
        GenericResource(NamedResourceSpec=NamedGenericResource(Kind="gpu", Value="UUID1")),
        GenericResource(NamedResourceSpec=NamedGenericResource(Kind="gpu", Value="UUID2")),
    )

    assert parse_generic_resources(["ssd=3", "gpu=UUID1,gpu=UUID2"]) == expected


@pytest.mark.parametrize(
    "texts",
    [["gpu"], ["gpu="], ["=1"], ["gpu=1", "gpu=2"], ["gpu=1", "gpu=a"], ["gpu=a,gpu=a"], ["g=-1"]],
)
def test_invalid_resources_are_refused(texts: list[str]) -> None:
    with pytest.raises(InvalidArgument, match="could not parse GenericResource"):
        parse_generic_resources(texts)
