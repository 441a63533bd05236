"""A real sshd that serves only SFTP, on loopback or on the LAN of a test cluster."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.integration.cluster.lan import Lan, run
from tests.integration.cluster.sshd import SSHD
from tests.support.s3_server import PASSWORD
from tests.support.vault_server import choose_server_address
from tests.support.waiting import wait_until

# sshd needs /run/sshd, which a private /run provides.
_ENTER = 'mount -t tmpfs tmpfs /run && mkdir /run/sshd && exec "$@"'


@dataclass
class SftpServer:
    """A server with the key `host_key`, which accepts `user_key` and refuses `other_key`."""

    work_dir: Path
    ip: str
    port: int

    def build_secret(self, user_key: str = "user_key", host_key: str = "host_key") -> str:
        """Return the content of a repository's secret."""
        return (
            f"RESTIC_REPOSITORY=sftp://root@{self.ip}:{self.port}/{self.work_dir}/repository\n"
            f"RESTIC_PASSWORD={PASSWORD}\n{(self.work_dir / user_key).read_text()}"
            f"[{self.ip}]:{self.port} {(self.work_dir / f'{host_key}.pub').read_text()}"
        )


@contextmanager
def run_sftp(lan: Lan | None = None) -> Iterator[SftpServer]:
    """Run an SFTP server on a LAN (`swarm[0].network`), or else on loopback."""
    if SSHD is None:
        pytest.skip("needs sshd")
    ip, port, enter = choose_server_address(lan, 2222)
    with tempfile.TemporaryDirectory(prefix="sftp-") as work_dir:
        for name in ("host_key", "user_key", "other_key"):
            run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", f"{work_dir}/{name}")
        config, log = Path(work_dir, "sshd_config"), Path(work_dir, "sshd.log")
        config.write_text(
            f"ListenAddress {ip}:{port}\nHostKey {work_dir}/host_key\nPidFile none\n"
            f"AuthorizedKeysFile {work_dir}/user_key.pub\nAuthenticationMethods publickey\n"
            "StrictModes no\nUsePAM yes\nKexAlgorithms curve25519-sha256\nDisableForwarding yes\n"
            "Subsystem sftp internal-sftp\nForceCommand internal-sftp\n"
        )
        log.touch()
        private_run = ("unshare", "--mount", "--propagation=slave", "sh", "-c", _ENTER, "sh")
        with subprocess.Popen([*enter, *private_run, SSHD, "-D", "-f", config, "-E", log]) as sshd:
            try:
                wait_until(lambda: "Server listening" in log.read_text(), f"sshd; its log: {log}")
                yield SftpServer(Path(work_dir), ip, port)
            finally:
                sshd.terminate()
