"""A real sshd on a test host, and an `ssh` command that trusts it."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from tests.integration.cluster.host import Host
from tests.integration.cluster.lan import run
from tests.support.waiting import wait_until

SSHD = shutil.which("sshd") or shutil.which("sshd", path="/usr/sbin")
# sshd needs /run/sshd, which a private /run provides.
_ENTER = """
mount -t tmpfs tmpfs /run && mkdir /run/sshd || exit
for name in passwd group; do [ ! -e "$0/$name" ] || mount --bind "$0/$name" /etc/$name || exit; done
exec "$@"
"""


@contextmanager
def serve_ssh(
    host: Host, directory: Path, environment: Mapping[str, str], address: str = "127.0.0.1"
) -> Iterator[Path]:
    """Run sshd for sessions with this environment; yield a directory for the client's PATH.

    Its `ssh` reaches the server as `node1`, and as `stranger` with a key that the server lacks.
    Files `passwd` and `group` in the directory replace the system's, for the server only.
    """
    for name in ("host_key", "user_key", "stranger_key"):
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(directory / name))
    variables = " ".join(f"{name}={value}" for name, value in environment.items())
    (directory / "sshd_config").write_text(
        f"ListenAddress {address}\nHostKey {directory}/host_key\nPidFile none\nStrictModes no\n"
        f"AuthorizedKeysFile {directory}/user_key.pub\nAuthenticationMethods publickey\n"
        f"KexAlgorithms curve25519-sha256\nPermitUserRC no\nUsePAM yes\nSetEnv {variables}\n"
    )
    (directory / "known_hosts").write_text(f"{address} {(directory / 'host_key.pub').read_text()}")
    (directory / "ssh_config").write_text(
        f"Host node1\nIdentityFile {directory}/user_key\n"
        f"Host stranger\nIdentityFile {directory}/stranger_key\n"
        f"Host *\nHostName {address}\nIdentitiesOnly yes\nIdentityAgent none\nBatchMode yes\n"
        f"UserKnownHostsFile {directory}/known_hosts\n"
    )
    programs = directory / "bin"
    programs.mkdir()
    (programs / "ssh").write_text(
        f'#!/bin/sh\nexec {shutil.which("ssh")} -F {directory}/ssh_config "$@"\n'
    )
    (programs / "ssh").chmod(0o755)
    log = directory / "sshd.log"
    log.touch()
    command = [
        "nsenter", f"--net=/run/netns/{host.network.namespace(host.number)}",
        "unshare", "--mount", "--propagation=slave", "sh", "-c", _ENTER, str(directory),
        str(SSHD), "-D", "-f", str(directory / "sshd_config"), "-E", str(log),
    ]  # fmt: skip
    with subprocess.Popen(command) as server:
        try:
            wait_until(lambda: "Server listening" in log.read_text(), f"sshd; its log: {log}")
            yield programs
        finally:
            server.terminate()
