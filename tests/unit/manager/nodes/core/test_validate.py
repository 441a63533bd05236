"""Specs of nodes that the managers refuse."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from manager.nodes.core.validate import check_node_spec
from skep.api.errors import SkepError
from skep.api.types.nodes import NodeSpec


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"Availability": "active"}, 'invalid Role: ""'),
        ({"Role": "boss", "Availability": "active"}, 'invalid Role: "boss"'),
        ({"Role": "worker", "Availability": "off"}, 'invalid Availability: "off"'),
    ],
)
def test_invalid_specs_are_rejected(body: dict[str, Any], message: str) -> None:
    with pytest.raises(SkepError) as refused:
        check_node_spec(msgspec.convert(body, NodeSpec))

    assert message == refused.value.message


@pytest.mark.parametrize("body", [{"Role": "manager", "Availability": "drain"}])
def test_valid_specs_are_accepted(body: dict[str, Any]) -> None:
    check_node_spec(msgspec.convert(body, NodeSpec))
