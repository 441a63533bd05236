"""Check out Git repositories with the `git` binary, isolated from the host's configuration.

Git never reads the daemon user's configuration, hooks, keys or passwords. Only network transports
are allowed, including for submodules.
"""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import shutil
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit
from weakref import WeakValueDictionary

from msgspec import Struct

from engine.adapters.openat2 import open_beneath
from engine.adapters.trash import delete_tree_best_effort
from engine.adapters.worker_launcher import ProcessRunner, run_with_processes
from engine.builder.plan.git_url import (
    GitUrl,
    compute_url_cache_key,
    is_commit_prefix,
    resolve_commit,
    resolve_ref,
)
from engine.builder.sources.provider import GitCredentials, SourceLease
from engine.builder.sources.source_cache import SourceCache, SourceMetadata
from skep.api.errors import InvalidArgument, NotFound, Unsupported
from skep.api.outbound.route import build_curl_environment
from skep.api.url_credentials import redact_credentials, strip_credentials

_SOURCE_KIND = "source.git.checkout"
_MAX_THREADS = 4
_GIT_CONFIG = {
    "advice.detachedHead": "false",
    "core.fsmonitor": "false",
    "core.hooksPath": "/dev/null",
    "credential.helper": "",
    "gc.auto": "0",
    "init.defaultBranch": "master",
    "safe.directory": "*",
}
_TRANSPORTS = "http:https:ssh:git"
_INHERITED_ENV = re.compile(
    r"PATH|(HTTP|HTTPS|ALL|NO)_PROXY|GIT_SSL_CAINFO|SSL_CERT_(FILE|DIR)", re.I
)
_ALL_BRANCHES = "+refs/heads/*:refs/remotes/origin/*"


class GitFailed(InvalidArgument):
    """A Git command failed; the message includes the last lines of its stderr."""

    def __init__(self, remote: str, stderr: str) -> None:
        lines = [line for line in stderr.splitlines() if line.strip()][-3:]
        message = f"git: {remote}: {' '.join(lines) or 'command failed'}"
        super().__init__(redact_credentials(message)[:1000])


class GitNotInstalled(Unsupported):
    """The `git` binary is missing."""

    def __init__(self) -> None:
        super().__init__(
            "git is not installed on this host: install it to build from Git repositories"
        )


class _Revision(Struct, frozen=True):
    """A resolved Git ref.

    `ref` is its full name. `tag_object` is the object that it points to directly, which differs
    from `commit` for an annotated tag.
    """

    commit: str
    ref: str = ""
    tag_object: str = ""


class GitSource:
    """Checks out commits into the source cache; requests for the same commit are serialized."""

    def __init__(self, cache: SourceCache) -> None:
        self._cache = cache
        self._executor = ThreadPoolExecutor(_MAX_THREADS, "git")
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def acquire(self, url: GitUrl, credentials: GitCredentials) -> SourceLease:
        """Lease the checkout of a commit. Errors: as `SourceProvider.clone`."""
        if shutil.which("git") is None:
            raise GitNotInstalled
        revision = _Revision(url.commit)
        # Skip `ls-remote` if this ref and commit were verified before: the cache key includes both.
        is_pinned = url.commit and (
            url.ref == url.commit or self._cache.find(_compute_cache_key(url, url.commit))
        )
        if not is_pinned:
            revision = await run_with_processes(
                self._executor, lambda processes: _GitCli(processes, url, credentials).resolve()
            )
        commit = revision.commit
        if not any(
            object_id.startswith(url.checksum) for object_id in (commit, revision.tag_object)
        ):
            raise InvalidArgument(f"expected checksum to match {url.checksum}, got {commit}")
        key = _compute_cache_key(url, commit)
        async with self._locks.setdefault(key, asyncio.Lock()):
            if self._cache.find(key) is None:
                await self._check_out(key, revision, url, credentials)
        lease = self._cache.acquire(key)
        try:
            subdir = await asyncio.to_thread(_resolve_subdir, lease.tree.root, url.subdir)
            return replace(self._cache.acquire(key, subdir), digest=f"sha1:{commit}")
        finally:
            lease.release()

    def close(self) -> None:
        """Stop the threads."""
        self._executor.shutdown(wait=False, cancel_futures=True)

    async def _check_out(
        self, key: str, revision: _Revision, url: GitUrl, credentials: GitCredentials
    ) -> None:
        staging = await asyncio.to_thread(self._cache.create_staging)
        try:
            files = staging / "files"

            def work(processes: ProcessRunner) -> int:
                _GitCli(processes, url, credentials).check_out(revision, files)
                return _measure_disk_usage(files)

            size = await run_with_processes(self._executor, work)
            description = f"git snapshot for {redact_credentials(url.remote)}#{revision.commit}"
            await self._cache.commit(
                staging,
                SourceMetadata(key=key, kind=_SOURCE_KIND, description=description, size=size),
            )
        except BaseException:
            self._cache.discard_staging(staging)
            raise


