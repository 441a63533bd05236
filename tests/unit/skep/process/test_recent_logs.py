"""The recent log keeps the last events, in a bounded file."""

from skep.process.log_records import build_log_record
from skep.process.recent_logs import (
    DAEMON,
    append_log_record,
    get_recent_log_path,
    read_log_records,
)


def test_files_stay_small_and_keep_the_newest_records(tmp_path):
    path = get_recent_log_path(tmp_path, DAEMON)

    for number in range(1000):
        fields = {"number": number, "text": "\udc80" * 9000}
        append_log_record(path, build_log_record("now", "info", "a.b", fields, None))

    assert sum(file.stat().st_size for file in path.parent.iterdir()) < 1100 << 10
    assert [record.Fields["number"] for record in read_log_records(path, 5000)] == [998, 999]
    assert path.stat().st_mode & 0o777 == 0o600


def test_record_has_the_causes_of_an_error():
    error = ExceptionGroup("all", [KeyError("a")])
    error.exceptions[0].__cause__ = OSError("b")

    record = build_log_record("now", "error", "a.b", {}, error)

    assert [entry.Type for entry in record.Exceptions] == ["ExceptionGroup", "KeyError", "OSError"]
