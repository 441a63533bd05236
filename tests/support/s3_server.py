"""A real S3 server, `rclone serve s3`, on loopback or on the LAN of a test cluster."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.integration.cluster.lan import Lan
from tests.support.certificates import make_certificates
from tests.support.programs import require_program
from tests.support.vault_server import choose_server_address
from tests.support.waiting import wait_until

ACCESS_KEY = "test-access-key"
SECRET_KEY = "test-secret-key"
PASSWORD = "test-repository-password"


@dataclass
class S3Server:
    """An S3 server. `enter` is the command that enters its network namespace."""

    work_dir: Path
    ip: str
    port: int
    enter: Sequence[str] = ()
    has_tls: bool = False
    _process: subprocess.Popen | None = None

    @property
    def url(self) -> str:
        """The URL for clients."""
        return f"{'https' if self.has_tls else 'http'}://{self.ip}:{self.port}"

    @property
    def buckets(self) -> Path:
        """The directory with a folder for each bucket; each is also a local restic repository."""
        return self.work_dir / "buckets"

    def get_variables(self, bucket: str = "backups") -> dict[str, str]:
        """Return restic's variables for a repository in a bucket, which restic creates."""
        return {
            "RESTIC_REPOSITORY": f"s3:{self.url}/{bucket}",
            "RESTIC_PASSWORD": PASSWORD,
            "AWS_ACCESS_KEY_ID": ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
        }

    def build_secret(self, bucket: str = "backups", **variables: str) -> str:
        """Return the content of a repository's secret, with more variables or other values."""
        pairs = (self.get_variables(bucket) | variables).items()
        ca = (self.work_dir / "ca.pem").read_text() if self.has_tls else ""
        return "".join(f"{name}={value}\n" for name, value in pairs) + ca

    def run_restic(self, *arguments: str, bucket: str = "backups") -> str:
        """Run plain restic on a bucket's files; return its output. Restart after a change."""
        variables = {"RESTIC_REPOSITORY": str(self.buckets / bucket), "RESTIC_PASSWORD": PASSWORD}
        command = [shutil.which("restic"), "--no-cache", *arguments]
        return subprocess.check_output(command, env=variables, text=True)

    def start(self) -> None:
        """Start the server, with the data that it had before."""
        self.buckets.mkdir(exist_ok=True)
        flags = [f"--addr={self.ip}:{self.port}", f"--auth-key={ACCESS_KEY},{SECRET_KEY}"]
        flags += ["--config=", "--etag-hash=", "--no-cleanup"]
        if self.has_tls:
            if not (self.work_dir / "ca.pem").exists():
                make_certificates(self.work_dir, self.ip)
            flags += ["--cert=server.pem", "--key=server-key.pem"]
        log_path = self.work_dir / "s3.log"
        with log_path.open("wb") as log:
            self._process = subprocess.Popen(
                [*self.enter, require_program("rclone"), "serve", "s3", *flags, self.buckets],
                cwd=self.work_dir,
                env={"PATH": "/usr/bin:/bin", "HOME": str(self.work_dir)},
                stdout=log,
                stderr=log,
            )

        def is_listening() -> bool:
            assert self._process.poll() is None, log_path.read_text()
            return "Starting s3 server" in log_path.read_text()

        wait_until(is_listening, "the S3 server", 60)

    def restart(self) -> None:
        """Make the server see changes of its files, since it caches directories."""
        self.stop()
        self.start()

    def delete_bucket(self, bucket: str = "backups") -> None:
        """Delete a bucket's files."""
        shutil.rmtree(self.buckets / bucket)
        self.restart()

    def stop(self) -> None:
        """Kill the server."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None


@contextmanager
def run_s3(lan: Lan | None = None, *, has_tls: bool = False) -> Iterator[S3Server]:
    """Run an empty S3 server on a LAN (`swarm[0].network`), or else on loopback."""
    require_program("rclone")
    if shutil.which("restic") is None:
        pytest.skip("needs restic")
    with tempfile.TemporaryDirectory(prefix="s3-") as work_dir:
        server = S3Server(Path(work_dir), *choose_server_address(lan, 9000), has_tls)
        try:
            server.start()
            yield server
        finally:
            server.stop()
