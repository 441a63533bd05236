"""Machines in memory, for tests of the commands that work through ssh."""

from __future__ import annotations

from skep.api.errors import Unavailable
from skep.client.machines.core.destination import parse_destination
from skep.client.machines.core.facts import Login
from skep.client.machines.machine import ScriptFailed, ScriptResult


class NoDaemon:
    """The API of a machine whose daemon is not running."""

    def __getattr__(self, name):
        raise Unavailable("the daemon is not running")


class FakeMachine:
    """A machine with files, and with answers to scripts.

    answers:  maps a part of a script to its result: stdout, a ScriptResult, an exception, or a
              function of the script's arguments that returns one of these. The last match wins,
              and any other script succeeds without output.
    scripts:  each script that ran, with its arguments.
    """

    def __init__(self, destination="root@node1", api=None, login=None):
        self.destination = parse_destination(destination)
        self.login = login or Login(user=self.destination.user or "root")
        self.api = api or NoDaemon()
        self.files = {}
        self.answers = {}
        self.scripts = []

    def run(self, script, *arguments, stdin=b"", timeout_s=0, check=True):
        self.scripts.append((script, *arguments))
        answer = next((a for part, a in reversed(self.answers.items()) if part in script), "")
        answer = answer(*arguments) if callable(answer) else answer
        if isinstance(answer, BaseException):
            raise answer
        result = answer if isinstance(answer, ScriptResult) else ScriptResult(answer or "")
        if check and result.exit_code:
            raise ScriptFailed(self.destination, result)
        return result

    def read_file(self, path):
        return self.files.get(path)

    def write_file(self, path, content, mode=0o644):
        self.files[path] = content

    def upload(self, source, path, mode=0o644):
        self.files[path] = source.read_bytes()

    def download(self, path, target):
        if path not in self.files:
            raise ScriptFailed(self.destination, ScriptResult("", f"{path}: No such file", 1))
        target.write_bytes(self.files[path])


class FakeConnector:
    """Opens the given machines; all other destinations are unreachable."""

    def __init__(self, *machines):
        self.machines = {machine.destination: machine for machine in machines}

    def open(self, destination):
        if destination not in self.machines:
            raise Unavailable(f"cannot reach {destination} over ssh: Connection timed out")
        return self.machines[destination]
