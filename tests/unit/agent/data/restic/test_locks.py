"""The records of restic's runs."""

from agent.data.restic import locks


def test_run_has_ended_once_its_file_is_closed(tmp_path):
    hostname = locks.create_hostname()

    with locks.record_run(tmp_path, hostname):
        assert locks.list_ended_runs(tmp_path) == []

    assert locks.list_ended_runs(tmp_path) == [tmp_path / hostname]
