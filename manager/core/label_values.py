"""Read the values of labels as users write them."""

from __future__ import annotations


def unquote(text: str) -> str:
    """Remove blanks, and the quotes that YAML's list form leaves in `- name="value"`."""
    text = text.strip()
    is_quoted = len(text) > 1 and text[0] == text[-1] and text[0] in "\"'"
    return text[1:-1].strip() if is_quoted else text
