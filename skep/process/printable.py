"""Make untrusted text safe for messages, logs and terminals."""

from __future__ import annotations


def sanitize_line(text: str, max_length: int = 500) -> str:
    """Return text from a server or program as one short line without control characters."""
    printable = "".join(char if char.isprintable() else " " for char in text[:max_length])
    return " ".join(printable.split()) + ("..." if len(text) > max_length else "")


def escape_control_characters(text: str) -> str:
    """Escape control characters as Python does, so that one name cannot spoof another."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)
