"""`skep scope ls`, against a scripted daemon."""

from __future__ import annotations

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
