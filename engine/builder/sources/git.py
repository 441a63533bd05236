"""Check out git repositories with the program `git`, which gets nothing of the host's.

No configuration, hooks, keys or passwords of the daemon's user are read, and no transport but the
network's is allowed, for submodules neither.
"""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import shutil
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import urlsplit
from weakref import WeakValueDictionary

from api.errors import InvalidArgument, NotFound, Unsupported
from api.url_credentials import redact_credentials, strip_credentials
from engine.adapters.openat2 import open_beneath
from engine.adapters.tree_delete import delete_tree
from engine.adapters.worker_launcher import (
    ProcessRunner,
    run_with_processes,
)
from engine.builder.plan.git_url import (
    GitUrl,
    is_commit_prefix,
    resolve_commit,
    resolve_ref,
    url_cache_key,
)
from engine.builder.sources.provider import GitCredentials, SourceLease
from engine.builder.sources.source_cache import SourceCache, SourceMetadata

_KIND = "source.git.checkout"
_LANES = 4
_SETTINGS = {
    "advice.detachedHead": "false",
    "core.fsmonitor": "false",
    "core.hooksPath": "/dev/null",
    "credential.helper": "",
    "gc.auto": "0",
    "init.defaultBranch": "master",
    "safe.directory": "*",
}
_TRANSPORTS = "http:https:ssh:git"
_KEPT_VARIABLES = re.compile(
    r"PATH|(HTTP|HTTPS|ALL|NO)_PROXY|GIT_SSL_CAINFO|SSL_CERT_(FILE|DIR)", re.I
)
_ALL_BRANCHES = "+refs/heads/*:refs/remotes/origin/*"


class GitFailed(InvalidArgument):
    """Git's own last words."""

    def __init__(self, remote: str, complaints: str) -> None:
        lines = [each for each in complaints.splitlines() if each.strip()][-3:]
        message = f"git: {remote}: {' '.join(lines) or 'it failed'}"
        super().__init__(redact_credentials(message)[:1000])


class NoGit(Unsupported):
    """The program is missing."""

    def __init__(self) -> None:
        super().__init__("git is not installed on this machine: install it to read repositories")


@dataclass(frozen=True, slots=True)
class _Revision:
    """A commit, the full name of the ref that led to it, and the object that the ref points to."""

    commit: str
    ref: str = ""
    tag_object: str = ""


class Repositories:
    """One checkout at a time for each commit of a repository."""

    def __init__(self, kept: SourceCache) -> None:
        self._kept = kept
        self._lane = ThreadPoolExecutor(_LANES, "git")
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def lend(self, address: GitUrl, access: GitCredentials) -> SourceLease:
        """Lend a commit's tree. Errors: as `BuildSources.clone`."""
        if shutil.which("git") is None:
            raise NoGit
        revision = _Revision(address.commit)
        # A pinned ref is verified once: the key of its checkout has both the ref and the commit.
        is_known = address.commit and (
            address.ref == address.commit or self._kept.find(_key(address, address.commit))
        )
        if not is_known:
            revision = await run_with_processes(
                self._lane, lambda git: _Git(git, address, access).find()
            )
        commit = revision.commit
        if not any(each.startswith(address.checksum) for each in (commit, revision.tag_object)):
            raise InvalidArgument(f"expected checksum to match {address.checksum}, got {commit}")
        key = _key(address, commit)
        async with self._locks.setdefault(key, asyncio.Lock()):
            if self._kept.find(key) is None:
                await self._check_out(key, revision, address, access)
        lent = self._kept.lend(key)
        try:
            folder = await asyncio.to_thread(_folder, lent.tree.root, address.subdir)
            return replace(self._kept.lend(key, folder), digest=f"sha1:{commit}")
        finally:
            lent.release()

    def close(self) -> None:
        """Stop the threads."""
        self._lane.shutdown(wait=False, cancel_futures=True)

    async def _check_out(
        self, key: str, revision: _Revision, address: GitUrl, access: GitCredentials
    ) -> None:
        made = await asyncio.to_thread(self._kept.begin)
        try:
            files = made / "files"

            def work(git: ProcessRunner) -> int:
                _Git(git, address, access).check_out(revision, files)
                return _usage(files)

            size = await run_with_processes(self._lane, work)
            name = f"git snapshot for {redact_credentials(address.remote)}#{revision.commit}"
            await self._kept.keep(
                made, SourceMetadata(key=key, kind=_KIND, description=name, size=size)
            )
        except BaseException:
            self._kept.drop(made)
            raise


