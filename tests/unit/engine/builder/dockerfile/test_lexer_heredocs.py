"""The shell script of a RUN with here-documents."""

from __future__ import annotations

import pytest

from engine.builder.dockerfile.instructions import Run
from engine.builder.dockerfile.lexer import build_shell_script, find_script_heredoc
from engine.builder.dockerfile.parse import parse_dockerfile


@pytest.mark.parametrize(
    ("text", "is_script", "expected"),
    [
        ("RUN <<E\necho a\nE", True, "echo a\n"),
        ("RUN <<-'E'\n\techo a\n\tE", True, "echo a\n"),
        ("RUN cat <<E >/x\na\nE", False, "cat <<E >/x\na\nE"),
        ("RUN <<A cat <<B\na\nA\nb\nB", False, "<<A cat <<B\na\nA\nb\nB"),
        ("RUN echo a", False, "echo a"),
    ],
)
def test_lone_heredoc_is_the_script(text: str, is_script: bool, expected: str) -> None:
    (run,) = parse_dockerfile(f"FROM a\n{text}".encode()).stages[0].instructions

    assert isinstance(run, Run)
    assert is_script is (find_script_heredoc(run) is not None)
    assert build_shell_script(run) == expected
