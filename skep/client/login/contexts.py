"""Write and remove the Docker contexts of `skep login`, in the format of `docker context create`.

A login context holds the user's client certificate. A worker context points at another node of the
same cluster, and holds a copy of that certificate.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar

import msgspec
from msgspec import Struct

from skep.api.errors import InvalidArgument, SkepError
from skep.client.docker_config import DEFAULT_CONTEXT, LOGIN_KEY, get_context_dirs, read_json

_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.+-]+")  # Docker's rule
_WORKER_KEY = "SkepWorker"


class LoginRecord(Struct, frozen=True):
    """The metadata of a context that `skep login` wrote.

    Provider:     "" for a token login.
    Fingerprint:  of the CA that the manager has offered; "" if the CA came from elsewhere.
    """

    Host: str = ""
    User: str = ""
    Expires: int = 0
    Provider: str = ""
    Fingerprint: str = ""


class WorkerRecord(Struct, frozen=True):
    """The metadata of a worker context. `Login` is the name of its login context."""

    Host: str
    Login: str


_Record = TypeVar("_Record", LoginRecord, WorkerRecord)


class LoginContext:
    """A context in Docker's config directory. The context may not exist yet."""

    def __init__(self, config_dir: Path, name: str) -> None:
        """Locate the context. Errors: InvalidArgument if Docker would refuse its name."""
        if name == DEFAULT_CONTEXT or not _NAME.fullmatch(name):
            raise InvalidArgument(
                f'a login cannot use the context "{name}": give --context a name of two or more '
                'letters, digits and _ . + -, other than "default"'
            )
        self.name = name
        self._config_file = config_dir / "config.json"
        self._meta_dir, self._tls_root = get_context_dirs(config_dir, name)
        self.tls_dir = self._tls_root / "docker"

    def exists(self) -> bool:
        """Return whether there is a context with this name."""
        return (self._meta_dir / "meta.json").exists()

    def read_login(self) -> LoginRecord | None:
        """Return the login record; None if it is missing or the context's host has changed."""
        return _read_record(self._meta_dir, LOGIN_KEY, LoginRecord)

    def read_worker(self) -> WorkerRecord | None:
        """Return the worker record, or None if this is not a worker context."""
        return _read_record(self._meta_dir, _WORKER_KEY, WorkerRecord)

    def list_workers(self) -> dict[str, str]:
        """Return the address of each context that shares this login's certificate, by name."""
        workers = {}
        for directory in sorted(self._meta_dir.parent.glob("*")):
            with suppress(SkepError):  # another program's context may be damaged
                worker = _read_record(directory, _WORKER_KEY, WorkerRecord)
                if worker is not None and worker.Login == self.name:
                    content = read_json(directory / "meta.json", dict[str, Any]) or {}
                    workers[str(content.get("Name"))] = worker.Host
        return workers

    def read_ca(self) -> bytes | None:
        """Return the CAs that verify the server; None if the system's do."""
        ca_file = self.tls_dir / "ca.pem"
        with self._translate_errors():
            return ca_file.read_bytes() if ca_file.exists() else None

    def read_credentials(self) -> tuple[str, str]:
        """Return the private key and the certificate."""
        with self._translate_errors():
            return (self.tls_dir / "key.pem").read_text(), (self.tls_dir / "cert.pem").read_text()

    def write_worker(self, login: LoginContext, host: str, ca: bytes | None) -> None:
        """Create or replace this context to point at `host`, with the certificate of `login`."""
        key, certificate = login.read_credentials()
        metadata = {
            "Description": f"Skep node of {login.name}",
            _WORKER_KEY: WorkerRecord(host, login.name),
        }
        self._write(host, metadata, key, certificate, ca)

    def check_writable(self) -> None:
        """Check that `write` can succeed before a one-time token is spent. Errors: SkepError."""
        import tempfile  # noqa: PLC0415 - slow to import

        read_json(self._config_file, dict[str, Any])
        with self._translate_errors():
            self._config_file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            for directory in (self._meta_dir.parent, self._tls_root.parent):
                directory.mkdir(mode=0o700, parents=True, exist_ok=True)
                tempfile.TemporaryFile(dir=directory).close()

    def write(self, login: LoginRecord, key: str, certificate: str, ca: bytes | None) -> None:
        """Create or replace the context. Without `ca`, the system's CAs verify the server."""
        metadata = {"Description": f"Skep login of {login.User}", LOGIN_KEY: login}
        self._write(login.Host, metadata, key, certificate, ca)

    def _write(
        self,
        host: str,
        metadata: Mapping[str, object],
        key: str,
        certificate: str,
        ca: bytes | None,
    ) -> None:
        content = {
            "Name": self.name,
            "Metadata": metadata,
            "Endpoints": {"docker": {"Host": host, "SkipTLSVerify": False}},
        }
        files = {
            **({} if ca is None else {self.tls_dir / "ca.pem": ca}),
            self.tls_dir / "key.pem": key.encode(),
            self.tls_dir / "cert.pem": certificate.encode(),
            # Written last: this file makes the context visible.
            self._meta_dir / "meta.json": msgspec.json.encode(content),
        }
        with self._translate_errors():
            for directory in (self._tls_root, self.tls_dir, self._meta_dir):
                directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            _replace_files(files, self._tls_root)
            if ca is None:
                (self.tls_dir / "ca.pem").unlink(missing_ok=True)

    def write_address(self, host: str, description: str) -> None:
        """Create this context without TLS files, as for an ssh address."""
        content = {
            "Name": self.name,
            "Metadata": {"Description": description},
            "Endpoints": {"docker": {"Host": host, "SkipTLSVerify": False}},
        }
        with self._translate_errors():
            self._meta_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
            files = {self._meta_dir / "meta.json": msgspec.json.encode(content)}
            _replace_files(files, self._meta_dir)

    def make_current(self) -> None:
        """Select the context, as `docker context use` does."""
        self._write_config({**self._read_config(), "currentContext": self.name})

    def remove(self) -> None:
        """Delete the context. If it is selected, select the default one."""
        import shutil  # noqa: PLC0415 - slow to import

        config = self._read_config()
        if config.pop("currentContext", None) == self.name:
            self._write_config(config)
        with self._translate_errors():
            for directory in filter(Path.exists, (self._tls_root, self._meta_dir)):
                shutil.rmtree(directory)

    def _read_config(self) -> dict[str, Any]:
        return read_json(self._config_file, dict[str, Any]) or {}

    def _write_config(self, config: dict[str, Any]) -> None:
        target = self._config_file.resolve()  # often a symlink into a dotfiles repository
        with self._translate_errors():
            _replace_files(
                {target: msgspec.json.format(msgspec.json.encode(config))}, target.parent
            )

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise SkepError(f'cannot change the context "{self.name}": {error}') from error


def _read_record(meta_dir: Path, key: str, kind: type[_Record]) -> _Record | None:
    content = read_json(meta_dir / "meta.json", dict[str, Any]) or {}
    try:
        record = msgspec.convert(content["Metadata"][key], kind)
        return record if record.Host == content["Endpoints"]["docker"]["Host"] else None
    except (KeyError, TypeError, msgspec.ValidationError):
        return None


def _replace_files(files: Mapping[Path, bytes], staging_dir: Path) -> None:
    """Stage all files with mode 0600, then rename them into place in order."""
    import tempfile  # noqa: PLC0415 - slow to import

    staged: dict[Path, Path] = {}
    try:
        for path, content in files.items():
            descriptor, name = tempfile.mkstemp(dir=staging_dir, prefix=".skep-")
            staged[path] = Path(name)
            with os.fdopen(descriptor, "wb") as file:
                file.write(content)
                file.flush()
                os.fsync(descriptor)
        for path, temporary in staged.items():
            temporary.replace(path)
    finally:
        for temporary in staged.values():
            temporary.unlink(missing_ok=True)
