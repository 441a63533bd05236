"""Which of Patroni's answers count against a standby."""

import pytest

from skep.postgres_member.core.progress import is_known_not_to_stream


@pytest.mark.parametrize("state", ["running", "starting", "start failed", "crashed"])
def test_server_that_is_down_or_has_no_stream_is_known_not_to_stream(state):
    assert is_known_not_to_stream({"state": state})


@pytest.mark.parametrize(
    "status", [{}, {"state": "unknown"}, {"state": "running", "replication_state": "streaming"}]
)
def test_stream_or_missing_answer_does_not_count_against_a_standby(status):
    assert not is_known_not_to_stream(status)