class _Git:
    """The program, asked about one repository. Its methods block; Errors: GitFailed, NotFound."""

    def __init__(self, processes: ProcessRunner, address: GitUrl, access: GitCredentials) -> None:
        self._processes = processes
        self._address = address
        self._remote = strip_credentials(address.remote)
        self._environment = _environment(address.remote, access)

    def find(self) -> _Revision:
        """Return the revision that the address names."""
        address = self._address
        listed, head = {}, ""
        for line in self._ask("ls-remote", "--symref", "--", self._remote).splitlines():
            target, _, name = line.partition("\t")
            if not target.startswith("ref: "):
                listed[name] = target
            elif name == "HEAD":
                head = target.removeprefix("ref: ")
        name, commit = resolve_ref(address.ref, listed), resolve_commit(address.ref, listed)
        if not commit and is_commit_prefix(address.ref):
            commit = self._find_part()
        if not commit:
            raise NotFound(
                f"repository {redact_credentials(address.remote)} does not contain ref"
                f" {address.ref or 'HEAD'}"
            )
        return _Revision(commit, head if name == "HEAD" else name, listed.get(name, ""))

    def check_out(self, revision: _Revision, directory: Path) -> None:
        """Make an empty directory the tree of a commit, with its submodules."""
        self._begin(directory)
        place = ("-C", str(directory))
        ref = revision.ref if self._address.keeps_git_dir else ""
        is_tag = ref.startswith("refs/tags/")
        wanted = [revision.commit, f"+{ref}:{ref}"] if is_tag else [revision.commit]
        try:
            self._ask(*place, "fetch", "-q", "--depth=1", "--no-tags", "origin", *wanted)
        except GitFailed:  # servers may refuse what is no branch's or tag's last commit
            self._fetch_all(directory)
        self._ask(*place, "checkout", "-q", "--detach", revision.commit, "--")
        if ref.startswith("refs/") and not is_tag:
            self._ask(*place, "update-ref", ref, revision.commit)
        if self._address.has_submodules and (directory / ".gitmodules").exists():
            self._ask(*place, "submodule", "-q", "update", "--init", "--recursive", "--depth=1")
        if not self._address.keeps_git_dir:
            for above, folders, files in os.walk(directory):
                if ".git" in folders or ".git" in files:
                    delete_tree(Path(above, ".git"))
                    folders[:] = [each for each in folders if each != ".git"]

    def _find_part(self) -> str:
        """Return the commit that begins so; for that all of them must be fetched."""
        with tempfile.TemporaryDirectory(prefix="skep-git-") as directory:
            self._begin(Path(directory))
            self._fetch_all(Path(directory))
            wanted = f"{self._address.ref}^{{commit}}"
            try:
                return self._ask("-C", directory, "rev-parse", "-q", "--verify", wanted).strip()
            except GitFailed:
                return ""

    def _begin(self, directory: Path) -> None:
        self._ask("init", "-q", "--template=", str(directory))
        self._ask("-C", str(directory), "remote", "add", "origin", self._remote)

    def _fetch_all(self, directory: Path) -> None:
        self._ask("-C", str(directory), "fetch", "-q", "--tags", "origin", _ALL_BRANCHES)

    def _ask(self, *words: str) -> str:
        code, output, complaints = self._processes.run(
            ["git", *words], environment=self._environment
        )
        if code != 0:
            raise GitFailed(self._address.remote, complaints.decode(errors="replace"))
        return output.decode(errors="replace")


def _key(address: GitUrl, commit: str) -> str:
    """Return the cache key of a checkout."""
    flags = f"{address.keeps_git_dir:d}{address.has_submodules:d}"
    ref = f" ref={address.ref}" if address.keeps_git_dir or address.checksum else ""
    return f"git {url_cache_key(address.remote)} {commit} {flags}{ref}"


def _environment(remote: str, access: GitCredentials) -> dict[str, str]:
    """Return all that git finds around it."""
    settings = dict(_SETTINGS)
    if remote.startswith(("http://", "https://")):
        parts = urlsplit(remote)
        # For this server alone: submodules may be elsewhere.
        origin = f"{parts.scheme}://{parts.netloc}/"
        public = strip_credentials(origin)
        if public != origin:
            # Git adds the credentials when it connects, and so never writes them into `.git`.
            settings[f"url.{origin}.insteadOf"] = public
        if access.header:
            settings[f"http.{public}.extraHeader"] = access.header
    agent = str(access.agent) if access.agent else "none"
    options = {
        "BatchMode": "yes", "StrictHostKeyChecking": "accept-new", "LogLevel": "ERROR",
        "UserKnownHostsFile": "/dev/null", "IdentityFile": "none", "IdentityAgent": agent,
    }  # fmt: skip
    ssh = ["ssh", "-F", "/dev/null", *(f"-o{name}={value}" for name, value in options.items())]
    found = {name: value for name, value in os.environ.items() if _KEPT_VARIABLES.fullmatch(name)}
    found |= {
        "HOME": "/nonexistent", "LC_ALL": "C", "GIT_CONFIG_NOSYSTEM": "1",
        "GIT_CONFIG_GLOBAL": "/dev/null", "GIT_TERMINAL_PROMPT": "0", "GIT_ASKPASS": "false",
        "GIT_ALLOW_PROTOCOL": _TRANSPORTS, "GIT_SSH_COMMAND": shlex.join(ssh),
        "GIT_CONFIG_COUNT": str(len(settings)),
    }  # fmt: skip
    for number, (name, value) in enumerate(settings.items()):
        found[f"GIT_CONFIG_KEY_{number}"] = name
        found[f"GIT_CONFIG_VALUE_{number}"] = value
    return found


def _folder(root: Path, folder: str) -> str:
    """Return a folder's path without links. Errors: NotFound."""
    if not folder:
        return ""
    top = os.open(root, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        opened = open_beneath(top, folder, os.O_PATH | os.O_DIRECTORY)
        try:
            return str(Path(os.readlink(f"/proc/self/fd/{opened}")).relative_to(root.resolve()))
        finally:
            os.close(opened)
    except OSError as error:
        raise NotFound(f"subdir not found: {folder!r}") from error
    finally:
        os.close(top)


def _usage(directory: Path) -> int:
    return sum(
        os.lstat(os.path.join(above, name)).st_size
        for above, _, names in os.walk(directory)
        for name in names
    )
