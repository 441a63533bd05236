"""Restart policies."""

from __future__ import annotations

import pytest

from engine.containers.core.restart import (
    back_off_s,
    check,
    resets_back_off,
    should_restart,
    should_restart_at_boot,
)
from skep.api.errors import InvalidArgument
from skep.api.types.containers import RestartPolicy


@pytest.mark.parametrize(
    ("name", "limit", "exit_code", "failures", "due"),
    [
        ("", 0, 1, 1, False),
        ("no", 0, 1, 1, False),
        ("always", 0, 0, 0, True),
        ("always", 0, 1, 9, True),
        ("unless-stopped", 0, 0, 0, True),
        ("on-failure", 0, 0, 0, False),
        ("on-failure", 0, 1, 99, True),
        ("on-failure", 2, 1, 2, True),
        ("on-failure", 2, 1, 3, False),
    ],
)
def test_policy_decides_by_exit_code_and_count(
    name: str, limit: int, exit_code: int, failures: int, due: bool
) -> None:
    """`on-failure:2` allows two retries."""
    policy = RestartPolicy(name, limit)

    assert due == should_restart(
        policy, exit_code=exit_code, failures=failures, stop_requested=False
    )


@pytest.mark.parametrize("name", ["always", "unless-stopped", "on-failure"])
def test_user_stop_prevents_a_restart(name: str) -> None:
    assert not should_restart(RestartPolicy(name), exit_code=137, failures=1, stop_requested=True)


@pytest.mark.parametrize(("name", "due"), [("always", True), ("unless-stopped", False)])
def test_only_always_starts_a_stopped_container_with_the_daemon(name: str, due: bool) -> None:
    """`always` and `unless-stopped` differ only here."""
    policy = RestartPolicy(name)

    assert due == should_restart_at_boot(policy, exit_code=0, failures=1, stop_requested=True)


def test_back_off_doubles_up_to_a_minute() -> None:
    assert [back_off_s(attempt) for attempt in range(3)] == [0.1, 0.2, 0.4]
    assert back_off_s(10_000) == 60


def test_back_off_resets_after_ten_seconds_of_running() -> None:
    assert resets_back_off(10_000_000_000)
    assert not resets_back_off(9_999_999_999)


@pytest.mark.parametrize(
    ("policy", "auto_remove"),
    [
        (RestartPolicy("sometimes"), False),
        (RestartPolicy("always", 3), False),
        (RestartPolicy("on-failure", -1), False),
        (RestartPolicy("always"), True),
    ],
)
def test_invalid_policies_are_refused(policy: RestartPolicy, auto_remove: bool) -> None:
    with pytest.raises(InvalidArgument):
        check(policy, auto_remove=auto_remove)
