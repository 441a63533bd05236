"""`skep events` against a daemon whose streams break."""

from __future__ import annotations

import pytest

from tests.unit.skep.client.commands.scripted_daemon import run_scripted


def stream_of(event_type: str, action: str, **fields: object) -> tuple[int, object]:
    return 200, {"Type": event_type, "Action": action, "TimeNano": 10**18, "Cursor": "c7", **fields}


DIE = stream_of(
    "container", "die", Node="host2", Attributes={"name": "db\x1b", "exitCode": "3", "tier": "1"}
)
NO_LEADER = (503, {"message": "no leader"})


def test_broken_stream_is_resumed_until_its_end(capsys: pytest.CaptureFixture[str]) -> None:
    code = run_scripted([DIE, NO_LEADER, stream_of("bookmark", "end")], "events", "--no-follow")

    output = capsys.readouterr()
    assert code == 0
    assert output.out.partition(" ")[2] == "host2 container die db\\x1b (exitCode=3)\n"
    assert output.err.count("reconnecting") == 1


def test_lasting_outage_fails_with_the_cursor(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_scripted([DIE, NO_LEADER], "events", "--reconnect-timeout", "1ms") == 1
    assert "no leader; resume with --cursor c7" in capsys.readouterr().err


def test_failure_of_the_first_request_is_not_retried() -> None:
    assert run_scripted([NO_LEADER], "events") == 1
