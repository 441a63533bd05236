"""The arguments and settings that a member takes or refuses."""

import pytest

from skep.postgres_member.core.options import Refusal, check_settings, parse_options


def test_every_spelling_of_an_option_is_read_and_the_last_wins():
    command = "/bin/postgres -c work_mem=1MB -cWork_Mem=2MB --log-line-prefix=a=b -N 50 -p5433 -l"

    assert parse_options(command.split()) == {
        "work_mem": "2MB",
        "log_line_prefix": "a=b",
        "max_connections": "50",
        "port": "5433",
        "ssl": "on",
    }


@pytest.mark.parametrize("command", ["--single", "-c", "-c fsync", "-d 5", "sh", "-", "--"])
def test_unknown_argument_is_refused(command):
    with pytest.raises(Refusal, match="-c NAME=VALUE"):
        parse_options(command.split())


@pytest.mark.parametrize(
    ("option", "reason"),
    [
        ("-F", "lose a commit"),
        ("--FSYNC=0", "lose a commit"),
        ("--full-page-writes=no", "lose a commit"),
        ("--synchronous_commit=local", "lose a commit"),
        ("--synchronous_commit=remote_write", "lose a commit"),
        ("--synchronous_standby_names=other", "lose a commit"),
        ("--wal_level=minimal", "prevents replication"),
        ("-hlocalhost", "prevents replication"),
        ("--max_wal_senders=0", "too small"),
        ("--max_slot_wal_keep_size=-1", "too small"),
    ],
)
def test_harmful_setting_is_refused(option, reason):
    check_settings({"synchronous_commit": "remote_apply", "max_slot_wal_keep_size": "1GB"})

    with pytest.raises(Refusal, match=reason):
        check_settings(parse_options([option]))
