"""Run the examples of a release's manual, and note what a script could read from them.

A transcript has a line for each command, with its exit code, followed by its standard output.
Values that differ from run to run, such as ids and times, are masked.
"""

from __future__ import annotations

import json
import re
import shlex
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

from tests.integration.cluster.hosts import Cluster
from tests.manual import shell

_BLOCK = re.compile(r"^(?: *<!-- (.+) -->\n)? *```(\w*)\n((?:.*\n)*?) *```$", re.MULTILINE)
# The first two manuals explain a command in a second column.
_EXPLANATION = re.compile(r"(?<=\S) {3,}[a-z#].*| +# .*")
_MASKS = (
    (r"\d{4}-\d\d-\d\d[ T][\d:.]+(?: UTC|Z)?", "TIME"),
    (r'(?<="TimeNano":)\d+', "0"),
    (r"SWM(?:TKN|KEY)-\S+|SKEP[A-Z]*-\d-\S+", "KEY"),
    (r"\b(?:[0-9a-z]{25}|[0-9a-f]{16,64})\b", "ID"),
    (r"\b\d+\.\d+\.\d+\.\d+\b", "ADDRESS"),
    (r"\b0\.\d\.0\b", "VERSION"),
    (r"[ \t]+", " "),
)
SERVERS_FILE = "servers.env"
"""A file in a host's home with shell variables that name the test's other servers."""
_END = "@@end"
_PRELUDE = """set +e
exec 2>>errors.log
export PATH={bin}:$PATH MANAGER={manager} MANAGER_URL={url} OWN={own}
export WORKER={worker} WORKER_URL={worker_url} no_proxy='*'
[ -e {servers} ] && . ./{servers}
await() {{ until eval "$1" >/dev/null; do sleep 0.2; done; }}
api() {{ curl -s --unix-socket /run/skep.sock "http://localhost$1"; }}
rollout() {{ await "api /services/$1/rollout | grep -E '$2'"; }}
services() {{ docker service ls --format '{{{{.Name}}}} {{{{.Replicas}}}}'; }}
replicas() {{ await "services | grep '^$1 $2'"; }}
update_state() {{ docker service inspect -f '{{{{.UpdateStatus.State}}}}' "$1"; }}
"""

Output = Literal["all", "docker too", "last line", "types", "none"]
BlockKey = tuple[str, int]
"""A page, and the number of a block on it, from 1."""


@dataclass(frozen=True)
class Step:
    """A block of the manual, or commands for its prose, or that prepare the next block.

    replace:  fills in what a reader must fill in too, and shortens waits.
    output:   what to compare of commands other than `docker`, whose progress is its own. That of
              `docker` counts only with a template, or with "docker too". "types" compares the
              keys of JSON and the types of its values. Sentences for people may be reworded.
    varying:  matches output that depends on timing.
    is_sorted:  sort each command's lines, because their order depends on timing.
    setup:    commands that prepare the shell, such as a user's variables.
    file:     write the block to this file instead of running it.
    lines:    run only these commands of the block.
    """

    source: BlockKey | str
    replace: Mapping[str, str] = field(default_factory=dict)
    output: Output = "all"
    varying: str = ""
    is_sorted: bool = False
    setup: str = ""
    file: str = ""
    host: int = 0
    lines: slice = field(default_factory=lambda: slice(None))


@dataclass(frozen=True)
class Correction:
    """A passage of a recorded transcript that was wrong, and the passage that is right.

    subject:  that of the ungated row of `behavior_changes` that announces the change.
    """

    subject: str
    before: str
    after: str
    count: int = 1


REMOVE_SERVICES = Step("docker service rm $(docker service ls -q)")
CREATE = "docker service create -d --no-resolve-image"


def read_blocks(release: Path) -> dict[BlockKey, str]:
    """Return the blocks of a release's manual, except those that it marks as output or not run."""
    pages = [release / "README.md", *sorted(release.glob("docs/*.md"))]
    pages += sorted(release.glob("docs/guides/*.md"))
    return {
        (page.name, number): textwrap.dedent(text)
        for page in pages
        for number, (marker, language, text) in enumerate(_BLOCK.findall(page.read_text()), 1)
        if language != "text" and not marker.startswith("not run")
    }


