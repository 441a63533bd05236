"""Hide a user's texts in output with many readers: plans, comments and notifications.

A value is private unless its field is listed here, or its label's row is public. The names of
objects, variables, labels and options are always public.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import groupby, takewhile
from typing import Final

from msgspec.structs import replace

from skep.api.access.redaction import HIDDEN, hide_in_text
from skep.api.field_changes import diff_values
from skep.api.labels.registry import find_label
from skep.api.types.deploys.stacks import IMAGE_LABEL, NAMESPACE_LABEL, FieldChange, StackChange
from skep.api.types.services import ServiceSpec

_TASK: Final = "TaskTemplate."
_CONTAINER: Final = f"{_TASK}ContainerSpec."
_FILE: Final = "File.Name File.UID File.GID File.Mode"
_UPDATE: Final = "Parallelism Delay FailureAction Monitor MaxFailureRatio Order"
_FIELDS_BY_PREFIX: Final = {
    "": "Name Data",  # a plan only describes data, as in `(new content)`
    "Mode.": "Global GlobalJob Replicated ReplicatedJob Replicated.Replicas",
    "Mode.ReplicatedJob.": "MaxConcurrent TotalCompletions",
    "UpdateConfig.": _UPDATE,
    "RollbackConfig.": _UPDATE,
    "Networks.": "Target Aliases",
    "EndpointSpec.": "Mode",
    "EndpointSpec.Ports.": "Name Protocol TargetPort PublishedPort PublishMode",
    _TASK: "ForceUpdate Runtime LogDriver.Name Networks.Target Networks.Aliases",
    f"{_TASK}PluginSpec.": "name remote disabled",
    f"{_TASK}RestartPolicy.": "Condition Delay MaxAttempts Window",
    f"{_TASK}Placement.": "Constraints MaxReplicas Preferences.Spread.SpreadDescriptor",
    f"{_TASK}Placement.Platforms.": "Architecture OS",
    f"{_TASK}Resources.": "SwapBytes MemorySwappiness",
    f"{_TASK}Resources.Limits.": "NanoCPUs MemoryBytes Pids",
    f"{_TASK}Resources.Reservations.": "NanoCPUs MemoryBytes",
    f"{_TASK}Resources.Reservations.GenericResources.DiscreteResourceSpec.": "Kind Value",
    _CONTAINER: "Image Hostname Hosts Dir User Groups Init TTY OpenStdin ReadOnly StopSignal "
    "StopGracePeriod Isolation CapabilityAdd CapabilityDrop OomScoreAdj Secrets Configs",
    f"{_CONTAINER}Privileges.": "NoNewPrivileges SELinuxContext.Disable Seccomp.Mode AppArmor.Mode",
    f"{_CONTAINER}Healthcheck.": "Interval Timeout StartPeriod StartInterval Retries",
    f"{_CONTAINER}DNSConfig.": "Nameservers Search",
    f"{_CONTAINER}Ulimits.": "Name Hard Soft",
    f"{_CONTAINER}Secrets.": f"SecretName {_FILE}",
    f"{_CONTAINER}Configs.": f"ConfigName {_FILE}",
    f"{_CONTAINER}Mounts.": "Type Source Target ReadOnly Consistency ImageOptions.Subpath",
    f"{_CONTAINER}Mounts.TmpfsOptions.": "SizeBytes Mode",
    f"{_CONTAINER}Mounts.VolumeOptions.": "NoCopy Subpath DriverConfig.Name",
    f"{_CONTAINER}Mounts.BindOptions.": "Propagation NonRecursive CreateMountpoint "
    "ReadOnlyNonRecursive ReadOnlyForceRecursive",
}
_PUBLIC_FIELDS: Final = frozenset(
    prefix + name for prefix, names in _FIELDS_BY_PREFIX.items() for name in names.split()
)
_INDEX: Final = re.compile(r"\[[^]]*\]")
_LABEL_PATH: Final = re.compile(
    rf"(?s)(?:{re.escape(_CONTAINER)}(?:Mounts\[\d+\]\.VolumeOptions\.)?)?Labels\.(.*)"
)
# Such a value is as likely to be a word or a number of the message itself.
_COMMON_TEXT: Final = re.compile(r"(?s).{,3}|[A-Za-z]{,7}|[0-9]{,5}")
_QUOTE_LENGTH: Final = 16
"""The start of a value suffices, since errors are truncated."""


def is_public(path: str, text: str) -> bool:
    """Return whether anyone may read a value of a spec. `path` is as in `FieldChange`."""
    if label_path := _LABEL_PATH.fullmatch(path):
        row = find_label(label_path[1])
        is_listed = row.may_show(text) if row else label_path[1] in (IMAGE_LABEL, NAMESPACE_LABEL)
    else:
        is_listed = _INDEX.sub("", path) in _PUBLIC_FIELDS
    return is_listed and hide_in_text(text) == text  # a volume's name may be a URL


def hide_changes(changes: Sequence[StackChange]) -> list[StackChange]:
    """Return changes with `(hidden)` for both values of each private field."""

    def hide(field: FieldChange) -> FieldChange:
        texts = field.Old, field.New
        if all(text is None or is_public(field.Path, text) for text in texts):
            return field
        return FieldChange(field.Path, *(None if text is None else HIDDEN for text in texts))

    return [replace(change, Fields=[*map(hide, change.Fields)]) for change in changes]


def list_fields(specs: Iterable[ServiceSpec]) -> list[FieldChange]:
    """Return all values of some specs, as the changes that would create them."""
    return [field for spec in specs for field in diff_values(None, spec)]


def list_private_texts(fields: Iterable[FieldChange]) -> set[str]:
    """Return the private values that a message may quote, except those that are public too."""
    public: set[str] = set()
    private: set[str] = set()
    for field in fields:
        for text in filter(None, (field.Old, field.New)):
            texts = public if is_public(field.Path, text) else private
            texts.update(item.strip() for item in _iter_items(text))
    shown = "\n".join(public)
    return {text for text in private if not _COMMON_TEXT.fullmatch(text) and text not in shown}


def hide_quotes(message: str, private_texts: Collection[str]) -> str:
    """Return a message without some texts, and without the passwords that its own words show."""
    hidden: set[int] = set()
    for text in private_texts:
        start = message.find(text[:_QUOTE_LENGTH])
        while start >= 0:
            hidden.update(range(start, start + _count_equal(message[start:], text)))
            start = message.find(text[:_QUOTE_LENGTH], start + 1)
    runs = groupby(enumerate(message), lambda item: item[0] in hidden)
    parts = (HIDDEN if is_hidden else "".join(c for _, c in run) for is_hidden, run in runs)
    return hide_in_text("".join(parts))


def _count_equal(first: str, second: str) -> int:
    """Return the length of the common prefix."""
    return sum(takewhile(bool, map(str.__eq__, first, second)))


def _iter_items(text: str) -> Iterator[str]:
    """Yield a value, each item of a list, and the value in an item such as `--key=value`."""
    yield text
    with suppress(ValueError, RecursionError):  # a user's text may begin like a list
        for item in map(str, json.loads(text) if text.startswith('["') else ()):
            yield from (item, item.partition("=")[2])
