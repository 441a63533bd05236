"""An image as `docker save` writes it: its configuration, and all files of its layers."""

from __future__ import annotations

import hashlib
import json
import tarfile
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Any

_WHITEOUT, _OPAQUE = ".wh.", ".wh..wh..opq"
_KINDS = {
    tarfile.REGTYPE: "file",
    tarfile.AREGTYPE: "file",
    tarfile.DIRTYPE: "directory",
    tarfile.SYMTYPE: "link",
    tarfile.FIFOTYPE: "pipe",
    tarfile.CHRTYPE: "device",
    tarfile.BLKTYPE: "device",
}


@dataclass(frozen=True)
class Entry:
    """A file: `content` is its digest, a link's target, or a device's numbers."""

    kind: str
    mode: str
    owner: str
    content: str
    attributes: tuple[tuple[str, str], ...]
    time_s: int


@dataclass(frozen=True)
class SavedImage:
    """The merged files of all layers by path, and the whole image config."""

    config: dict[str, Any]
    files: dict[str, Entry]
    layers: int


def read_image(archive: Path) -> SavedImage:
    """Return the only image of an archive."""
    with tarfile.open(archive) as tar:
        (manifest,) = json.loads(_member(tar, "manifest.json"))
        config = json.loads(_member(tar, manifest["Config"]))
        files: dict[str, Entry] = {}
        for layer in manifest["Layers"]:
            content = tar.extractfile(layer)
            assert content is not None
            with tarfile.open(fileobj=content, mode="r:*") as upper:
                _apply(files, upper)
    return SavedImage(config, files, len(manifest["Layers"]))


def _member(tar: tarfile.TarFile, name: str) -> bytes:
    content = tar.extractfile(name)
    assert content is not None
    return content.read()


def _apply(files: dict[str, Entry], layer: tarfile.TarFile) -> None:
    """Apply a layer. Whiteouts come first, because they affect only lower layers."""
    members = [(str(PurePosixPath("/", member.name)), member) for member in layer]
    for path, _ in members:
        directory, _, name = path.rpartition("/")
        if name == _OPAQUE:
            _remove(files, f"{directory}/")
        elif name.startswith(_WHITEOUT):
            deleted_path = f"{directory}/{name.removeprefix(_WHITEOUT)}"
            files.pop(deleted_path, None)
            _remove(files, f"{deleted_path}/")
    layer_files: dict[str, Entry] = {}
    for path, member in members:
        if not path.rpartition("/")[2].startswith(_WHITEOUT):
            target = str(PurePosixPath("/", member.linkname))
            layer_files[path] = layer_files[target] if member.islnk() else _entry(layer, member)
            if not member.isdir() and path in files and files[path].kind == "directory":
                _remove(files, f"{path}/")
    files.update(layer_files)


def _remove(files: dict[str, Entry], prefix: str) -> None:
    for path in [path for path in files if path.startswith(prefix)]:
        del files[path]


def _entry(layer: tarfile.TarFile, member: tarfile.TarInfo) -> Entry:
    kind = _KINDS[member.type]
    content = member.linkname
    if kind == "file":
        content = hashlib.sha256(_member_content(layer, member)).hexdigest()
    elif kind == "device":
        content = f"{member.devmajor}:{member.devminor}"
    attributes = {
        name.removeprefix("SCHILY.xattr."): value
        for name, value in member.pax_headers.items()
        if name.startswith("SCHILY.xattr.")
    }
    return Entry(
        kind=kind,
        mode="" if kind == "link" else f"{member.mode:04o}",
        owner=f"{member.uid}:{member.gid}",
        content=content,
        attributes=tuple(sorted(attributes.items())),
        time_s=int(member.mtime),
    )


def _member_content(layer: tarfile.TarFile, member: tarfile.TarInfo) -> bytes:
    content = layer.extractfile(member)
    assert content is not None
    return content.read()
