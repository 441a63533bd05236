"""The operator's folder with the compose file and the secrets, and the commands run in it."""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.support.waiting import TIMEOUT_SCALE

_TIMEOUT_S = 2000
_POLL_S = 0.5
_WATCH_S = 10
_PREVIEW = """
services:
  web:
    ports: !reset []
    x-skep: {http: {host: "${SKEP_ENV}.HOST"}}
"""


@dataclass(frozen=True)
class Command:
    """A command that has ended."""

    line: str
    exit_code: int
    output: str

    def __str__(self):
        return f"$ {self.line}\n{self.output}[exit code {self.exit_code}]"


class Project:
    """`version` is the tag that a deploy takes, and `commands` has all that `run` has run."""

    def __init__(self, application, cluster, folder):
        self.application, self.cluster, self.folder = application, cluster, folder
        self.version = application.versions[0]
        self.environment = ""
        self.commands = []
        shutil.copy(application.folder / "compose.yaml", folder)
        self.write_secrets("secrets", "first-password-of-the-database")

    def write_secrets(self, folder, password):
        (self.folder / folder).mkdir(exist_ok=True)
        for name, value in self.application.secrets.items():
            (self.folder / folder / name).write_text(value.format(password=password))

    def change_password(self, password):
        """Write the database's new password into each file that has it."""
        for name, value in self.application.secrets.items():
            if "{password}" in value:
                (self.folder / "secrets" / name).write_text(value.format(password=password))

    @contextmanager
    def edit(self):
        """Yield the compose file's content, and save it."""
        path = self.folder / "compose.yaml"
        # A service that shares an anchor with another must not change with it.
        compose = yaml.safe_load(yaml.dump(yaml.safe_load(path.read_text()), Dumper=_Unshared))
        yield compose
        path.write_text(yaml.safe_dump(compose))

    def declare_previews(self, host):
        """Add what the guide "Preview a branch" shows. A preview has its own database password."""
        self.write_secrets("preview-secrets", "password-of-the-previews")
        secrets = {name: {"file": f"preview-secrets/{name}"} for name in self.application.secrets}
        overlay = _PREVIEW.replace("HOST", host) + yaml.safe_dump({"secrets": secrets})
        (self.folder / "preview.yaml").write_text(overlay)
        environments = {
            "production": {"stack": self.application.name},
            "pr-*": {"overlay": "preview.yaml", "ttl": "3d"},
        }
        with self.edit() as compose:
            compose["x-skep"] = {"environments": environments}
        self.environment = "production"

    def save(self):
        """Return the present files and version, for `restore`."""
        files = [self.folder / "compose.yaml", *(self.folder / "secrets").iterdir()]
        return self.version, self.environment, {path: path.read_text() for path in files}

    def restore(self, saved):
        self.version, self.environment, files = saved
        for path, text in files.items():
            path.write_text(text)

    def run(self, line):
        """Run a command. If it waits for a canary's promotion, watch a while, and promote."""
        with tempfile.NamedTemporaryFile("a") as file, self._start(line, file) as process:
            output, hints = Path(file.name), 0
            deadline_s = time.monotonic() + _TIMEOUT_S * TIMEOUT_SCALE
            while not _has_ended(process, _POLL_S):
                if time.monotonic() > deadline_s:
                    process.kill()
                elif (count := output.read_text().count("`skep promote")) > hints:
                    hints = count
                    if not _has_ended(process, _WATCH_S):
                        self.run("skep promote")
            self.commands.append(Command(line, process.returncode, output.read_text()))
        return self.commands[-1]

    def ask(self, line):
        """Run a command that only the test needs, and leave it out of `commands`."""
        self.run(line)
        return self.commands.pop()

    def execute(self, line):
        """Run one of the application's own commands in its web server; return the output."""
        command = self.ask(f"skep exec web {line}")
        assert not command.exit_code, str(command)
        return command.output

    def _start(self, line, output):
        variables = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "DOCKER_HOST": self.cluster.running[0].url,
            "DOCKER_CONFIG": str(self.folder / ".docker"),
            "VERSION": self.version,
            "DOMAIN": f"{self.application.name}.example.com",
            "SKEP_ENV": self.environment,
        }
        return subprocess.Popen(
            ["nsenter", f"--net={self.cluster.netns}", "bash", "-c", line],
            cwd=self.folder,
            env=os.environ | variables,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )


class _Unshared(yaml.SafeDumper):
    def ignore_aliases(self, _data):
        return True


def _has_ended(process, timeout_s):
    with suppress(subprocess.TimeoutExpired):
        process.wait(timeout_s)
    return process.returncode is not None
