"""Generate the `buildConfig` of a `mode=max` provenance: the build's steps as LLB operations.

Source:  BuildKit's documentation of `llbDefinition`: the JSON form of its graph of operations.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from typing import Any

from engine.builder.attestations.core.capture import ProvenanceCapture, list_required_steps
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
    list_inputs,
)
from skep.api.url_credentials import redact_credentials

_MOUNT_TYPES = {"bind": 0, "secret": 1, "ssh": 2, "cache": 3, "tmpfs": 4}
_NO_INDEX = -1  # LLB's value for "no input" and "no output"

Json = dict[str, Any]


class LlbDefinition:
    """A numbered list of LLB operations. Each source precedes the steps that read it."""

    def __init__(self, capture: ProvenanceCapture, target: BuildTarget) -> None:
        self._images = {image.chain_ids: image for image in capture.images.values()}
        self._indexes: dict[Source, int] = {}
        self._steps: list[Json] = []
        self._dockerfile = capture.dockerfile
        self.op_names: dict[str, str] = {}  # maps each step ID to its LLB name, `step<N>`
        self._locations: Json = {}
        for step in list_required_steps(capture.steps, [target.rootfs_step]):
            self._add_step(step)

    def to_build_config(self) -> Json:
        """Return the provenance's `buildConfig`."""
        return {"llbDefinition": self._steps, "digestMapping": self.op_names}

    def to_source_map(self) -> Json:
        """Return the Dockerfile, and the location of each step in it."""
        info = {
            "filename": self._dockerfile.filename,
            "language": "Dockerfile",
            "data": base64.b64encode(self._dockerfile.source).decode(),
        }
        return {"locations": self._locations, "infos": [info]}

    def _add_step(self, step: BuildStep) -> None:
        source_inputs = [self._ensure_source(part.source) for part in list_inputs(step.action)]
        base_input = [self._indexes[StepFiles(step.base)]] if step.base else []
        # List each input once, starting with the step's base.
        inputs = list(dict.fromkeys([*base_input, *source_inputs]))
        positions = [inputs.index(index) for index in source_inputs]
        op = _encode_action_op(step.action, self._images, 0 if base_input else _NO_INDEX, positions)
        name = self._append_op(op, inputs)
        self._indexes[StepFiles(step.id)] = len(self._steps) - 1
        self.op_names[step.id] = name
        if step.lines.first:
            line_range = {"start": {"line": step.lines.first}, "end": {"line": step.lines.last}}
            self._locations[name] = {"locations": [{"ranges": [line_range]}]}

    def _ensure_source(self, source: Source) -> int:
        if source not in self._indexes:
            self._append_op(_encode_source_op(source), [])
            self._indexes[source] = len(self._steps) - 1
        return self._indexes[source]

    def _append_op(self, op: Json, inputs: Sequence[int]) -> str:
        name = f"step{len(self._steps)}"
        entry: Json = {"id": name, "op": {"Op": op}}
        if inputs:
            entry["inputs"] = [f"step{index}:0" for index in inputs]
        self._steps.append(entry)
        return name


def _encode_source_op(source: Source) -> Json:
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
            mkfiles = [
                {"path": f"/{name}", "mode": mode, "data": base64.b64encode(content).decode()}
                for name, content in files
            ]
            return _encode_file_op([(_NO_INDEX, {"mkfile": file}) for file in mkfiles], _NO_INDEX)
        case StepFiles():
            raise AssertionError("a step is listed before the steps that read it")


def _encode_action_op(
    action: Action,
    images: Mapping[tuple[str, ...], BaseImage],
    base_input: int,
    source_inputs: Sequence[int],
) -> Json:
    match action:
        case UseImage(reference=reference, chain_ids=chain_ids):
            image = images.get(chain_ids)
            digest = f"@{image.digest}" if image and "@" not in reference else ""
            return {"source": {"identifier": f"docker-image://{reference}{digest}"}}
        case RunCommand():
            return {"exec": _encode_exec_op(action, base_input, source_inputs)}
        case CopyFiles():
            return _encode_copy_op(action, base_input, source_inputs)
        case MakeDirectory(path=path):
            mkdir = {"path": path, "mode": 0o755, "makeParents": True}
            return _encode_file_op([(_NO_INDEX, {"mkdir": mkdir})], base_input)


def _encode_file_op(actions: Sequence[tuple[int, Json]], base_input: int) -> Json:
    """Encode file actions, each paired with the index of the input that it copies from."""
    entries = [
        {"input": base_input, "secondaryInput": source_input, "output": 0, "Action": action}
        for source_input, action in actions
    ]
    return {"file": {"actions": entries}}


def _encode_copy_op(action: CopyFiles, base_input: int, source_inputs: Sequence[int]) -> Json:
    options = {
        "owner": _encode_owner(action.owner), "modeStr": action.mode,
        "exclude_patterns": list(action.exclude),
        "attemptUnpackDockerCompatibility": action.unpack is not False,
    }  # fmt: skip
    non_empty = {name: value for name, value in options.items() if value}
    copies = [
        (input_index, {"copy": {"src": path, "dest": action.destination, **non_empty}})
        for part, input_index in zip(action.parts, source_inputs, strict=True)
        for path in part.paths
    ]
    return _encode_file_op(copies, base_input)


def _encode_owner(owner: str) -> Json:
    """Encode `user:group` as LLB's `ChownOpt`."""
    user, _, group = owner.partition(":")
    return {
        part: {
            "User": {"byId": int(name_or_id)}
            if name_or_id.isdecimal()
            else {"byName": {"name": name_or_id}}
        }
        for part, name_or_id in (("user", user), ("group", group))
        if name_or_id
    }


def _encode_exec_op(action: RunCommand, base_input: int, source_inputs: Sequence[int]) -> Json:
    """Encode a command, omitting the proxy variables, which may contain a password."""
    meta = {
        "args": list(action.arguments), "env": list(action.environment), "cwd": action.directory,
        "user": action.user,
    }  # fmt: skip
    input_indexes = iter(source_inputs)
    mounts = [{"input": base_input, "dest": "/", "output": 0}]
    secrets = []
    for mount in action.mounts:
        input_index = next(input_indexes) if mount.source is not None else _NO_INDEX
        if mount.variable:
            secrets.append(
                {"ID": mount.id, "name": mount.variable, "optional": not mount.is_required}
            )
        if mount.target:
            mounts.append(_encode_mount(mount, input_index))
    op: Json = {"meta": {name: value for name, value in meta.items() if value}, "mounts": mounts}
    if secrets:
        op["secretenv"] = secrets
    if action.network:
        op["network"] = {"host": 1, "none": 2}.get(action.network, 0)
    if action.is_privileged:
        op["security"] = 1
    return op


def _encode_mount(mount: Mount, input_index: int) -> Json:
    encoded: Json = {"input": input_index, "dest": mount.target, "output": _NO_INDEX}
    if mount.kind != "bind":
        encoded["mountType"] = _MOUNT_TYPES.get(mount.kind, 0)
    if mount.source is not None and mount.source_path != "/":
        encoded["selector"] = mount.source_path
    if mount.read_only:
        encoded["readonly"] = True
    match mount.kind:
        case "cache":
            encoded["cacheOpt"] = {"ID": mount.id or mount.target}
        case "secret":
            encoded["secretOpt"] = {"ID": mount.id, "optional": not mount.is_required}
        case "ssh":
            encoded["SSHOpt"] = {"ID": mount.id or "default", "optional": not mount.is_required}
        case "tmpfs" if mount.size_bytes:
            encoded["TmpfsOpt"] = {"size": mount.size_bytes}
    return encoded
