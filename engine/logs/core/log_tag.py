"""Expand `--log-opt tag`, a Go text/template over a container's names, labels and command.

Source:  Docker's "Customize log driver output"; the fields and methods of its `logger.Info`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from skep.api.errors import InvalidArgument
from skep.api.ids import short_id
from skep.api.templates.errors import CallError, TemplateError
from skep.api.templates.execute import render
from skep.api.templates.limits import Budget
from skep.api.templates.log_functions import LOG_FUNCTIONS, build_time_record
from skep.api.templates.values import Function, Record, encode_map

# The tag's size is limited because every log message includes it.
TAG_LIMIT_BYTES = 4096
TEMPLATE_LIMIT_BYTES = 64 << 10


@dataclass(frozen=True, slots=True, kw_only=True)
class TagContext:
    """The container properties that are available to a tag template."""

    container_id: str = ""
    name: str = ""
    entrypoint: str = ""
    args: Sequence[str] = ()
    image_id: str = ""
    image_name: str = ""
    created_ns: int = 0
    env: Sequence[str] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    options: Mapping[str, str] = field(default_factory=dict)
    extra: Mapping[str, str] = field(default_factory=dict)  # the selected labels and variables
    log_path: str = ""
    hostname: str = ""


class InvalidTag(InvalidArgument):
    """The tag template cannot be expanded."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"failed to initialize logging driver: {reason}")


def check_tag(template: str) -> None:
    """Reject a template that would fail for every container. Errors: InvalidTag."""
    if "{{" not in template:
        return
    try:
        with suppress(CallError):
            _render(template, TagContext())
    except TemplateError as error:
        raise InvalidTag(error.message) from error


def expand_tag(template: str, context: TagContext) -> str:
    """Return the tag of a container. Errors: InvalidTag."""
    if "{{" not in template:
        return template
    try:
        tag = _render(template, context)
    except TemplateError as error:
        raise InvalidTag(error.message) from error
    if len(tag) > TAG_LIMIT_BYTES:
        raise InvalidTag(f"the tag has {len(tag)} bytes, the limit is {TAG_LIMIT_BYTES}")
    return tag.decode(errors="replace")


def _render(template: str, context: TagContext) -> bytes:
    source = template.encode()
    if len(source) > TEMPLATE_LIMIT_BYTES:
        raise TemplateError(
            f"the tag's template is too long: the limit is {TEMPLATE_LIMIT_BYTES} bytes"
        )
    return render("log-tag", source, _to_record(context), LOG_FUNCTIONS, Budget())


def _to_record(context: TagContext) -> Record:
    fields = {
        b"Config": encode_map(context.options),
        b"ContainerID": context.container_id.encode(),
        b"ContainerName": f"/{context.name}".encode(),
        b"ContainerEntrypoint": context.entrypoint.encode(),
        b"ContainerArgs": [arg.encode() for arg in context.args],
        b"ContainerImageID": context.image_id.encode(),
        b"ContainerImageName": context.image_name.encode(),
        b"ContainerCreated": build_time_record(context.created_ns),
        b"ContainerEnv": [variable.encode() for variable in context.env],
        b"ContainerLabels": encode_map(context.labels),
        b"LogPath": context.log_path.encode(),
        b"DaemonName": b"docker",
    }
    extra = encode_map(context.extra)
    methods = {
        b"ID": _create_getter(short_id(context.container_id)),
        b"FullID": _create_getter(context.container_id),
        b"Name": _create_getter(context.name),
        b"ImageID": _create_getter(short_id(context.image_id)),
        b"ImageFullID": _create_getter(context.image_id),
        b"ImageName": _create_getter(context.image_name),
        b"Hostname": _create_getter(context.hostname),
        b"Command": _create_getter(" ".join([context.entrypoint, *context.args])),
        b"ExtraAttributes": Function(lambda *_: extra, (object,)),
    }
    return Record("*logger.Info", fields, methods)


def _create_getter(text: str) -> Function:
    value = text.encode()
    return Function(lambda _: value)
