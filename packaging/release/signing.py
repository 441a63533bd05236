"""The two signing keys: OpenPGP for apt, and OpenSSH for the checksums."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from release.programs import ReleaseError, run

_NAMESPACE = "skep-release"


@dataclass(frozen=True)
class Keys:
    """Keys that can sign. `gpg_home` has only the key for apt."""

    ssh_key: Path
    ssh_public_key: str
    gpg_home: Path

    def run_gpg(self, *arguments: str | Path) -> None:
        """Run gpg with this key, without any prompt."""
        flags = ("--batch", "--pinentry-mode", "error", "--digest-algo", "SHA512")
        run("gpg", "--homedir", self.gpg_home, *flags, *arguments)


@contextmanager
def open_keys(folder: Path, gpg_home: Path) -> Iterator[Keys]:
    """Load the keys that make_keys.sh has written, and check that they can sign."""
    ssh_key, apt_key = folder / "checksums.key", folder / "apt.key"
    for key in (ssh_key, apt_key):
        if not key.is_file():
            raise ReleaseError(
                f"{key} is missing: SKEP_RELEASE_KEYS must name a folder that "
                "packaging/release/make_keys.sh has created"
            )
    gpg_home.mkdir(mode=0o700)
    try:
        yield _load_keys(ssh_key, apt_key, gpg_home)
    finally:
        run("gpgconf", "--homedir", gpg_home, "--kill", "all")


def _load_keys(ssh_key: Path, apt_key: Path, gpg_home: Path) -> Keys:
    try:
        kind, key, *_comment = run("ssh-keygen", "-y", "-P", "", "-f", ssh_key).split()
        keys = Keys(ssh_key, f"{kind} {key}", gpg_home)
        keys.run_gpg("--import", apt_key)
        keys.run_gpg("--output", gpg_home / "trial", "--clearsign", "/dev/null")
    except ReleaseError as error:
        raise ReleaseError(f"both keys must be private keys without passphrase. {error}") from error
    return keys


def write_checksums(folder: Path, keys: Keys) -> None:
    """Write SHA256SUMS for a folder's files, its signature, and the key that verifies it."""
    lines = []
    for path in sorted(folder.iterdir()):
        with path.open("rb") as file:
            lines.append(f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {path.name}\n")
    (folder / "SHA256SUMS").write_text("".join(lines))
    run("ssh-keygen", "-Y", "sign", "-n", _NAMESPACE, "-f", keys.ssh_key, folder / "SHA256SUMS")
    (folder.parent / "allowed_signers").write_text(f"{_NAMESPACE} {keys.ssh_public_key}\n")
