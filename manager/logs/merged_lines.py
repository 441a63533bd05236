"""The merged log of a stack or a service, as JSON lines that identify their task."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Sequence

import msgspec
from msgspec.structs import replace

from manager.logs.core.lines import TIMESTAMP, MergedLogParser
from manager.logs.core.selection import LogSelector
from manager.logs.read import LogsEnv
from manager.state.core.query import View
from manager.state.queries.stacks import NoSuchStack, list_services
from manager.state.refs import resolve_service
from skep.api.errors import NotFound, Unavailable
from skep.api.frames import Stream
from skep.api.types.logs import LogOptions, StackLogLine
from skep.process.time_slice import iter_batches

# The timestamp, the ids of the node, the service and the task, and any further details.
_PREFIX = re.compile(
    rb"(%b)[\w.]+=(\w*),[\w.]+=(\w*),com\.docker\.swarm\.task\.id=(\w*)\S* " % TIMESTAMP.pattern
)
_EMPTY_LINE = StackLogLine(Time="", Service="", Task="", TaskID="", Node="", Stream="", Text="")
_ENCODER = msgspec.json.Encoder()


def read_stack_logs(
    env: LogsEnv, stack: str, names: Sequence[str], options: LogOptions, search: str = ""
) -> AsyncIterator[bytes]:
    """Return the log of a stack's named services, by default all of them. Errors: NotFound."""
    ids = {service.spec.Name: service.id for service in list_services(env.store.view(), stack)}
    if not ids:
        raise NoSuchStack(stack)
    selected = set() if names else set(ids.values())
    for name in names:
        service_id = ids.get(f"{stack}_{name}") or ids.get(name)
        if service_id is None:
            raise NotFound(f"stack {stack} has no service {name}; it has {', '.join(ids)}")
        selected.add(service_id)
    return _read_lines(env, LogSelector(frozenset(selected)), options, search)


def read_service_lines(
    env: LogsEnv, ref: str, task_id: str, options: LogOptions, search: str = ""
) -> AsyncIterator[bytes]:
    """Return a service's log, or only one task's log. Errors: NotFound, AmbiguousRef."""
    view = env.store.view()
    service = resolve_service(view.services, ref)
    if not task_id:
        return _read_lines(env, LogSelector(frozenset({service.id})), options, search)
    task = view.tasks.get(task_id)
    if task is None or task.service_id != service.id:
        raise NotFound(f"service {service.spec.Name} has no task with the id {task_id[:64]}")
    return _read_lines(env, LogSelector(task_ids=frozenset({task.id})), options, search)


def _read_lines(
    env: LogsEnv, selector: LogSelector, options: LogOptions, search: str
) -> AsyncIterator[bytes]:
    options = replace(options, stdout=True, stderr=True, timestamps=True, details=True)
    return _encode_lines(env, env.logs.read(selector, options), search.casefold())


async def _encode_lines(
    env: LogsEnv, chunks: AsyncIterator[bytes], search: str
) -> AsyncIterator[bytes]:
    parser, line = MergedLogParser(), _EMPTY_LINE
    try:
        async for chunk in chunks:
            view = env.store.view()
            templates: dict[tuple[bytes, ...], StackLogLine] = {}
            async for batch in iter_batches(parser.feed(chunk)):
                lines = []
                for stream, text in batch:
                    line = _parse_line(view, templates, line, stream, text)
                    if not search or line.Error or search in line.Text.casefold():
                        lines.append(line)
                if lines:
                    yield _ENCODER.encode_lines(lines)
    except Unavailable as error:
        yield _ENCODER.encode_lines([replace(_EMPTY_LINE, Error=error.message)])


def _parse_line(
    view: View,
    templates: dict[tuple[bytes, ...], StackLogLine],
    previous: StackLogLine,
    stream: int,
    data: bytes,
) -> StackLogLine:
    """Parse a line. Text without a prefix is TTY output that continues the previous line."""
    if stream == Stream.SYSTEM:
        return replace(_EMPTY_LINE, Error=_decode(data))
    match = _PREFIX.match(data)
    if match is None:
        return replace(previous, Text=_decode(data))
    ids = match.groups()[1:]
    if ids not in templates:
        templates[ids] = _build_line_template(view, *map(bytes.decode, ids))
    return replace(
        templates[ids],
        Time=match[1].decode().rstrip(),
        Stream="stderr" if stream == Stream.STDERR else "stdout",
        Text=_decode(data[match.end() :]),
    )


def _build_line_template(view: View, node_id: str, service_id: str, task_id: str) -> StackLogLine:
    """Return a line template with service, task and node names, or ids for deleted objects."""
    node, service = view.nodes.get(node_id), view.services.get(service_id)
    task = view.tasks.get(task_id)
    name = service_id if service is None else service.spec.Name
    return replace(
        _EMPTY_LINE,
        Service=name,
        Task=task.slot_name if task is not None and task.slot else name,
        TaskID=task_id,
        Node=node_id if node is None else node.display_name,
    )


def _decode(data: bytes) -> str:
    return data.removesuffix(b"\n").removesuffix(b"\r").decode(errors="replace")
