"""Protect text with `{{` from the swarm, which expands it as a Go template."""

from __future__ import annotations

import re
from typing import Final

from skep.api.types.container_spec import ContainerSpec

_FIELD: Final = re.compile(
    r"(?<![\w.)])\$?\.(?:Service\.(?:ID|Name|Labels)|Node\.(?:ID|Hostname|Platform)"
    r"|Task\.(?:ID|Name|Slot))\b"
)
# The template's own way to write braces, `{{"{{"}}`, or else an action without braces inside.
_ACTION: Final = re.compile(
    r"""(?P<escape>\{\{ ?(?=["`][^"`]*?[{}]{2})(?:"[^"\\\n]*"|`[^`]*`) ?\}\})|\{\{[^{}]*\}\}"""
)
_OPENING: Final = re.compile(r"\{\{+|\{\Z")


def protect_container(spec: ContainerSpec) -> ContainerSpec:
    """Return a spec whose texts reach the container as they are, apart from placeholders."""
    if "{{" not in repr((spec.Hostname, spec.Env, spec.Mounts)):
        return spec
    from skep.api.container_templates import map_templates  # noqa: PLC0415 - slow to import

    return map_templates(spec, protect_braces)


def protect_braces(text: str) -> str:
    """Return a template that yields the text, with placeholders such as `{{.Task.Slot}}` filled."""
    if "{{" not in text or (_FIELD.search(text) and _is_valid(text)):
        return text
    parts, position = [], 0
    for action in _ACTION.finditer(text):
        if (action["escape"] or _FIELD.search(action[0])) and _is_valid(action[0]):
            parts += [_escape(text[position : action.start()]), action[0]]
            position = action.end()
    return "".join([*parts, _escape(text[position:])])


def _escape(text: str) -> str:
    """Quote the opening braces, and a last one, which would join those of a placeholder."""
    return _OPENING.sub(lambda braces: '{{"' + braces[0] + '"}}', text)


def _is_valid(template: str) -> bool:
    from skep.api.container_templates import is_valid_template  # noqa: PLC0415 - slow to import

    return is_valid_template(template)