def run_steps(hosts: Cluster, release: Path, steps: Sequence[Step], bin_dir: Path) -> str:
    """Run steps with the `skep` command of `bin_dir`; return the transcript."""
    blocks = read_blocks(release)
    return "".join(f"{line}\n" for step in steps for line in _run(hosts, blocks, step, bin_dir))


def without_added_fields(transcript: str, recorded: str) -> list[str]:
    """Return a transcript's lines. A JSON object that has only gained fields counts as recorded."""
    lines = transcript.splitlines()
    for index, (line, old) in enumerate(zip(lines, recorded.splitlines(), strict=False)):
        is_json = line.startswith('    {"') and old.startswith('    {"')
        if is_json and line != old and _has_fields(json.loads(line), json.loads(old)):
            lines[index] = old
    return lines


def _has_fields(now: Any, before: Any) -> bool:
    if isinstance(now, dict) and isinstance(before, dict):
        return all(key in now and _has_fields(now[key], value) for key, value in before.items())
    if isinstance(now, list) and isinstance(before, list):
        return len(now) == len(before) and all(map(_has_fields, now, before))
    return bool(now == before)


def _run(
    hosts: Cluster, blocks: Mapping[BlockKey, str], step: Step, bin_dir: Path
) -> Iterator[str]:
    host = hosts[step.host]
    text = textwrap.dedent(step.source) if isinstance(step.source, str) else blocks[step.source]
    for old, new in step.replace.items():
        assert old in text, f"{step.source} does not contain {old!r}"
        text = text.replace(old, new)
    if not isinstance(step.source, str):
        yield "# {}, block {}".format(*step.source)
    if step.file:
        (shell.home(host) / step.file).write_text(text)
        return
    joined = re.sub(r"\s*\\\n\s*", " ", text).splitlines()
    commands = [_EXPLANATION.sub("", line) for line in joined if line.strip()][step.lines]
    prelude = _PRELUDE.format(
        bin=shlex.quote(str(bin_dir)),
        manager=hosts[0].address,
        url=hosts[0].url,
        own=host.address,
        worker=hosts[-1].address,
        worker_url=hosts[-1].url,
        servers=SERVERS_FILE,
    )
    script = f"{prelude}{step.setup}\n"
    script += "".join(f"{command}\necho {_END} $?\n" for command in commands)
    results = re.findall(rf"(?s)(.*?){_END} (\d+)\n", shell.run(host, script))
    for command, (output, exit_code) in zip(commands, results, strict=True):
        yield f"[{exit_code}] {command}"
        yield from (f"    {line}".rstrip() for line in _select_output(step, command, output))


def _select_output(step: Step, command: str, output: str) -> list[str]:
    is_docker = re.match(r"(\w+=\S+ )?docker |.*\| docker ", command)
    is_progress = is_docker and not re.search(r"(-f|--format) '", command)
    if step.output == "none" or (is_progress and step.output != "docker too"):
        return []
    if step.output == "types":
        return [json.dumps(dict(sorted(_list_types(json.loads(output)))))]
    for pattern, mask in _MASKS:
        output = re.sub(pattern, mask, output)
    lines = (re.sub(step.varying, "*", output) if step.varying else output).splitlines()
    if step.is_sorted:
        lines.sort()
    return lines[-1:] if step.output == "last line" else lines


def _list_types(value: Any, path: str = "") -> Iterator[tuple[str, str]]:
    """Yield the path and the type of each field of a JSON value. A list's items share a path."""
    yield path, "number" if type(value) in (int, float) else type(value).__name__
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _list_types(item, f"{path}.{key}")
    elif isinstance(value, list):
        for item in value:
            if isinstance(item, dict):
                yield from _list_types(item, f"{path}[]")
