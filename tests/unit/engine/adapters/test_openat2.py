"""Opening files inside a root directory."""

import os
import stat

from engine.adapters.openat2 import open_regular_file


def test_only_regular_files_are_opened(tmp_path):
    (tmp_path / "file").write_text("content")
    (tmp_path / "link").symlink_to("/file")
    os.mkfifo(tmp_path / "pipe")
    os.mknod(tmp_path / "socket", stat.S_IFSOCK)  # opening it would fail
    root = os.open(tmp_path, os.O_PATH)

    special = [open_regular_file(root, name) for name in ("pipe", "socket", "/")]
    with open(open_regular_file(root, "link")) as file:
        assert (special, file.read()) == ([None] * 3, "content")
    os.close(root)
