"""Predict the expansions of a text with placeholders, as far as they can be known in advance."""

from __future__ import annotations

import re
from typing import Final

OPENING: Final = "{{"

_SERVICE_NAME: Final = re.compile(r"\{\{ *\.Service\.Name *\}\}")
_TASK_NAME: Final = re.compile(r"\{\{ *\.Task\.Name *\}\}")
_ID: Final = re.compile(r"\{\{ *\.(?:(?:Service|Task|Node)\.ID|Task\.Slot) *\}\}")


def get_fixed_prefix(text: str, service_name: str) -> tuple[str, bool]:
    """Return the text that every expansion begins with, and whether nothing else follows."""
    text = _TASK_NAME.sub(lambda _: f"{service_name}.{OPENING}", text)
    prefix, opening, _ = _SERVICE_NAME.sub(lambda _: service_name, text).partition(OPENING)
    return (prefix.rstrip(), False) if opening else (prefix, True)  # `{{-` trims white space


def fill_plain_placeholders(text: str, service_name: str) -> str | None:
    """Return a typical expansion; None if a placeholder may yield more than letters and digits."""
    filled = _ID.sub("0", _SERVICE_NAME.sub(lambda _: service_name, text))
    return None if OPENING in filled else filled
