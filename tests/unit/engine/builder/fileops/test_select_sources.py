"""Small files, such as an image's /etc/passwd, are read only if they are regular files."""

import os
import stat

import pytest

from engine.builder.fileops.select_sources import read_small_file


@pytest.fixture
def root(tmp_path):
    fd = os.open(tmp_path, os.O_PATH)
    yield fd
    os.close(fd)


def test_regular_file_is_read_up_to_the_limit(tmp_path, root):
    (tmp_path / "passwd").write_text("root:x")

    assert read_small_file(root, "/passwd", 4) == b"root"


def test_missing_file_gives_none(root):
    assert read_small_file(root, "/etc/passwd", 4) is None


def test_special_file_is_never_opened(tmp_path, root):
    """Opening a socket fails, so it shows the attempt without a real device."""
    os.mknod(tmp_path / "passwd", stat.S_IFSOCK | 0o600)

    assert read_small_file(root, "/passwd", 4) is None
