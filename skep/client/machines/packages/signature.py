"""The publisher of this program's release, and the check of its signature with ssh-keygen."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Final

import msgspec

from skep.api.errors import Internal, InvalidArgument, Unavailable

_PUBLISHER_FILE: Final = Path(__file__).parents[3] / "process/release.json"
_NAMESPACE: Final = "skep-release"
_TIMEOUT_S: Final = 60.0
_BAD_SIGNATURE: Final = 255  # an ssh-keygen that lacks -Y exits with 1


class Publisher(msgspec.Struct, frozen=True):
    """The address of the releases, and the public key that signs them."""

    address: str
    key: str


def read_publisher() -> Publisher | None:
    """Return the publisher; None unless this program is from a release. Errors: Internal."""
    try:
        return msgspec.json.decode(_PUBLISHER_FILE.read_bytes(), type=Publisher)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.DecodeError) as error:
        raise Internal(f"cannot read {_PUBLISHER_FILE}: {error}; install `skep` again") from error


def verify_signature(content: bytes, signature: bytes, key: str, origin: str) -> None:
    """Check that a key has signed the content as a release.

    Errors:  InvalidArgument if it has not; Unavailable if the check could not run.
    """
    import subprocess  # noqa: PLC0415 - slow to import

    advice = "install OpenSSH 8.1 or newer, whose ssh-keygen checks signatures"
    try:
        with tempfile.TemporaryDirectory(prefix="skep-signature-") as folder:
            signers, signature_file = Path(folder, "allowed_signers"), Path(folder, "signature")
            signers.write_bytes(f"publisher {key.strip()}\n".encode())
            signature_file.write_bytes(signature)
            command = ["ssh-keygen", "-Y", "verify", "-n", _NAMESPACE, "-I", "publisher"]
            command += ["-f", str(signers), "-s", str(signature_file)]
            result = subprocess.run(
                command, input=content, capture_output=True, timeout=_TIMEOUT_S, check=False
            )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unavailable(f"cannot verify {origin}: {error}; {advice}") from error
    if result.returncode & 0xFF == _BAD_SIGNATURE:  # Windows reports -1 with all 32 bits
        raise InvalidArgument(
            f"{origin} is not signed with the key of this command's release: the file is "
            "incomplete, has been changed, or is from another publisher"
        )
    if result.returncode:
        raise Unavailable(
            f"cannot verify {origin}: ssh-keygen exited with {result.returncode}; {advice}"
        )
