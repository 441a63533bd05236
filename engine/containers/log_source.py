"""Build the container metadata, including the tag, that log drivers attach to each line."""

from __future__ import annotations

import os

import structlog

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.core.timestamps import format_utc
from engine.logs.core.log_source import LogSource, extra_attributes
from engine.logs.core.log_tag import InvalidTag, TagContext, expand_tag
from skep.api.ids import short_id

log = structlog.get_logger(__name__)

_DEFAULT_TAG = "{{.ID}}"


def get_log_path(env: ContainersEnv, record: ContainerRecord) -> str:
    """Return `LogPath`: the log's JSON copy if there is one, otherwise the CRI-format original."""
    json_logs = env.tracker.json_logs
    return (json_logs.get_path(record) if json_logs else "") or record.log_path


def render_tag(env: ContainersEnv, record: ContainerRecord, default: str = "") -> str:
    """Expand the template of the log option `tag`. Errors: InvalidTag."""
    options = record.host_config.LogConfig.Config or {}
    template = options.get("tag") or default
    if "{{" not in template:
        return template
    labels, variables = record.config.Labels or {}, record.config.Env or []
    context = TagContext(
        container_id=record.id,
        name=record.name,
        entrypoint=record.path,
        args=record.args,
        image_id=record.image_id,
        image_name=record.image_ref,
        created_ns=record.created_ns,
        env=variables,
        labels=labels,
        extra=extra_attributes(options, labels, variables),
        options=options,
        log_path=get_log_path(env, record),
        hostname=env.files.hostname(),
    )
    return expand_tag(template, context)


def render_tag_or_id(env: ContainersEnv, record: ContainerRecord, default: str = "") -> str:
    """Return an existing container's log tag, or its short id if the template fails.

    A template that was valid at creation can fail after a rename, which must not stop logging.
    """
    try:
        return render_tag(env, record, default)
    except InvalidTag as error:
        log.warning("log.tag_failed", container_id=record.id, reason=error.message)
        return short_id(record.id)


def build_log_source(env: ContainersEnv, record: ContainerRecord) -> LogSource:
    """Return the container metadata for log servers. Errors: InvalidArgument."""
    config = record.config
    options = record.host_config.LogConfig.Config or {}
    return LogSource(
        container_id=record.id,
        name=record.name,
        image_id=record.image_id,
        image_name=record.image_ref,
        command=" ".join([record.path, *record.args]),
        created=f"{format_utc(record.created_ns)}Z",
        tag=render_tag_or_id(env, record, _DEFAULT_TAG),
        extra=extra_attributes(options, config.Labels or {}, config.Env or []),
        host=env.files.hostname(),
        pid=os.getpid(),
    )
