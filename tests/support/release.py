"""Build a release of this checkout, and serve its dist/ on loopback."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import tomllib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache, partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.suite.namespaces import machine_network

REPOSITORY = Path(__file__).parents[2]
PORT = 8719
ADDRESS = f"http://127.0.0.1:{PORT}"
"""The default address in a test release. `serve(release.dist, PORT)` makes it answer."""
DOCUMENTED_ADDRESS = "https://example.com/skep"
"""The placeholder in the manual and in the examples."""

_CACHE = REPOSITORY / "build/test-releases"
_KEPT_RELEASES = 4
# With a fixed author and date, the same changes give the same commit.
_AUTHOR = {
    f"GIT_{role}_{field}": value
    for role in ("AUTHOR", "COMMITTER")
    for field, value in {"NAME": "Test", "EMAIL": "test@localhost", "DATE": "@86400 +0000"}.items()
}


@dataclass(frozen=True)
class Release:
    """A built release. Other tests share its files, so change only a copy."""

    dist: Path
    version: str
    commit: str
    keys: Path
    """The folder with the private keys, checksums.key and apt.key."""

    @property
    def folder(self) -> Path:
        """The folder dist/VERSION."""
        return self.dist / self.version

    @property
    def client_wheel(self) -> Path:
        """The wheel with the client alone."""
        return self.folder / f"skep_client-{self.version}-py3-none-any.whl"

    @property
    def node_wheel(self) -> Path:
        """The wheel with the whole node."""
        return self.folder / f"skep_engine-{self.version}-py3-none-any.whl"

    def package(self, system: str = "debian12", architecture: str = "amd64") -> Path:
        """Return the path of a Debian package."""
        return self.folder / f"skep_{self.version}~{system}_{architecture}.deb"


@cache
def build_release(systems: Sequence[str] = ("debian12",), address: str = ADDRESS) -> Release:
    """Return a release for this machine's architecture, built once for each state of the source.

    Its packages lack the manual's site. Pass `systems` as a tuple.
    """
    keys = make_keys()
    architecture = _run("dpkg", "--print-architecture")
    with _lock_cache(), tempfile.TemporaryDirectory() as work:
        clone = clone_checkout(Path(work, "clone"))
        commit = _run("git", "rev-parse", "HEAD", cwd=clone)
        version = tomllib.loads((clone / "pyproject.toml").read_text())["project"]["version"]
        variant = hashlib.sha256(repr((sorted(systems), address)).encode()).hexdigest()
        dist = _CACHE / f"dist-{commit[:12]}-{variant[:8]}"
        if not (dist / version).exists():
            for old in sorted(_CACHE.glob("dist-*"), key=os.path.getmtime)[:-_KEPT_RELEASES]:
                shutil.rmtree(old)
            flags = ["--no-site", "--architectures", architecture, "--systems", *systems]
            result = run_release(clone, *flags, "--dist", dist, SKEP_RELEASE_ADDRESS=address)
            assert result.returncode == 0, result.stderr
        dist.touch()
    return Release(dist, version, commit, keys)


@cache
def make_keys() -> Path:
    """Return the folder with the tests' signing keys."""
    keys = _CACHE / "keys"
    with _lock_cache(), machine_network():
        if not keys.exists():
            _run(REPOSITORY / "packaging/release/make_keys.sh", keys)
    return keys


def clone_checkout(clone: Path) -> Path:
    """Clone this checkout, and commit its changes there, except those of tests and benchmarks."""
    _run("git", "clone", "-q", "--shared", "--no-checkout", REPOSITORY, clone)
    _run("git", "update-ref", "--no-deref", "HEAD", _run("git", "rev-parse", "HEAD"), cwd=clone)
    _run("git", "read-tree", "HEAD", cwd=clone)
    paths = (".", ":!tests", ":!bench")
    _run("git", "--git-dir", clone / ".git", "--work-tree", REPOSITORY, "add", "-A", "--", *paths)
    _run("git", "checkout-index", "--all", "--index", cwd=clone)
    if _run("git", "status", "--porcelain", cwd=clone):
        commit_all(clone)
    return clone


def commit_all(clone: Path) -> None:
    """Commit all changes in a clone."""
    _run("git", "add", "-A", cwd=clone)
    _run("git", "commit", "-q", "--no-verify", "--no-gpg-sign", "-m", "Changes", cwd=clone)


def run_release(
    clone: Path, *flags: str | Path, **variables: str
) -> subprocess.CompletedProcess[str]:
    """Run the program behind `make release` in a clone, by default with the tests' settings."""
    settings = {"SKEP_RELEASE_ADDRESS": ADDRESS, "SKEP_RELEASE_KEYS": str(make_keys())}
    with machine_network():
        return subprocess.run(
            [sys.executable, "-m", "release", *flags],
            cwd=clone,
            env=os.environ | settings | {"PYTHONPATH": "packaging"} | variables,
            capture_output=True,
            text=True,
            check=False,
        )


@contextmanager
def serve(dist: Path, port: int = 0, host: str = "127.0.0.1") -> Iterator[str]:
    """Serve a folder as a static site, and yield its address."""
    with ThreadingHTTPServer((host, port), partial(_QuietHandler, directory=str(dist))) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield f"http://{host}:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()


class _QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def _lock_cache() -> Iterator[None]:
    _CACHE.mkdir(parents=True, exist_ok=True)
    with (_CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _run(*command: str | Path, cwd: Path = REPOSITORY) -> str:
    result = subprocess.run(
        command, cwd=cwd, env=os.environ | _AUTHOR, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout.strip()
