"""What builds downloaded, kept for later ones, in a directory of its own for each.

<sources>/<id>/about.json   what it is; written last, so that half-made ones are known by its lack
<sources>/<id>/files/       the files, which are never changed any more: layers share them
<sources>/trash/            what is being deleted
"""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from engine.adapters.syncfs import sync_filesystems
from engine.adapters.trash import Trash
from engine.builder.fileops.file_tree import FileTree
from engine.builder.sources.provider import CachedSource, SourceLease
from process.atomic_files import replace_file
from process.clock import Clock
from process.tasks import finish_in_thread

_TRASH = "trash"


class SourceMetadata(Struct, frozen=True, kw_only=True):
    """What a kept source is. `key` finds it; `etag`, `modified` and `digest` are of a download."""

    key: str
    kind: str
    description: str
    size: int = 0
    created_ns: int = 0
    used_ns: int = 0
    uses: int = 0
    etag: str = ""
    modified: str = ""
    digest: str = ""


class SourceCache:
    """All of them in memory; a new one takes the place of the old one with its key."""

    def __init__(self, root: Path, clock: Clock) -> None:
        self._root = root
        self._trash = Trash(root / _TRASH)
        self._trash.sweep()
        self._clock = clock
        self._users: Counter[str] = Counter()
        self._about = self._read()
        self._by_key = {about.key: name for name, about in self._about.items()}

    def find(self, key: str) -> SourceMetadata | None:
        """Return what is kept by a key."""
        return self._about.get(self._by_key.get(key, ""))

    def begin(self) -> Path:
        """Return a new directory, to be filled below `files`; then `keep` or `drop` it. Blocks."""
        made = self._root / secrets.token_hex(16)
        made.mkdir(mode=0o700)
        (made / "files").mkdir(mode=0o755)
        return made

    def drop(self, made: Path) -> None:
        """Delete what was begun."""
        self._trash.take(made)

    async def keep(self, made: Path, about: SourceMetadata) -> None:
        """Let builds find what was begun. Errors: OSError."""
        now = self._clock.now_ns()
        about = replace(about, created_ns=now, used_ns=now)
        await finish_in_thread(_write, made, about)
        before = self._by_key.get(about.key, "")
        self._about[made.name], self._by_key[about.key] = about, made.name
        self._retire(before)

    def lend(self, key: str, folder: str = "") -> SourceLease:
        """Lend what is kept by a key, or a folder in it; it is there."""
        name = self._by_key[key]
        about = self._about[name]
        self._users[name] += 1
        self._about[name] = replace(about, used_ns=self._clock.now_ns(), uses=about.uses + 1)
        root = self._root / name / "files" / folder

        def release() -> None:
            self._users[name] -= 1
            if self._by_key.get(key) != name:
                self._retire(name)

        return SourceLease(FileTree(root, (root,)), release, about.digest)

    def list_cached(self) -> list[CachedSource]:
        """Return everything, in no order."""
        return [
            CachedSource(
                id=name, kind=each.kind, description=each.description, size=each.size,
                created_ns=each.created_ns, used_ns=each.used_ns, uses=each.uses,
                is_in_use=self._users[name] > 0,
            )
            for name, each in self._about.items()
        ]  # fmt: skip

    def remove(self, ids: Sequence[str]) -> None:
        """Delete what nobody has."""
        for name in ids:
            if name in self._about and not self._users[name]:
                self._by_key.pop(self._about[name].key, None)
                self._retire(name)

    def close(self) -> None:
        """Stop deleting; the next start goes on."""
        self._trash.close()

    def _retire(self, name: str) -> None:
        """Delete what no key leads to any more, once nobody has it."""
        if name in self._about and not self._users[name]:
            del self._about[name], self._users[name]
            self._trash.take(self._root / name)

    def _read(self) -> dict[str, SourceMetadata]:
        """Return what earlier daemons kept; delete what they did not finish."""
        found: dict[str, SourceMetadata] = {}
        for directory in self._root.iterdir():
            if directory.name == _TRASH:
                continue
            try:
                content = (directory / "about.json").read_bytes()
                found[directory.name] = msgspec.json.decode(content, type=SourceMetadata)
            except (OSError, msgspec.MsgspecError):
                self._trash.take(directory)
        return found


def _write(made: Path, about: SourceMetadata) -> None:
    sync_filesystems(made)  # about.json marks the files as complete, also after a power cut
    replace_file(
        made / "about.json", msgspec.json.encode(about), 0o644, temporary=made / "about.new"
    )
