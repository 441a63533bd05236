"""The output and the exit codes of `skep gateway logs`."""

import pytest

from tests.unit.skep.client.commands.scripted_daemon import run_scripted

TIME = "2026-01-02T03:04:05Z"


def test_line_has_the_reason_and_the_number_of_omitted_requests(capsys):
    entry = {
        "Time": TIME,
        "Node": "host\x1b",
        "Client": "::1",
        "Method": "GET",
        "Path": "/",
        "Status": 503,
        "Service": "web",
        "Reason": "no task",
        "Omitted": 1200,
    }

    assert run_scripted([(200, entry)], "gateway", "logs") == 0
    assert capsys.readouterr().out.partition(" ")[2] == (
        "host\\x1b ::1 GET / 503 0ms web: no task (and 1,200 similar requests, not logged)\n"
    )


@pytest.mark.parametrize(("field", "exit_code"), [("Error", 1), ("Warning", 0)])
def test_notes_go_to_the_standard_error_also_with_json(capsys, field, exit_code):
    response = 200, {"Time": TIME, field: "node host2"}

    assert run_scripted([response], "gateway", "logs", "--format=json") == exit_code
    output = capsys.readouterr()
    assert (output.out, "node host2" in output.err) == ("", True)
