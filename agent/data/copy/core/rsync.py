"""rsync's arguments and configuration, and the meaning of its exit codes."""

from __future__ import annotations

import errno
import re
from typing import Final, NamedTuple

from skep.api.errors import Internal, NoSpaceLeft, SkepError, Unavailable

SILENCE_TIMEOUT_S: Final = 35.0
"""After this time without a byte, a link counts as cut. An idle rsync sends within 30 s."""

_MODULE: Final = "volume"
# Connects rsync to descriptor 3. Like ssh, it exits when the server does: rsync waits for that.
_REMOTE_SHELL: Final = "sh -c 'exec 4<&0; cat <&4 >&3 & exec cat <&3'"
_PARTIAL_EXIT_CODES: Final = (23, 24)
_CONNECTION_EXIT_CODES: Final = (5, 10, 12, 20, 30, 35)
_SIGNAL_EXIT_CODE: Final = 128
# The errors that arise if a container deletes, replaces or truncates a file during a pass.
_RACE_ERRORS: Final = frozenset(
    {errno.ENOENT, errno.ENOTDIR, errno.EISDIR, errno.ELOOP, errno.ENODATA, errno.EINVAL}
)
_LINK_ERRORS: Final = frozenset({errno.EPIPE, errno.ECONNRESET})
_ERROR_NUMBER: Final = re.compile(r"\((\d+)\)$")
_MAX_LINE_LENGTH: Final = 500


class RsyncRun(NamedTuple):
    """The options of one run.

    is_sparse:  make holes of zeros. This is slow, and would take away the space that a database has
                allocated in advance, so it is only for files with holes.
    has_paths:  copy only the files whose paths are on stdin.
    """

    block_bytes: int
    is_sparse: bool = False
    has_paths: bool = False


def build_server_config(path: str) -> str:
    """Return the rsyncd.conf of a server that sends one directory. The sandbox confines it."""
    return (
        f"reverse lookup = no\n[{_MODULE}]\npath = {path}\nread only = yes\nuid = 0\ngid = 0\n"
        "use chroot = no\nmunge symlinks = no\nnumeric ids = yes\n"
    )


def build_client_command(run: RsyncRun) -> list[str]:
    """Return the command that copies to the working directory, from the server at descriptor 3."""
    selection = [f"--block-size={run.block_bytes}"]
    if run.has_paths:
        selection += ["--files-from=-", "--from0", "--ignore-missing-args"]
    else:
        selection.append("--delete")
    if run.is_sparse:
        selection += ["--sparse", "--compress"]  # or the holes would travel as zeros
    return [
        *("rsync", "--archive", "--hard-links", "--acls", "--numeric-ids"),
        *(
            "--xattrs",
            "--xattrs",
        ),  # only the second includes rsync's own, such as `user.rsync.%stat`
        # SELinux labels belong to a node. With any such rule, rsync no longer skips `system.*`.
        *("--filter=-x security.selinux", "--filter=-x system.*"),
        *("--inplace", "--force", "--modify-window=-1", "--timeout=30", *selection),
        *(f"--rsh={_REMOTE_SHELL}", "--blocking-io", f"source::{_MODULE}/", "./"),
    ]


def find_error(exit_code: int, stderr: str, *, is_live: bool) -> SkepError | None:
    """Return the error of a run, if any. In a live pass, files may change or vanish."""
    if not exit_code:
        return None
    lines = [line for line in stderr.splitlines() if line.strip()]
    errors = {int(m[1]): line for line in reversed(lines) if (m := _ERROR_NUMBER.search(line))}
    if errors.keys() & {errno.ENOSPC, errno.EDQUOT}:
        return NoSpaceLeft("free some space on this node, or choose another node")
    lasting = [line for number, line in errors.items() if number not in _RACE_ERRORS | _LINK_ERRORS]
    if is_live and exit_code in _PARTIAL_EXIT_CODES and not lasting:
        return None
    reason = next(iter([*lasting, *lines]), "it gave no reason")[:_MAX_LINE_LENGTH]
    if not lasting and (exit_code in _CONNECTION_EXIT_CODES or exit_code > _SIGNAL_EXIT_CODE):
        return Unavailable(f"the copy was interrupted: {reason}")
    return Internal(f"rsync has failed with exit code {exit_code}: {reason}")
