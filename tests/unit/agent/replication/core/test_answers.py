"""A probe passes, fails, or has no answer."""

import pytest

from agent.replication.core.answers import (
    NoAnswer,
    is_complete,
    parse_exit,
    parse_lag_bytes,
    parse_response,
)


@pytest.mark.parametrize(("status", "expected"), [(200, True), (302, False), (503, False)])
def test_only_a_successful_response_passes(status, expected):
    assert parse_response(b"HTTP/1.0 %d X\r\n\r\n12" % status) == (expected, "12")


@pytest.mark.parametrize("response", [b"", b"-ERR unknown command\r\n", b"HTTP/1.1 2000"])
def test_other_protocol_is_no_answer(response):
    with pytest.raises(NoAnswer):
        parse_response(response)


@pytest.mark.parametrize("exit_code", [-1, 127, 137])
def test_missing_or_killed_command_is_no_answer(exit_code):
    with pytest.raises(NoAnswer):
        parse_exit(exit_code, "")


def test_response_ends_with_its_content_length():
    response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n12"

    assert [n for n in range(len(response) + 1) if is_complete(response[:n])] == [len(response)]


@pytest.mark.parametrize(
    ("exit_code", "output", "expected"),
    [(0, " 42\n", 42), (1, "42", None), (0, "", None), (0, "-1", None), (0, "9" * 20, None)],
)
def test_lag_is_the_number_that_a_passing_probe_prints(exit_code, output, expected):
    assert parse_lag_bytes(parse_exit(exit_code, output)) == expected