class _GitCli:
    """Runs `git` for one repository. All methods block. Errors: GitFailed, NotFound."""

    def __init__(self, processes: ProcessRunner, url: GitUrl, credentials: GitCredentials) -> None:
        self._processes = processes
        self._url = url
        self._remote = strip_credentials(url.remote)
        self._environment = _build_git_environment(url.remote, credentials)

    def resolve(self) -> _Revision:
        """Resolve the URL's ref to a revision."""
        url = self._url
        refs, head = {}, ""
        for line in self._run_git("ls-remote", "--symref", "--", self._remote).splitlines():
            target, _, name = line.partition("\t")
            if not target.startswith("ref: "):
                refs[name] = target
            elif name == "HEAD":
                head = target.removeprefix("ref: ")
        name, commit = resolve_ref(url.ref, refs), resolve_commit(url.ref, refs)
        if not commit and is_commit_prefix(url.ref):
            commit = self._resolve_commit_prefix()
        if not commit:
            raise NotFound(
                f"repository {redact_credentials(url.remote)} does not contain ref"
                f" {url.ref or 'HEAD'}"
            )
        return _Revision(commit, head if name == "HEAD" else name, refs.get(name, ""))

    def check_out(self, revision: _Revision, directory: Path) -> None:
        """Check out a commit and its submodules into an empty directory."""
        self._init_repository(directory)
        chdir_args = ("-C", str(directory))
        ref = revision.ref if self._url.keep_git_dir else ""
        is_tag = ref.startswith("refs/tags/")
        refspecs = [revision.commit, f"+{ref}:{ref}"] if is_tag else [revision.commit]
        try:
            self._run_git(*chdir_args, "fetch", "-q", "--depth=1", "--no-tags", "origin", *refspecs)
        except GitFailed:  # servers may refuse a commit that is not the tip of a ref
            self._fetch_all(directory)
        self._run_git(*chdir_args, "checkout", "-q", "--detach", revision.commit, "--")
        if ref.startswith("refs/") and not is_tag:
            self._run_git(*chdir_args, "update-ref", ref, revision.commit)
        if self._url.fetch_submodules and (directory / ".gitmodules").exists():
            self._run_git(
                *chdir_args, "submodule", "-q", "update", "--init", "--recursive", "--depth=1"
            )
        if not self._url.keep_git_dir:
            for parent, directories, files in os.walk(directory):
                if ".git" in directories or ".git" in files:
                    delete_tree_best_effort(Path(parent, ".git"))
                    directories[:] = [name for name in directories if name != ".git"]

    def _resolve_commit_prefix(self) -> str:
        """Resolve an abbreviated commit hash, which requires fetching all commits."""
        with tempfile.TemporaryDirectory(prefix="skep-git-") as directory:
            self._init_repository(Path(directory))
            self._fetch_all(Path(directory))
            revision = f"{self._url.ref}^{{commit}}"
            try:
                return self._run_git(
                    "-C", directory, "rev-parse", "-q", "--verify", revision
                ).strip()
            except GitFailed:
                return ""

    def _init_repository(self, directory: Path) -> None:
        self._run_git("init", "-q", "--template=", str(directory))
        self._run_git("-C", str(directory), "remote", "add", "origin", self._remote)

    def _fetch_all(self, directory: Path) -> None:
        self._run_git("-C", str(directory), "fetch", "-q", "--tags", "origin", _ALL_BRANCHES)

    def _run_git(self, *args: str) -> str:
        code, output, stderr = self._processes.run(["git", *args], environment=self._environment)
        if code != 0:
            raise GitFailed(self._url.remote, stderr.decode(errors="replace"))
        return output.decode(errors="replace")


