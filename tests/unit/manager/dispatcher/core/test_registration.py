"""The check at registration."""

import pytest
from msgspec.structs import replace

from manager.dispatcher.core.registration import (
    HolderState,
    Verdict,
    check_registration,
    identify,
    locate,
)
from manager.state.objects.machine import DiskMark
from manager.state.queries.node_status import Registration
from skep.api.types.nodes import NodeDescription

MARK = DiskMark(7, 1000)
ORIGINAL = Registration(
    description=NodeDescription(),
    address="10.0.0.1",
    source="10.0.0.1",
    boot_id="first",
    disk_mark=MARK,
)
ADMITTED, SET_BACK, WAIT, CLONE = Verdict


@pytest.mark.parametrize(
    ("changes", "expected"),
    [  # gone, host may be up, host stayed up, connected, answers
        ({}, [ADMITTED] * 5),
        ({"source": ""}, [ADMITTED] * 5),
        ({"boot_id": "", "disk_mark": None}, [ADMITTED] * 5),
        ({"disk_mark": DiskMark(8, 0)}, [ADMITTED] * 5),
        ({"boot_id": "second"}, [ADMITTED, ADMITTED, ADMITTED, WAIT, CLONE]),
        ({"address": "10.0.0.2"}, [ADMITTED, ADMITTED, ADMITTED, WAIT, CLONE]),
        ({"source": "10.0.0.2"}, [ADMITTED, ADMITTED, ADMITTED, WAIT, CLONE]),
        ({"boot_id": "second", "address": "10.0.0.2"}, [ADMITTED, WAIT, CLONE, WAIT, CLONE]),
        ({"disk_mark": DiskMark(6, 2000)}, [SET_BACK, SET_BACK, SET_BACK, WAIT, CLONE]),
    ],
    ids=str,
)
def test_verdict_depends_on_the_difference_and_on_the_holder(changes, expected):
    arrival, holder = replace(ORIGINAL, **changes), identify(ORIGINAL)

    assert [check_registration(arrival, holder, state, MARK) for state in HolderState] == expected


def test_clone_that_advertises_a_fixed_address_is_named_by_its_source():
    clone = identify(replace(ORIGINAL, source="10.0.0.2"))

    assert locate(clone, identify(ORIGINAL)) == "10.0.0.2"
