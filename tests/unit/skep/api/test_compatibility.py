"""A client is told only of compatibility levels that it knows."""

from __future__ import annotations

import pytest

from skep.api.compatibility import CompatibilityLevel, limit_level_for_client


@pytest.mark.parametrize(
    ("user_agent", "level", "reported"),
    [
        ("skep", "0.5.0", "0.4.0"),
        ("skep", "0.3.0", "0.3.0"),
        ("skep/0.5.0", "0.5.0", "0.5.0"),
        ("skep/0.5.1", "0.5.0", "0.5.0"),
        ("skep/0.5.0", "0.6.0", "0.5.0"),
        ("skep/0.6.0", "0.6.0", "0.6.0"),
        ("skep/9.0.0", "0.5.0", "0.5.0"),
        ("curl/0.4.0", "0.5.0", "0.5.0"),
        ("", "0.5.0", "0.5.0"),
    ],
)
def test_skep_command_gets_no_level_that_it_cannot_decode(user_agent, level, reported):
    assert limit_level_for_client(CompatibilityLevel(level), user_agent) == reported
