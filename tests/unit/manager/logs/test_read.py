"""Parse the options of a request for logs."""

import pytest

from manager.logs.read import parse_since_ns
from protos.log_options import to_wire
from skep.api.types.monitoring.logs import LogOptions


@pytest.mark.parametrize("text", ["9999999999", "9999-01-01T00:00:00Z"])
def test_time_in_the_far_future_can_be_sent_to_nodes(text):
    assert to_wire(LogOptions(until_ns=parse_since_ns(text))).until_ns == (1 << 63) - 1
