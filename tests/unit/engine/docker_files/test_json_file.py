"""Appends to a JSON log: recovery after a kill at each step, and rotation."""

import pytest

from engine.docker_files import journal
from engine.docker_files.journal import JournalEntry
from engine.docker_files.json_file import JsonLogFile
from engine.logs.core.log_options import Rotation
from engine.logs.ports import FilePosition

FIRST = JournalEntry(FilePosition(1, 10), output=b"one\n")
SECOND = JournalEntry(FilePosition(1, 20), output=b"two\n", offset=4)


@pytest.fixture
def path(tmp_path):
    JsonLogFile(tmp_path / "log", None).append(FIRST)
    return tmp_path / "log"


@pytest.mark.parametrize("written", [b"", b"tw", b"two\n"])
def test_interrupted_append_is_completed_once(path, written):
    journal.begin(path.parent, SECOND)
    path.write_bytes(b"one\n" + written)

    positions = [JsonLogFile(path, None).recover().position for _ in range(2)]

    assert (positions, path.read_bytes()) == ([SECOND.position] * 2, b"one\ntwo\n")


@pytest.mark.parametrize(
    ("name", "content", "entry"),
    [(".pending", b"one\n", FIRST), (".committed", b"one\ntwo\n", SECOND)],
)
def test_torn_journal_file_falls_back_to_the_other(path, name, content, entry):
    journal.begin(path.parent, SECOND)
    path.write_bytes(content)
    path.with_name(name).write_bytes(path.with_name(name).read_bytes()[:-3])

    assert JsonLogFile(path, None).recover().position == entry.position
    assert path.read_bytes() == content


def test_log_that_the_user_truncated_gets_only_new_lines(path):
    path.write_bytes(b"")
    file = JsonLogFile(path, None)

    file.recover()
    file.append(SECOND)

    assert path.read_bytes() == b"two\n"


def test_rotation_keeps_max_files(path):
    file = JsonLogFile(path, Rotation(4, 2, compress=False))

    file.append(SECOND)
    file.append(JournalEntry(output=b"three\n"))

    contents = {log.name: log.read_bytes() for log in path.parent.glob("log*")}
    assert contents == {"log": b"three\n", "log.1": b"two\n"}


def test_link_in_place_of_the_log_is_not_followed(path):
    path.unlink()
    path.symlink_to("other")

    with pytest.raises(OSError, match="symbolic links"):
        JsonLogFile(path, None).append(SECOND)
