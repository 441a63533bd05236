"""A node's certificate on disk: root.crt, node.crt and node.key, replaced atomically as a set.

New files are staged in a directory that is atomically renamed to `next/`, and are then moved into
place one by one. If the writer is killed in between, the next reader completes the move. node.key
may be encrypted with a passphrase (a manager's `Keyring.node_key`).
"""

from __future__ import annotations

import fcntl
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from skep.pki.certificates import load_chain
from skep.pki.channels import Credentials
from skep.pki.errors import UnusableKey
from skep.pki.keys import is_encrypted, key_from_pem, key_to_pem
from skep.process.atomic_files import TEMPORARY_SUFFIX, fsync_paths, replace_file, write_file

DIRECTORY = "certificates"
_ROOTS_FILE, _CHAIN_FILE, _KEY_FILE = "root.crt", "node.crt", "node.key"
_FILE_MODES = {_ROOTS_FILE: 0o644, _CHAIN_FILE: 0o644, _KEY_FILE: 0o600}
_NEXT_DIR, _STAGING_DIR, _LOCK_FILE = "next", "next.new", ".lock"


class CertificateFiles:
    """The files in `<state dir>/certificates`, shared by the agent and the local manager.

    All methods block on disk I/O or on the file lock, so call them in a thread.
    """

    def __init__(self, state_dir: Path) -> None:
        self._directory = state_dir / DIRECTORY

    def exist(self) -> bool:
        """Return whether the node has a certificate."""
        with self._locked() as exists:
            return exists and (self._directory / _CHAIN_FILE).exists()

    def load(self, passphrase: bytes | None = None) -> Credentials:
        """Return the node's credentials with the decrypted key.

        Errors:  FileNotFoundError; UnusableKey if the passphrase is wrong, or the key does not
                 match the certificate; BadCertificate.
        """
        with self._locked():
            roots, chain, key = (self._read(name) for name in _FILE_MODES)
        private_key = key_from_pem(key, passphrase if is_encrypted(key) else None)
        certificate = load_chain(chain)[0]
        load_chain(roots)
        if certificate.public_key() != private_key.public_key():
            raise UnusableKey(
                f"{self._directory / _KEY_FILE} is not the key of {self._directory / _CHAIN_FILE}"
            )
        return Credentials(roots=roots, chain=chain, key=key_to_pem(private_key))

    def read_certificates(self) -> tuple[bytes, bytes]:
        """Return roots and chain, which need no passphrase. Errors: FileNotFoundError."""
        with self._locked():
            return self._read(_ROOTS_FILE), self._read(_CHAIN_FILE)

    def needs_passphrase(self) -> bool:
        """Return whether the key is encrypted. Errors: FileNotFoundError."""
        with self._locked():
            return is_encrypted(self._read(_KEY_FILE))

    def version(self) -> tuple[int, ...]:
        """Return a value that changes with the certificate or the roots; cheap enough to poll.

        Errors:  FileNotFoundError.
        """
        stats = ((self._directory / name).stat() for name in (_CHAIN_FILE, _ROOTS_FILE))
        return tuple(part for stat in stats for part in (stat.st_ino, stat.st_mtime_ns))

    def replace(self, credentials: Credentials, passphrase: bytes | None = None) -> None:
        """Replace the stored credentials; encrypt the key if there is a passphrase."""
        key = key_to_pem(key_from_pem(credentials.key), passphrase)
        contents = {_ROOTS_FILE: credentials.roots, _CHAIN_FILE: credentials.chain, _KEY_FILE: key}
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        with self._locked():
            staging_dir = self._directory / _STAGING_DIR
            shutil.rmtree(staging_dir, ignore_errors=True)
            staging_dir.mkdir(mode=0o700)
            for name, mode in _FILE_MODES.items():
                write_file(staging_dir / name, contents[name], mode)
            fsync_paths(staging_dir)
            staging_dir.rename(self._directory / _NEXT_DIR)
            fsync_paths(self._directory)
            self._finish_replacement()

    def replace_roots(self, roots: bytes) -> None:
        """Replace the trusted roots (PEM)."""
        load_chain(roots)
        with self._locked():
            replace_file(self._directory / _ROOTS_FILE, roots, _FILE_MODES[_ROOTS_FILE])

    def change_passphrase(self, old: bytes | None, new: bytes | None) -> None:
        """Re-encrypt the key with the `new` passphrase; None means unencrypted."""
        with self._locked():
            key = self._read(_KEY_FILE)
            private_key = key_from_pem(key, old if is_encrypted(key) else None)
            replace_file(
                self._directory / _KEY_FILE, key_to_pem(private_key, new), _FILE_MODES[_KEY_FILE]
            )

    def remove(self) -> None:
        """Delete the certificate, because the node has left its cluster.

        Unknown files in the directory are kept.
        """
        for directory in (
            self._directory / _STAGING_DIR,
            self._directory / _NEXT_DIR,
            self._directory,
        ):
            for name in _FILE_MODES:
                (directory / name).unlink(missing_ok=True)
                (directory / f"{name}{TEMPORARY_SUFFIX}").unlink(missing_ok=True)
            if directory == self._directory:
                (directory / _LOCK_FILE).unlink(missing_ok=True)
            with suppress(OSError):
                directory.rmdir()

    def _read(self, name: str) -> bytes:
        return (self._directory / name).read_bytes()

    @contextmanager
    def _locked(self) -> Iterator[bool]:
        """Lock the directory, and complete an interrupted replacement.

        Yields whether the directory exists.
        """
        try:
            descriptor = os.open(
                self._directory / _LOCK_FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600
            )
        except FileNotFoundError:
            yield False
            return
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            self._finish_replacement()
            yield True
        finally:
            os.close(descriptor)

    def _finish_replacement(self) -> None:
        staged = self._directory / _NEXT_DIR
        if not staged.is_dir():
            return
        for name in _FILE_MODES:
            if (staged / name).exists():
                (staged / name).replace(self._directory / name)
        fsync_paths(self._directory)
        staged.rmdir()
        fsync_paths(self._directory)
