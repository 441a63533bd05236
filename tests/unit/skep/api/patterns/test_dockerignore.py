"""Ignore files. Source: the Dockerfile reference."""

from __future__ import annotations

from skep.api.patterns.dockerignore import parse_dockerignore


def test_lines_are_cleaned_and_comments_dropped() -> None:
    content = b"\xef\xbb\xbf# all\n\n  /a/./b/ \r\n #c\n! /x//y\n!\nd/../e\n/\n..\n"

    assert parse_dockerignore(content) == ("a/b", "#c", "!x/y", "!", "e", "/", "..")