def _compute_cache_key(url: GitUrl, commit: str) -> str:
    """Return the cache key of a checkout."""
    flags = f"{url.keep_git_dir:d}{url.fetch_submodules:d}"
    ref = f" ref={url.ref}" if url.keep_git_dir or url.checksum else ""
    return f"git {compute_url_cache_key(url.remote)} {commit} {flags}{ref}"


def _build_git_environment(remote: str, credentials: GitCredentials) -> dict[str, str]:
    """Return the complete environment for `git`."""
    settings = dict(_GIT_CONFIG)
    if remote.startswith(("http://", "https://")):
        parts = urlsplit(remote)
        # Scope the credentials to this server: submodules may be on other hosts.
        origin = f"{parts.scheme}://{parts.netloc}/"
        public_origin = strip_credentials(origin)
        if public_origin != origin:
            # Git adds the credentials when it connects, and so never writes them into `.git`.
            settings[f"url.{origin}.insteadOf"] = public_origin
        if credentials.header:
            settings[f"http.{public_origin}.extraHeader"] = credentials.header
    agent = str(credentials.agent) if credentials.agent else "none"
    ssh_options = {
        "BatchMode": "yes", "StrictHostKeyChecking": "accept-new", "LogLevel": "ERROR",
        "UserKnownHostsFile": "/dev/null", "IdentityFile": "none", "IdentityAgent": agent,
    }  # fmt: skip
    ssh = ["ssh", "-F", "/dev/null", *(f"-o{name}={value}" for name, value in ssh_options.items())]
    environment = {
        name: value for name, value in os.environ.items() if _INHERITED_ENV.fullmatch(name)
    }
    environment |= build_curl_environment(remote) | {
        "HOME": "/nonexistent", "LC_ALL": "C", "GIT_CONFIG_NOSYSTEM": "1",
        "GIT_CONFIG_GLOBAL": "/dev/null", "GIT_TERMINAL_PROMPT": "0", "GIT_ASKPASS": "false",
        "GIT_ALLOW_PROTOCOL": _TRANSPORTS, "GIT_SSH_COMMAND": shlex.join(ssh),
        "GIT_CONFIG_COUNT": str(len(settings)),
    }  # fmt: skip
    for number, (name, value) in enumerate(settings.items()):
        environment[f"GIT_CONFIG_KEY_{number}"] = name
        environment[f"GIT_CONFIG_VALUE_{number}"] = value
    return environment


def _resolve_subdir(root: Path, subdir: str) -> str:
    """Resolve the symlinks in a subdirectory's path. Errors: NotFound."""
    if not subdir:
        return ""
    root_fd = os.open(root, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fd = open_beneath(root_fd, subdir, os.O_PATH | os.O_DIRECTORY)
        try:
            return str(Path(os.readlink(f"/proc/self/fd/{fd}")).relative_to(root.resolve()))
        finally:
            os.close(fd)
    except OSError as error:
        raise NotFound(f"subdir not found: {subdir!r}") from error
    finally:
        os.close(root_fd)


def _measure_disk_usage(directory: Path) -> int:
    return sum(
        os.lstat(os.path.join(parent, name)).st_size
        for parent, _, names in os.walk(directory)
        for name in names
    )
