"""List the settings of an environment that `classification.py` does not place inside its stack."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Any, Final

from skep.api.labels.registry import find_label
from skep.api.labels.row import PREFIX, Label
from skep.api.labels.table.backups import BACKUP_REPOSITORY
from skep.api.labels.table.http import HTTP_CERTIFICATE
from skep.api.labels.table.vault import VAULT, VAULT_PATH
from skep.api.labels.value_types import OFF_WORDS, unquote
from skep.client.compose.core.report import Location
from skep.client.compose.core.service_spec import get_attachments
from skep.client.compose.core.values import Section, Unsupported
from skep.client.compose.environments.core.classification import (
    ANY_KEY,
    FOREIGN_OPTIONS,
    KEYS,
    LABELS,
    KeyTable,
    Reach,
)
from skep.client.compose.environments.core.resources import Resource, ResourceKind

# A switch, a duration or a size names nothing. A bare number may be an id.
_NAMELESS_VALUE: Final = re.compile(
    r"|true|false|yes|no|on|off|[0-9]+(\.[0-9]+)?(ms|[smhd]|[kmgt]i?b?)", re.IGNORECASE
)
_CONDITION: Final = re.compile(r":\s*\w+")
_CHECKED_BY_0_5: Final = (BACKUP_REPOSITORY.name, VAULT_PATH.name)


def iter_outside_settings(model: Section) -> Iterator[Resource]:
    """Yield a resource for each outside setting of the objects that the model's services use."""
    services = model["services"].values()
    used = {
        "networks": {key for service in services for key in get_attachments(service)},
        "volumes": {m.get("source") for service in services for m in service.get("volumes", ())},
    }
    defined = {*model["services"], *model["secrets"], *model["configs"]}
    for kind, table in KEYS.items():
        for key, definition in model.get(kind, {}).items():
            if kind not in used or key in used[kind]:
                walker = _Walker(f"{kind.removesuffix('s')} {key}", defined)
                yield from walker.walk(_with_known_driver(kind, definition), table, (kind,))


def _with_known_driver(kind: str, definition: Section) -> Section:
    """Leave out a built-in driver's options, or give them the names of their labels."""
    known, driver = definition.copy(), (kind, definition.get("driver") or "local")
    if driver in (("volumes", "local"), ("secrets", "generate")):
        known.pop("driver_opts", None)  # a volume's device is a resource
    elif driver == ("secrets", "vault") and (options := definition.get("driver_opts")):
        labels = known["driver_opts"] = Section(options.location)
        for key, text in options.items():
            labels.put(VAULT.prefix + key.removeprefix(VAULT.prefix), text, options.locate(key))
    return known


class _Walker:
    """Walks one object. `defined` has the keys of the file's services, secrets and configs."""

    def __init__(self, subject: str, defined: set[str]) -> None:
        self._subject = subject
        self._defined = defined

    def walk(self, section: Section, table: KeyTable, path: tuple[str, ...]) -> Iterator[Resource]:
        for key, value in section.items():
            reach = table.get(key) or table.get(ANY_KEY, Reach.OUTSIDE)
            items = value if isinstance(value, list) else [value]
            for item in (item for item in items if not isinstance(item, Unsupported)):
                if isinstance(reach, Mapping):
                    yield from self.walk(item, reach, (*path, key))
                elif reach is Reach.OPTIONS:
                    yield from self._walk_options(item, are_labels=key == "labels")
                elif reach is Reach.OUTSIDE and not _NAMELESS_VALUE.fullmatch(str(item)):
                    location = section.locate_item(key, item)
                    yield self._build(f"setting {key}", (*path, key, str(item)), location)

    def _walk_options(self, options: Section, *, are_labels: bool) -> Iterator[Resource]:
        for key, text in options.items():
            label, value = find_label(key), unquote(text or "")
            if self._is_label_outside(label, value) if label else _is_option_outside(key, value):
                noun, location = f"setting {key.partition('=')[0]}", options.locate(key)
                is_new = not (are_labels and key in _CHECKED_BY_0_5)
                yield self._build(noun, (key, value), location, is_new=is_new)

    def _is_label_outside(self, label: Label[Any], value: str) -> bool:
        reach = LABELS.get(label.name.removeprefix(PREFIX), Reach.OUTSIDE)
        if value.lower() in ("", *OFF_WORDS) or (label, value) == (HTTP_CERTIFICATE, "acme"):
            return False
        if reach is Reach.REFERENCE:
            return not self._defined.issuperset(re.findall(r"[^\s,]+", _CONDITION.sub("", value)))
        return reach is Reach.OUTSIDE

    def _build(
        self, noun: str, identity: tuple[str, ...], location: Location, *, is_new: bool = True
    ) -> Resource:
        noun = f"{noun} of {self._subject}"
        return Resource(ResourceKind.SETTING, identity, noun, location, is_new=is_new)


def _is_option_outside(key: str, value: str) -> bool:
    is_classified = any(fnmatchcase(key.lower(), pattern) for pattern in FOREIGN_OPTIONS)
    return not (is_classified or _NAMELESS_VALUE.fullmatch(value))
