"""Credentials in URLs."""

from __future__ import annotations

from skep.api.url_credentials import redact_credentials


def test_credentials_are_redacted_but_ssh_user_is_kept() -> None:
    assert redact_credentials("https://me:secret@h/r.git") == "https://xxxxx@h/r.git"
    assert redact_credentials("git@h:r") == "git@h:r"
