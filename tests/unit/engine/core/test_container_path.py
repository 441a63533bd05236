"""Paths of `docker cp` and the stat header."""

from __future__ import annotations

import base64
import json
import stat

import pytest

from engine.core.container_path import (
    absolute_path,
    base_name,
    encode_stat_header,
    to_go_file_mode,
)
from skep.api.errors import InvalidArgument


@pytest.mark.parametrize(
    ("path", "cleaned", "name"),
    [
        ("etc", "/etc", "etc"),
        ("/etc/../x", "/x", "x"),
        ("../../etc", "/etc", "etc"),
        ("/etc/", "/etc/", "etc"),
        ("/etc/.", "/etc/.", "."),
        ("/", "/", "/"),
        ("//", "/", "/"),
        ("/.", "/.", "."),
        (".", "/.", "."),
        ("/a//b", "/a/b", "b"),
    ],
)
def test_paths_are_cleaned_but_keep_a_trailing_slash_or_dot(
    path: str, cleaned: str, name: str
) -> None:
    """`dir/` and `dir/.` differ in meaning from `dir`."""
    absolute = absolute_path(path)

    assert (absolute, base_name(absolute)) == (cleaned, name)


@pytest.mark.parametrize("path", ["", "/a\0b"])
def test_empty_path_and_nul_are_refused(path: str) -> None:
    with pytest.raises(InvalidArgument):
        absolute_path(path)


@pytest.mark.parametrize(
    ("mode", "bits"),
    [
        (stat.S_IFREG | 0o644, 0o644),
        (stat.S_IFDIR | 0o755, 1 << 31 | 0o755),
        (stat.S_IFDIR | 0o1777, 1 << 31 | 1 << 20 | 0o777),
        (stat.S_IFLNK | 0o777, 1 << 27 | 0o777),
        (stat.S_IFREG | 0o4755, 1 << 23 | 0o755),
        (stat.S_IFREG | 0o2755, 1 << 22 | 0o755),
        (stat.S_IFBLK | 0o660, 1 << 26 | 0o660),
        (stat.S_IFCHR | 0o666, 1 << 26 | 1 << 21 | 0o666),
        (stat.S_IFIFO | 0o600, 1 << 25 | 0o600),
        (stat.S_IFSOCK | 0o600, 1 << 24 | 0o600),
    ],
)
def test_mode_is_converted_to_go_file_mode(mode: int, bits: int) -> None:
    """Source: Go, package io/fs, FileMode."""
    assert to_go_file_mode(mode) == bits


def test_stat_header_is_base64_json() -> None:
    text = encode_stat_header(
        "sh", 7, stat.S_IFLNK | 0o777, 1_600_000_000_000_000_000, "/bin/busybox"
    )

    assert json.loads(base64.b64decode(text)) == {
        "name": "sh",
        "size": 7,
        "mode": 1 << 27 | 0o777,
        "mtime": "2020-09-13T12:26:40.000000000Z",
        "linkTarget": "/bin/busybox",
    }
