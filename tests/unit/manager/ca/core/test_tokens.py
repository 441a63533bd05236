"""Validation of join tokens."""

from __future__ import annotations

import pytest

from manager.ca.core.tokens import verify_join_token
from manager.state.objects.cluster import RootCA
from skep.api.swarm_errors import InvalidJoinToken
from skep.api.types.nodes import NodeRole

ROOT = RootCA(worker_token="SWMTKN-1-d-w", manager_token="SWMTKN-1-d-m")


@pytest.mark.parametrize(
    ("token", "role"),
    [("SWMTKN-1-d-w", NodeRole.WORKER), (" SWMTKN-1-d-m\n", NodeRole.MANAGER)],
)
def test_token_gives_its_role(token: str, role: NodeRole) -> None:
    assert role is verify_join_token(token, ROOT, 0)


@pytest.mark.parametrize("token", ["", "SWMTKN-1-d", "SWMTKN-1-d-wm", "swmtkn-1-d-w", "é", "\x00"])
def test_other_tokens_are_refused(token: str) -> None:
    with pytest.raises(InvalidJoinToken):
        verify_join_token(token, ROOT, 0)


@pytest.mark.parametrize("token", ["", " "])
def test_empty_token_is_rejected_when_the_cluster_has_no_tokens(token: str) -> None:
    with pytest.raises(InvalidJoinToken):
        verify_join_token(token, RootCA(), 0)
