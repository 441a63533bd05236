"""The steps of a build as a full provenance lists them.

Source:  BuildKit's documentation of `llbDefinition`: the JSON form of its graph of operations.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from typing import Any

from api.url_credentials import redact_credentials
from engine.builder.attestations.core.capture import ProvenanceCapture, steps_for
from engine.builder.cache.core.keys import inputs_of
from engine.builder.plan.steps import (
    Action,
    BaseImage,
    BuildStep,
    BuildTarget,
    CopyFiles,
    GitFiles,
    InlineFiles,
    LocalFiles,
    MakeDirectory,
    Mount,
    RemoteFile,
    RunCommand,
    Source,
    StepFiles,
    UseImage,
)

_KINDS = {"bind": 0, "secret": 1, "ssh": 2, "cache": 3, "tmpfs": 4}
_NONE = -1

Json = dict[str, Any]


class StepList:
    """Steps by number; other sources are steps of the list, too, before those that read them."""

    def __init__(self, capture: ProvenanceCapture, target: BuildTarget) -> None:
        self._images = {image.chain_ids: image for image in capture.images.values()}
        self._numbers: dict[Source, int] = {}
        self._steps: list[Json] = []
        self._source = capture.dockerfile
        self.names: dict[str, str] = {}
        self._locations: Json = {}
        for step in steps_for(capture.steps, [target.rootfs_step]):
            self._add(step)

    def definition(self) -> Json:
        """Return the provenance's `buildConfig`."""
        return {"llbDefinition": self._steps, "digestMapping": self.names}

    def source(self) -> Json:
        """Return the Dockerfile, and where in it each step is."""
        info = {
            "filename": self._source.filename,
            "language": "Dockerfile",
            "data": base64.b64encode(self._source.source).decode(),
        }
        return {"locations": self._locations, "infos": [info]}

    def _add(self, step: BuildStep) -> None:
        read = [self._number(part.source) for part in inputs_of(step.action)]
        below = [self._numbers[StepFiles(step.base)]] if step.base else []
        # Each input once, the step's own tree first.
        inputs = list(dict.fromkeys([*below, *read]))
        places = [inputs.index(each) for each in read]
        op = _operation(step.action, self._images, 0 if below else _NONE, places)
        name = self._append(op, inputs)
        self._numbers[StepFiles(step.id)] = len(self._steps) - 1
        self.names[step.id] = name
        if step.lines.first:
            piece = {"start": {"line": step.lines.first}, "end": {"line": step.lines.last}}
            self._locations[name] = {"locations": [{"ranges": [piece]}]}

    def _number(self, source: Source) -> int:
        if source not in self._numbers:
            self._append(_reading(source), [])
            self._numbers[source] = len(self._steps) - 1
        return self._numbers[source]

    def _append(self, op: Json, inputs: Sequence[int]) -> str:
        name = f"step{len(self._steps)}"
        found: Json = {"id": name, "op": {"Op": op}}
        if inputs:
            found["inputs"] = [f"step{each}:0" for each in inputs]
        self._steps.append(found)
        return name


def _reading(source: Source) -> Json:
    match source:
        case LocalFiles(name=name):
            return {"source": {"identifier": f"local://{name}"}}
        case RemoteFile(url=url, checksum=checksum):
            attributes = {"attrs": {"http.checksum": checksum}} if checksum else {}
            return {"source": {"identifier": redact_credentials(url), **attributes}}
        case GitFiles(url=url):
            return {
                "source": {"identifier": f"git://{redact_credentials(url).partition('://')[2]}"}
            }
        case InlineFiles(files=files, mode=mode):
            made = [
                {"path": f"/{name}", "mode": mode, "data": base64.b64encode(content).decode()}
                for name, content in files
            ]
            return _files([{"mkfile": each} for each in made], _NONE)
        case StepFiles():
            raise AssertionError("a step is listed before those that read it")


def _operation(
    action: Action, images: Mapping[tuple[str, ...], BaseImage], below: int, read: Sequence[int]
) -> Json:
    match action:
        case UseImage(reference=reference, chain_ids=chain_ids):
            image = images.get(chain_ids)
            digest = f"@{image.digest}" if image and "@" not in reference else ""
            return {"source": {"identifier": f"docker-image://{reference}{digest}"}}
        case RunCommand():
            return {"exec": _command(action, below, read)}
        case CopyFiles():
            return _copy(action, below, read)
        case MakeDirectory(path=path):
            return _files([{"mkdir": {"path": path, "mode": 0o755, "makeParents": True}}], below)


def _files(actions: Sequence[Json], below: int) -> Json:
    found = [
        {"input": below, "secondaryInput": _NONE, "output": 0, "Action": each} for each in actions
    ]
    return {"file": {"actions": found}}


def _copy(action: CopyFiles, below: int, read: Sequence[int]) -> Json:
    options = {
        "owner": _owner(action.owner), "modeStr": action.mode,
        "exclude_patterns": list(action.exclude),
        "attemptUnpackDockerCompatibility": action.unpack is not False,
    }  # fmt: skip
    given = {name: value for name, value in options.items() if value}
    return {
        "file": {
            "actions": [
                {
                    "input": below,
                    "secondaryInput": number,
                    "output": 0,
                    "Action": {"copy": {"src": path, "dest": action.destination, **given}},
                }
                for part, number in zip(action.parts, read, strict=True)
                for path in part.paths
            ]
        }
    }


def _owner(text: str) -> Json:
    """Return `user:group` as BuildKit's programs read it."""
    user, _, group = text.partition(":")
    return {
        part: {"User": {"byId": int(word)} if word.isdecimal() else {"byName": {"name": word}}}
        for part, word in (("user", user), ("group", group))
        if word
    }


def _command(action: RunCommand, below: int, read: Sequence[int]) -> Json:
    """Return a command without the client's proxies, which may have a password."""
    meta = {
        "args": list(action.arguments), "env": list(action.environment), "cwd": action.directory,
        "user": action.user,
    }  # fmt: skip
    numbers = iter(read)
    mounts = [{"input": below, "dest": "/", "output": 0}]
    secrets = []
    for mount in action.mounts:
        number = next(numbers) if mount.source is not None else _NONE
        if mount.variable:
            secrets.append(
                {"ID": mount.id, "name": mount.variable, "optional": not mount.is_required}
            )
        if mount.target:
            mounts.append(_mount(mount, number))
    found: Json = {"meta": {name: value for name, value in meta.items() if value}, "mounts": mounts}
    if secrets:
        found["secretenv"] = secrets
    if action.network:
        found["network"] = {"host": 1, "none": 2}.get(action.network, 0)
    if action.is_privileged:
        found["security"] = 1
    return found


def _mount(mount: Mount, number: int) -> Json:
    found: Json = {"input": number, "dest": mount.target, "output": _NONE}
    if mount.kind != "bind":
        found["mountType"] = _KINDS.get(mount.kind, 0)
    if mount.source is not None and mount.source_path != "/":
        found["selector"] = mount.source_path
    if mount.read_only:
        found["readonly"] = True
    match mount.kind:
        case "cache":
            found["cacheOpt"] = {"ID": mount.id or mount.target}
        case "secret":
            found["secretOpt"] = {"ID": mount.id, "optional": not mount.is_required}
        case "ssh":
            found["SSHOpt"] = {"ID": mount.id or "default", "optional": not mount.is_required}
        case "tmpfs" if mount.size_bytes:
            found["TmpfsOpt"] = {"size": mount.size_bytes}
    return found
