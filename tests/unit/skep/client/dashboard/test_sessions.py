"""The lifetime of one-time codes."""

import pytest

from skep.api.errors import Unauthenticated
from skep.client.dashboard.sessions import CODE_LIFETIME_S, LoopbackSessions


def test_code_expires() -> None:
    sessions = LoopbackSessions()
    first, second = sessions.create_code(0), sessions.create_code(0)

    sessions.log_in(first, CODE_LIFETIME_S - 1)
    with pytest.raises(Unauthenticated):
        sessions.log_in(second, CODE_LIFETIME_S)


def test_only_the_newest_codes_are_kept() -> None:
    sessions = LoopbackSessions()
    codes = [sessions.create_code(0) for _ in range(100)]

    sessions.log_in(codes[-1], 0)
    with pytest.raises(Unauthenticated):
        sessions.log_in(codes[0], 0)
