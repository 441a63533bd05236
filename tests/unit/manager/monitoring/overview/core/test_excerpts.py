"""The lines of a log that a finding shows."""

import pytest

from manager.monitoring.overview.core.excerpts import select_lines

ACCESS = [f'10.0.0.{n} - - "GET /error HTTP/1.1" 500 -' for n in range(50)]


def select(lines, stderr=(), has_ended=False, is_slow=False):
    log, errors = ("\n".join(part).encode() for part in (lines, stderr))
    return select_lines(log, errors, has_ended=has_ended, is_slow=is_slow).decode().splitlines()


@pytest.mark.parametrize("access", [*ACCESS[:1], "GET /error 500", '{"status":200,"error":""}'])
def test_error_is_found_among_access_lines_and_shown_once(access):
    errors = [f"12:00:0{n} OperationalError: no password" for n in range(3)]

    assert select([*errors, *[access] * 50], stderr=[access]) == errors[-1:]


def test_standard_error_is_preferred_without_a_known_word():
    assert select(["start", "kaputt", "tick"], stderr=["kaputt"]) == ["kaputt"]


def test_log_of_only_access_lines_shows_the_last():
    assert select(ACCESS) == ACCESS[-1:]


def test_crash_shows_its_error_above_a_long_stack_trace():
    frames = [f"main.{name}()" for name in "ghijklmn"]

    lines = select(["ready", "panic: nil map", *frames], has_ended=True)

    assert lines == ["panic: nil map", *frames[-4:]]


def test_frames_that_name_errors_do_not_crowd_the_error_out():
    frames = [f"\tat org.example.{name}ErrorHandler.handle(Main.java)" for name in "GHIJKLMN"]
    error = ["fail: Shop.Orders", "      connection refused"]

    assert select([*error, *frames]) == error


def test_slow_responses_prefer_lines_about_slow_operations():
    lines = ["slow query: SELECT 1", "error: no favicon"]

    assert (select(lines, is_slow=True), select(lines)) == (lines[:1], lines[1:])


def test_empty_log_has_no_lines():
    assert select(["", " "], has_ended=True) == []
