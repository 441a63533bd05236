"""Validation of a member's settings."""

from __future__ import annotations

from typing import Any

import pytest

from manager.raft.core.config import ReadMode
from manager.raft.core.messages import LOCAL_APPEND, LOCAL_APPLY
from skep.api.errors import InvalidArgument
from tests.fakes.raft_members import make_member


@pytest.mark.parametrize(
    "options",
    [
        {"id_": 0},
        {"id_": LOCAL_APPEND},
        {"id_": LOCAL_APPLY},
        {"heartbeat_ticks": 0},
        {"election_ticks": 2, "heartbeat_ticks": 2},
        {"max_inflight_messages": 0},
        {"max_inflight_bytes": 10, "max_message_bytes": 11},
        {"read_mode": ReadMode.LEASE, "check_quorum": False},
    ],
)
def test_invalid_config_is_rejected(options: dict[str, Any]) -> None:
    """It fails at construction, not at the first election."""
    with pytest.raises(InvalidArgument):
        make_member(**options)
