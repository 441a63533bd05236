"""HAProxy's log lines as records."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.gateway.access_log.core.records import LogRecord, count_broken_responses, parse_line


def build_line(outcome="web,--,200", server="t1:10.0.0.2:80:h1", reason="-", rest="GET {a.test} /"):
    return f"{outcome} 12 1700000000000001 345 1/2/- ::1 {server} {reason} {rest}".encode("latin-1")


def test_line_of_a_rollout_has_its_service_and_task():
    record = parse_line(
        build_line("web/p1/canary,--,200", rest="GET {ann:pw@A.test:8080} /a#20b;id=7")
    )

    assert record == LogRecord(
        1700000000000001, "web", "t1", "::1", "GET", "a.test", "/a%20b", 200, 12, 345
    )


@pytest.mark.parametrize(
    ("outcome", "server", "reason", "expected"),
    [
        ("web,SC,503", "t1:a:1:h1", "-", (503, "task-unreachable", True)),
        ("web,SC,503", "<NOSRV>", "-", (503, "no-task", True)),
        ("web,CC,-1", "t1:a:1:h1", "-", (0, "client-left", False)),
        ("web,CD,200", "t1:a:1:h1", "-", (200, "client-left-early", False)),
        ("web,SD,101", "t1:a:1:h1", "-", (101, "", False)),
        ("web,RC,503", "t1:a:1:h1", "-", (503, "out-of-resources", True)),
        ("web,PR,500", "<NOSRV>", "-", (500, "headers-too-large", True)),
        ("web,LR,308", "<NOSRV>", "https-redirect", (308, "https-redirect", False)),
        ("-,PR,-1", "<NOSRV>", "route-removed", (0, "route-removed", True)),
        ("-,E,408", "-", "-", (408, "request-timeout", True)),
    ],
)
def test_termination_state_gives_the_reason(outcome, server, reason, expected):
    record = parse_line(build_line(outcome, server, reason))

    assert (record.status, record.reason, record.is_refused) == expected


@given(st.text(st.sampled_from("aA {}|@:/?;#0\x9b\xff"), max_size=30))
def test_no_text_of_a_client_hides_a_request_or_changes_its_outcome(text):
    record = parse_line(build_line(rest=text))

    assert (record.service_id, record.status, record.reason) == ("web", 200, "")
    shown = record.method + record.host + record.path
    assert shown.isascii()
    assert " " not in shown
    assert "?" not in record.path


def test_only_successful_responses_that_tasks_have_ended_early_are_broken():
    broken = build_line("web/p1/canary,SD,200")
    others = [
        build_line(f"web,{end}") for end in ("--,200", "CD,200", "SD,101", "SD,413", "SH,502")
    ]
    others += [
        broken.replace(b"1/2/-", b"1/2/-/stream"),
        build_line(rest="GET {a} /,SD,200"),
        b",S",
    ]

    counts = count_broken_responses([broken, *others, broken], since_us=1700000000000001)

    assert counts == {("t1:10.0.0.2:80:h1", "web/p1/canary"): 2}
    assert count_broken_responses([broken], since_us=1700000000000002) == {}
