"""`skep scope ls` and `skep access apply`, against a scripted daemon."""

from __future__ import annotations

import io

import pytest

from tests.unit.skep.client.commands.scripted_daemon import run_scripted


@pytest.mark.parametrize(
    ("used_bytes", "quota", "expected"),
    [
        (0, None, "0"),
        (0, "16g", "0/16g"),
        (512 << 20, "16g", "512m/16g"),
        (1536 << 20, "16g", "1.5g/16g"),
        (16 << 30, "16g", "16g/16g"),
    ],
)
def test_memory_is_written_as_a_quota_is(capsys, used_bytes, quota, expected):
    scope = {"Name": "shop", "Quota": {"Memory": quota}}
    status = {"Name": "shop", "Scope": scope, "Tasks": 0, "NanoCPUs": 0, "MemoryBytes": used_bytes}

    assert run_scripted([(200, [status])], "scope", "ls") == 0

    assert capsys.readouterr().out.splitlines()[1].split()[4] == expected


@pytest.mark.parametrize(
    ("is_terminal", "answer", "is_applied"),
    [(True, "y", True), (True, "", False), (False, "", True)],
)
def test_handover_needs_consent_at_a_terminal(
    capsys, monkeypatch, tmp_path, is_terminal, answer, is_applied
):
    (file := tmp_path / "access.yaml").write_text("scopes: {news: {}}")
    stdin = io.StringIO(answer)
    stdin.isatty = lambda: is_terminal
    monkeypatch.setattr("sys.stdin", stdin)
    responses = [(200, {"Handovers": ["news gets rows"]})] * is_terminal
    responses += [(200, {"Changes": ["+ scope news"]})] * is_applied

    exit_code = run_scripted(responses, "access", "apply", str(file))

    output = capsys.readouterr()
    assert (exit_code == 0, "+ scope news" in output.out) == (is_applied, is_applied)
    assert ("news gets rows" in output.err) == is_terminal
