"""The `skep` command itself."""

from __future__ import annotations

import re

import pytest

from client.main import main


@pytest.mark.parametrize("argv", [["--version"], ["-v"], ["daemon", "--version"]])
def test_version_flag_has_dockers_format(
    argv: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    """Scripts cut the number out of `dockerd --version`."""
    with pytest.raises(SystemExit) as end:
        main(argv)

    assert not end.value.code
    assert re.fullmatch(r"Skep version [0-9.]+, build \w+\n", capsys.readouterr().out)
