"""Search a swarm's answers, logs and files for planted secrets."""

from __future__ import annotations

import base64
import hashlib
import re
import secrets
import subprocess

from skep.api.access.operation import Transfer
from skep.api.access.table import OPERATIONS
from skep.api.errors import SkepError
from skep.client.connection.api_client import connect_socket
from tests.integration.cluster.lan import run
from tests.manual import shell
from tests.support.secret_plugin import VALUE_PREFIX

# A valid identifier, so that the error of a template would quote all of it.
PLANTED = f"planted{secrets.token_hex(12)}"
METRICS = "127.0.0.1:9323"
# These ask a registry, or exist to show the unlock key.
SKIPPED_PATHS = ("/images/search", "/distribution/", "/plugins/", "/swarm/unlockkey")


class Investigation:
    """The values that must stay secret, and all the text that the cluster has answered with."""

    def __init__(self, hosts):
        self.hosts = hosts
        self.values = {PLANTED, VALUE_PREFIX}
        self.answers = []

    def run(self, commands, exit_code=0):
        self.answers.append(shell.run(self.hosts[1], commands, exit_code))

    def write(self, name, content):
        """Write a user's file, and remember its content as a value."""
        (shell.home(self.hosts[1]) / name).write_text(content)
        if PLANTED in content:
            self.values.add(content)

    def learn_values(self):
        """Read the values that only tasks and nodes know, from their memory."""
        script = (
            "cd /run/secrets; for f in generated leased ../identity/token; do cat $f; echo; done"
        )
        for host in self.hosts:
            container = host.docker("ps", "-qf", "name=shop_reloaded").stdout.split()[0]
            values = host.docker("exec", container, "sh", "-c", script).stdout.split()
            tokens = run("grep", "-rhoaE", r"hvs\.[A-Za-z0-9_-]+", f"{host.root}/exec/credentials")
            assert len(values) == 3
            self.values.update(values, tokens.split())

    def call_reading_operations(self, host):
        for path in _list_paths(host, self.hosts[0]):
            try:
                with connect_socket(host.socket).open("GET", path) as response:
                    self.answers.append(response.read().decode(errors="replace"))
            except SkepError as error:
                self.answers.append(error.message)

    def collect_answers(self):
        """Call every reading operation of the API for every object, on every node."""
        for host in self.hosts:
            self.call_reading_operations(host)
            self.answers += [
                host.docker("events", "--since=0", "--until=0s", "--format={{json .}}").stdout,
                host.run("busybox", "wget", "-qO-", f"http://{METRICS}/metrics"),
                host.skep("doctor", check=False),
            ]
        self.answers.append(run("ps", "-eww", "-o", "args"))
        self.run(
            "skep status || true; skep events --since 1h --no-follow --format json; "
            "docker service logs shop_restarted; docker stack ps --no-trunc shop"
        )

    def find_leaks(self, *, with_tmpfs=False):
        """Return the answers and the files that contain a value, in any common encoding."""
        needles = {needle for value in self.values for needle in _encode(value.encode())}
        leaks = [
            answer[max(answer.index(needle) - 200, 0) :][:400]
            for answer in self.answers
            for needle in needles
            if needle in answer
        ]
        patterns = shell.home(self.hosts[0]) / "patterns"
        patterns.write_text("\n".join(needles))
        command = ["find", *(str(host.root) for host in self.hosts)]
        command += [] if with_tmpfs else ["-xdev"]
        command += [
            "-name",
            "home",
            "-prune",
            "-o",
            "-name",
            "merged",
            "-prune",
            "-o",
            "-type",
            "f",
        ]
        command += ["-exec", "grep", "-lsFf", str(patterns), "{}", "+"]
        files = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        return leaks + files.split()


def _encode(value):
    """Yield a value as text, in hex, as its hash, and in base64 at each of the three offsets."""
    yield from (value.decode().partition("\0")[0], value.hex(), hashlib.sha256(value).hexdigest())
    for offset in range(3):
        part = value[offset:]
        yield base64.b64encode(part[: len(part) // 3 * 3]).decode()


def _list_paths(host, manager):
    ids = {
        kind: [item["ID"] for item in manager.get(f"/{kind}")]
        for kind in ("secrets", "services", "tasks", "nodes")
    }
    ids["containers"] = host.docker("ps", "-aq").stdout.split()
    ids["images"] = host.docker("images", "-aq").stdout.split()
    ids["stacks"] = ["shop"]
    for operation in OPERATIONS:
        path = operation.path
        is_read = operation.method == "GET" and operation.transfer is Transfer.BUFFERED
        if is_read and not path.startswith(SKIPPED_PATHS):
            targets = ids.get(path.split("/")[1], []) if "{" in path else [""]
            yield from (re.sub(r"\{.*\}", target, path) for target in targets)
