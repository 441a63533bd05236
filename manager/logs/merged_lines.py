"""The merged log of a stack or a service, as JSON lines that identify their task."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator

import msgspec
from msgspec.structs import replace

from manager.logs.core.lines import TIMESTAMP, WARNING_PREFIX, MergedLogParser
from manager.logs.core.selection import LogSelector
from manager.logs.read import LogsEnv
from manager.state.core.query import View
from manager.state.queries.compatibility import LEVEL_SCHEMA
from skep.api.errors import Unavailable
from skep.api.frames import Stream
from skep.api.types.monitoring.logs import MAX_SEARCH_LENGTH, LogOptions, StackLogLine
from skep.process.time_slice import iter_batches
from skep.process.times import from_api_time

# The timestamp; the ids of the node, the service and the task; for a kept log, the service's name
# and the slot; and any further details.
_PREFIX = re.compile(
    rb"(%b)[\w.]+=(\w*),[\w.]+=(\w*),com\.docker\.swarm\.task\.id=(\w*)"
    rb"(?:,kept=([\w.-]+)\.(\d+))?\S* " % TIMESTAMP.pattern
)
_EMPTY_LINE = StackLogLine(Time="", Service="", Task="", TaskID="", Node="", Stream="", Text="")
_OLD_MANAGERS = "the logs of removed tasks may be missing until all managers run 0.4.0"
_ENCODER = msgspec.json.Encoder()


async def read_lines(
    env: LogsEnv,
    selector: LogSelector,
    options: LogOptions,
    search: str = "",
    *,
    has_warnings: bool = False,
) -> AsyncIterator[bytes]:
    """Yield the selected lines as JSON. `search` applies after `tail`, unlike `options.search`."""
    # Nodes before 0.4.0 do not filter, so every filter is applied here too.
    texts = [text.casefold() for text in (search, options.search) if text]
    options = replace(options, stdout=True, stderr=True, timestamps=True, details=True)
    if options.tail is None and not options.search and len(search) <= MAX_SEARCH_LENGTH:
        options = replace(options, search=search)
    if has_warnings and selector.kept and env.store.view().schema < LEVEL_SCHEMA:
        yield _ENCODER.encode_lines([replace(_EMPTY_LINE, Warning=_OLD_MANAGERS)])
    parser, line = MergedLogParser(), _EMPTY_LINE
    try:
        async for chunk in env.logs.read(selector, options):
            view = env.store.view()
            templates: dict[tuple[bytes, ...], StackLogLine] = {}
            async for batch in iter_batches(parser.feed(chunk)):
                lines = []
                for stream, text in batch:
                    line = _parse_line(view, templates, line, stream, text)
                    if has_warnings if line.Warning else _matches(line, texts, options.until_ns):
                        lines.append(line)
                if lines:
                    yield _ENCODER.encode_lines(lines)
    except Unavailable as error:
        yield _ENCODER.encode_lines([replace(_EMPTY_LINE, Error=error.message)])


def _matches(line: StackLogLine, texts: list[str], until_ns: int) -> bool:
    if line.Error:
        return True
    if until_ns and from_api_time(line.Time) > until_ns:
        return False
    return not texts or all(text in line.Text.casefold() for text in texts)


def _parse_line(
    view: View,
    templates: dict[tuple[bytes, ...], StackLogLine],
    previous: StackLogLine,
    stream: int,
    data: bytes,
) -> StackLogLine:
    """Parse a line. Text without a prefix is TTY output that continues the previous line."""
    if stream == Stream.SYSTEM:
        if data.startswith(WARNING_PREFIX):
            return replace(_EMPTY_LINE, Warning=_decode(data.removeprefix(WARNING_PREFIX)))
        return replace(_EMPTY_LINE, Error=_add_node_names(view, _decode(data)))
    match = _PREFIX.match(data)
    if match is None:
        return replace(previous, Warning="", Text=_decode(data))
    ids = match.groups(b"")[1:]
    if ids not in templates:
        templates[ids] = _build_line_template(view, *map(bytes.decode, ids))
    return replace(
        templates[ids],
        Time=match[1].decode().rstrip(),
        Stream="stderr" if stream == Stream.STDERR else "stdout",
        Text=_decode(data[match.end() :]),
    )


def _add_node_names(view: View, error: str) -> str:
    """Append the names of an error's nodes. Its text is Docker's, which has only their ids."""
    nodes = filter(None, map(view.nodes.get, dict.fromkeys(re.findall(r"\bnode (\w+)", error))))
    names = ", ".join(f"{node.id} is {node.display_name}" for node in nodes)
    return f"{error} ({names})" if names else error


def _build_line_template(
    view: View, node_id: str, service_id: str, task_id: str, kept_name: str, kept_slot: str
) -> StackLogLine:
    """Return a line template with service, task and node names, or ids for deleted objects."""
    node, service = view.nodes.get(node_id), view.services.get(service_id)
    task = view.tasks.get(task_id)
    name = kept_name or service_id if service is None else service.spec.Name
    slot_name = name if kept_slot in ("", "0") else f"{name}.{kept_slot}"
    return replace(
        _EMPTY_LINE,
        Service=name,
        Task=task.slot_name if task is not None and task.slot else slot_name,
        TaskID=task_id,
        Node=node_id if node is None else node.display_name,
    )


def _decode(data: bytes) -> str:
    return data.removesuffix(b"\n").removesuffix(b"\r").decode(errors="replace")
