"""The exchange with a machine's shell, and the meaning of the errors of ssh and sudo.

    input:   [the password for sudo] ─ BEGIN ─ the script, as one line ─ the script's input
    output:  [banners and profiles]  ─ BEGIN ─ the script's output

The command line is always the same, so that it contains no secret and suits any login shell.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Final

from skep.api.errors import Forbidden, SkepError, Unauthenticated, Unavailable
from skep.client.machines.core.destination import Destination

BEGIN: Final = b"skep-script-begins\n"
SSH_FAILED: Final = 255

# The loop skips the password if sudo did not ask for it.
_READ_SCRIPT: Final = (
    'while read -r l; do [ "$l" = skep-script-begins ] && break; done; '
    'IFS= read -r s || exit 1; echo "$l"; echo "$l" >&2; eval "$(printf %b "$s")"'
)
SHELL: Final = f"sh -c '{_READ_SCRIPT}'"
SUDO: Final = "sudo -n --"
SUDO_WITH_PASSWORD: Final = "sudo -k -S -p '' --"  # noqa: S105 - not a password
_PROLOGUE: Final = (
    "export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\n"
    "cd /; umask 022; set -e\n"
)
_MAX_QUOTED_LINES: Final = 3
_SUDO_REFUSALS: Final = ("not in the sudoers", "not allowed to", "may not run sudo", "I'm afraid")


def encode_script(script: str, arguments: Sequence[str] = ()) -> bytes:
    """Return the input that makes SHELL run a script."""
    text = f"{_PROLOGUE}set -- {shlex.join(arguments)}\n{script}"
    return BEGIN + text.replace("\\", "\\\\").replace("\n", "\\n").encode() + b"\n"


def explain_ssh_failure(destination: Destination, stderr: str) -> SkepError:
    """Return the error for a connection that failed, or that ended before the script began."""
    reason = _quote_last_lines(stderr) or "the connection was closed"
    port_flag = f"-p {destination.port} " if destination.port else ""
    user = f"{destination.user}@" if destination.user else ""
    command = f"`ssh {port_flag}{user}{destination.host}`"
    if "HOST IDENTIFICATION HAS CHANGED" in stderr:
        return Unauthenticated(
            f"the host key of {destination} has changed. If you have reinstalled the machine, "
            f"run {command}, which shows how to remove the old key"
        )
    if "Host key verification failed" in stderr:
        return Unauthenticated(
            f"ssh does not know the host key of {destination}: run {command} once, and check "
            "the fingerprint"
        )
    if "Permission denied (" in stderr or "Too many authentication" in stderr:
        return Unauthenticated(
            f"cannot log in to {destination}: {_quote_last_lines(stderr, 1)} Check the user and "
            f"your key, until {command} works"
        )
    return Unavailable(f"cannot reach {destination} over ssh: {reason}")


def explain_sudo_failure(destination: Destination, stderr: str) -> SkepError:
    """Return the error for a refusal by sudo: Unauthenticated if another password may help."""
    if any(refusal in stderr for refusal in _SUDO_REFUSALS):
        return Forbidden(
            f"{destination} may not use sudo: log in as root, or as a user who may run any "
            "command with sudo"
        )
    if "must have a tty" in stderr:
        return Forbidden(
            f"sudo on {destination} insists on a terminal: remove `requiretty` from its sudoers, "
            "or log in as root"
        )
    # The input ends after one password, so sudo's second prompt reads nothing.
    if "password" in stderr.lower() or "authentication" in stderr.lower():
        return Unauthenticated(f"sudo on {destination} did not accept the password")
    return Forbidden(f"sudo failed on {destination}: {_quote_last_lines(stderr)}")


def _quote_last_lines(text: str, count: int = _MAX_QUOTED_LINES) -> str:
    return " ".join(line.strip() for line in text.strip().splitlines()[-count:])
