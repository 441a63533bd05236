"""Messages, commits and images in `skep stack history` and `status`."""

from __future__ import annotations

import re

import pytest

from tests.unit.skep.client.commands.scripted_daemon import run_scripted

COMMIT = "0123456789abcdef" * 2 + "01234567"


def revision(number: int, web: str = "", **notes: str) -> dict:
    images = {"db": "postgres:17@sha256:" + "c" * 64, "web": web} if web else {}
    return {
        "Number": number, "State": "deployed", "Reason": "", "Summary": "updated web",
        "Author": "a", "CreatedAt": "2026-01-01T00:00:00Z", "EndedAt": None, "Errors": [],
        "Images": images, **notes,
    }  # fmt: skip


def show_history(capsys: pytest.CaptureFixture[str], revisions: list, *flags: str) -> list:
    assert run_scripted([(200, revisions)], "stack", "history", "shop", *flags) == 0
    return [re.split(r"   +", line) for line in capsys.readouterr().out.splitlines()]


def test_history_without_notes_keeps_its_five_columns(capsys: pytest.CaptureFixture[str]) -> None:
    headings, row = show_history(capsys, [revision(1, "web:1")])

    assert (headings, len(row)) == (["REVISION", "STATE", "CREATED", "BY", "DESCRIPTION"], 5)


def test_notes_add_columns_and_stay_text(capsys: pytest.CaptureFixture[str]) -> None:
    revisions = [
        revision(3, Message="{{.Number}} \x1b[2J\nbody", Commit=f"{COMMIT}-dirty"),
        revision(2, "reg.test/team/web:2", Commit="v2"),
        revision(1, "reg.test/team/web:1", Commit=COMMIT),
    ]

    assert [row[5:] for row in show_history(capsys, revisions)] == [
        ["COMMIT", "IMAGES", "MESSAGE"],
        ["0123456789ab-dirty", "-", "{{.Number}} \\x1b[2J..."],
        ["v2", "web:2", "-"],
        ["0123456789ab", "web:1", "-"],
    ]


def test_history_of_newer_defaults_fits_a_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    revisions = [
        revision(2, Reason="x" * 300, Defaults="0.5.0"),
        revision(1, "web:1", Commit=COMMIT, Message="Fix it\nfor good"),
    ]

    assert [row[4:] for row in show_history(capsys, revisions)] == [
        ["COMMIT", "MESSAGE"],
        ["-", "x" * 47 + "..."],
        ["0123456", "Fix it"],
    ]
    assert show_history(capsys, revisions, "--wide")[1][4] == "x" * 300


def test_tag_that_has_moved_shows_its_digests(capsys: pytest.CaptureFixture[str]) -> None:
    revisions = [revision(n, f"web:latest@sha256:{str(n) * 64}") for n in (2, 1)]

    images = [row[6] for row in show_history(capsys, revisions, "--wide")[1:]]

    assert images == ["web:latest@222222222222", "web:latest@111111111111"]


def test_status_shows_the_whole_message(capsys: pytest.CaptureFixture[str]) -> None:
    notes = revision(1, Message="Fix it\nfor good", Commit=COMMIT)

    run_scripted(
        [(200, {"Name": "shop", "Revision": notes, "Services": []})], "stack", "status", "shop"
    )

    assert capsys.readouterr().out.splitlines()[1:] == [
        f"Commit: {COMMIT}",
        "Message: Fix it",
        "         for good",
    ]


def test_manager_that_would_ignore_the_message_gets_no_request(
    capsys: pytest.CaptureFixture[str],
) -> None:
    responses = [(200, []), (404, {"message": "page not found"})]

    assert run_scripted(responses, "stack", "rollback", "-m", "why", "shop", level="") == 1
    assert "need release 0.4.0 for --message" in capsys.readouterr().err
