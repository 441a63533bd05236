"""daemon.json as editors and scripts write it."""

from __future__ import annotations

import pytest

from agent.startup.core.daemon_json import decode
from skep.api.errors import InvalidArgument

MARK = "\ufeff"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_byte_order_mark_is_ignored(encoding: str) -> None:
    """Notepad and PowerShell write one."""
    assert decode(f'{MARK}{{"debug": true}}\r\n'.encode(encoding)) == {"debug": True}


@pytest.mark.parametrize("content", [b"", b" \n", MARK.encode()])
def test_empty_file_has_no_keys(content: bytes) -> None:
    assert decode(content) == {}


def test_null_omits_key() -> None:
    assert decode(
        b'{"registry-mirrors": null, "runtimes": {"x": {"path": "/x", "runtimeArgs": null}}}'
    ) == {"runtimes": {"x": {"path": "/x"}}}


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b'{"a": 1,\n "b": 2,\n}', "line 3, column 1: trailing comma in object"),
        (b'{\n  // why\n  "a": 1}', "line 2, column 3: JSON has no comments"),
        ('{"ä": 1 "b": 2}'.encode(), "line 1, column 9: expected ',' or '}'"),
        (b'{"a": "\xff"}', "no UTF-8 text: byte 7"),
        (b"[]", "Expected `object`, got `array`"),
    ],
)
def test_syntax_error_shows_line_and_column(content: bytes, message: str) -> None:
    with pytest.raises(InvalidArgument) as refused:
        decode(content)

    assert message == refused.value.message
