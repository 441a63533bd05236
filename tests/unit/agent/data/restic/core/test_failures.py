"""restic's messages become errors of the right class, without credentials."""

import pytest

from agent.data.restic.core import failures
from skep.api.errors import Unavailable
from skep.api.types.data.volume_steps import RepositoryAccess

ACCESS = RepositoryAccess(
    Address="s3:https://s3.example.com/backups",
    Password="hunter2",
    Variables={"AWS_SECRET_ACCESS_KEY": "a/b+c"},
)
NO_CONFIG = "Fatal: unable to open config file: Stat: "


def translate(text, exit_code=1):
    log = failures.ErrorLog(ACCESS)
    for line in text.splitlines(keepends=True):
        log.add(line)
    return log.to_error("backup", exit_code)


@pytest.mark.parametrize(
    ("text", "exit_code", "expected"),
    [
        (f"{NO_CONFIG}The specified key does not exist.", 1, failures.RepositoryMissing),
        (f"{NO_CONFIG}Access Denied.\nIs there a repository at", 1, failures.ResticFailed),
        (f"{NO_CONFIG}dial tcp 10.0.0.9:443: i/o timeout", 1, Unavailable),
        ("", 10, failures.RepositoryMissing),
        ("", 11, failures.RepositoryLocked),
        ("", 12, failures.WrongPassword),
        ("", 99, failures.ResticFailed),
        ("", -9, Unavailable),
        ('{"message_type":"error","error":{},"item":"/dial tcp"}', 3, failures.IncompleteSnapshot),
    ],
)
def test_cause_decides_the_class(text, exit_code, expected):
    assert type(translate(text, exit_code)) is expected


def test_message_has_no_credentials():
    error = translate("Fatal: sent hunter2 and 'a/b+c' through http://me:pw@proxy:3128\n")

    assert error.message.endswith(": sent xxxxx and 'xxxxx' through http://xxxxx@proxy:3128")


def test_retries_are_counted_for_each_request():
    log = failures.ErrorLog(ACCESS)
    lines = [f"Save(<data/{name}>) returned error, retrying after 1s: full" for name in "aba"]

    assert [log.add(line) for line in (*lines, "other")] == [1, 1, 2, 0]
    assert log.to_error("backup", None).message.endswith("backups: full; other")


@pytest.mark.parametrize(
    ("request_name", "reason", "expected"),
    [
        ("Load(<lock/3ab5e4885d>, 0, 0)", "The specified key does not exist.", True),
        ("Load(<lock/3ab5e4885d>, 0, 0)", "open /r/locks/3ab: no such file or directory", True),
        ("Load(<lock/3ab5e4885d>, 0, 0)", "connection refused", False),
        ("Load(<data/3ab5e4885d>, 0, 0)", "The specified key does not exist.", False),
    ],
)
def test_removed_lock_is_told_from_other_failed_reads(request_name, reason, expected):
    line = f"{request_name} returned error, retrying after 552.330144ms: {reason}\n"

    assert failures.is_lock_gone(line) is expected


@pytest.mark.parametrize(
    ("line", "is_skipped"),
    [
        ("could not load snapshots: Access Denied.", True),
        ("unable to remove <data/0123456789> from the repository", True),
        ("can not obtain extended attribute user.a for /skep-volume/b:", True),
        ("subprocess ssh: Welcome", False),
        ("Load(<snapshot/0123456789>, 0, 0) returned error, retrying after 1s: EOF", False),
    ],
)
def test_successful_run_reports_only_what_it_has_skipped(line, is_skipped):
    log = failures.ErrorLog(ACCESS)
    log.add(line)

    assert log.describe_skipped() == (line if is_skipped else "")
