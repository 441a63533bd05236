"""Deploy a project of tests/data/projects, and compare its effects with those of Compose.

A project's file has the compose file, and after `---` these keys, all optional:

    name:      the compose file's name, by default docker-compose.yml
    files:     the project's other files; $HUB and $TAG in a Dockerfile are filled in
    ends:      the services that run once, each with the file in which it records its runs
    plan:      the words of each message, if the project cannot work as it is
    refused:   whether that plan ends with 1
    remedy:    the replacements in the compose file that those messages ask for
    warnings:  the words of each message that the deploys print

The projects share a cluster, so give each database's volume a name of its own. Otherwise the plan
takes one project for another that was renamed.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import yaml

from tests.integration.application.compose_model import ComposeModel
from tests.integration.application.stand_ins import PORT
from tests.integration.cluster.services import running_tasks, tasks
from tests.support.waiting import TIMEOUT_SCALE, wait_until

FOLDER = Path(__file__).parents[2] / "data/projects"
TAGS = ("1", "2")
_DOWNTIME = re.compile(r"Warning \(downtime\): .* the old one stops first, .*\n  Remedy: .*\n")
_NOTE = re.compile(r"^Note \(([-\w]+)\): (.*?): (.*)\n", re.MULTILINE)
_USUAL_NAMES = ("docker-compose.yml", "compose.yml")


class Project:
    """A project's folder on the laptop, and the data that its services must see."""

    def __init__(self, name, laptop, machines, registry):
        self.name, self.machines, self.registry = name, machines, registry
        self.manager, self.folder = machines[0], laptop / name
        self.text, _, notes = (FOLDER / f"{name}.yaml").read_text().partition("\n---\n")
        self.notes = yaml.safe_load(notes) or {}
        self.file_name = self.notes.get("name", _USUAL_NAMES[0])
        self.files, self.ends = self.notes.get("files", {}), self.notes.get("ends", {})
        self.shown_notes = []
        self.data = {f"project/{path}": content for path, content in self.files.items()}
        for path, content in {**self.files, self.file_name: self.text}.items():
            (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / path).write_text(content)
            (self.folder / path).chmod(0o755 if path.endswith(".sh") else 0o644)

    def check_plan(self):
        output = self._run_stack("plan", TAGS[0], exit_code=int(self.notes.get("refused", False)))
        _check_messages(_NOTE.sub("", output), self.notes["plan"])

    def apply_remedy(self):
        for old, new in self.notes["remedy"].items():
            assert old in self.text
            self.text = self.text.replace(old, new)
        (self.folder / self.file_name).write_text(self.text)

    def deploy(self, tag):
        """Deploy the images with this tag, and check that the project works."""
        messages = self._run_stack("deploy", tag)
        self.shown_notes += _NOTE.findall(messages)
        messages = _NOTE.sub("", messages)
        # Compose has these gaps too: it stops each container before it starts the next.
        messages = _DOWNTIME.sub("", messages) if tag != TAGS[0] else messages
        _check_messages(messages, self.notes.get("warnings", []))
        shell = {"HUB": self.registry.host, "TAG": tag}
        model = ComposeModel(self.name, self.text, self.files, shell)
        for name, record in self.ends.items():
            self._check_single_run(name, tag)
            if record:
                self.data[record] = f"{self.data.get(record, '')}{tag}\n"
        containers = {
            name: Container(self.machines, f"{self.name}_{name}")
            for name in model.services
            if name not in self.ends
        }
        for name, container in containers.items():
            self._write(container, model.list_mounts(name), f"{name}.{tag}")
        for name, container in containers.items():
            _check_variables(container, {**model.list_variables(name), "RELEASE": tag})
            self._check_files(container, model.list_mounts(name))
            _check_names(container, model.list_peers(name), containers)
            self._check_ports(container, model.list_ports(name))
            self._check_settings(container, model.list_mounts(name))
            for path in model.list_sockets(name):
                _check_socket(container, path, containers)

    def remove(self):
        self.manager.docker("stack", "rm", self.name, check=False)

    def _run_stack(self, command, tag, exit_code=0):
        """Run `skep stack` in the project's folder; return its messages."""
        for path, content in self.files.items():
            if path.endswith("Dockerfile"):
                text = content.replace("$HUB", self.registry.host).replace("$TAG", tag)
                (self.folder / path).write_text(text)
        flags = [] if self.file_name in _USUAL_NAMES else ["-c", self.file_name]
        result = subprocess.run(
            [Path(sys.executable).with_name("skep"), "stack", command, "--all-notes", *flags],
            cwd=self.folder,
            env={
                "PATH": os.environ["PATH"],
                "HOME": str(self.folder.parent / "home"),
                "DOCKER_HOST": self.manager.url,
                "HUB": self.registry.host,
                "TAG": tag,
            },
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=240 * TIMEOUT_SCALE,
            check=False,
        )
        assert result.returncode == exit_code, result.stdout + result.stderr
        return result.stderr

    def _check_single_run(self, name, tag):
        def list_states():
            return [
                task["Status"]["State"]
                for task in tasks(self.manager, f"{self.name}_{name}")
                if f":{tag}@" in task["Spec"]["ContainerSpec"]["Image"]
            ]

        _check_soon(list_states, ["complete"], f"the runs of {name}")

    def _write(self, container, mounts, file_name):
        """Write a file to each writable mount, except those of the project's own files."""
        commands = []
        for mount in mounts:
            has_files = any(_is_within(f"project/{path}", mount.source) for path in self.files)
            if not mount.is_read_only and not has_files:
                commands.append(f"printf {file_name} >{mount.target}/{file_name}")
                self.data[f"{mount.source}/{file_name}"] = file_name
        if commands:
            assert container.run(commands, user="root") == [""] * len(commands), container.service

    def _has_note(self, kind, name, words):
        return any(
            shown_kind == kind and name in names.split(", ") and words in text
            for shown_kind, names, text in self.shown_notes
        )

    def _check_settings(self, container, mounts):
        """Open the project's files for writing, as a settings page does. A refusal needs a note."""
        for mount in (mount for mount in mounts if not mount.is_read_only):
            paths = [f"project/{p}" for p in self.files if _is_within(f"project/{p}", mount.source)]
            targets = [shlex.quote(mount.target + p.removeprefix(mount.source)) for p in paths]
            errors = container.run([f"printf '' >>{target}" for target in targets], user="root")
            source = mount.source.replace("project", ".", 1)
            assert not any(errors) or self._has_note("settings", source, "read-only"), errors

    def _check_client_address(self, container, client, url):
        """Ask a service for its client's address. A wrong one needs a note."""
        answer = client.run("curl", "-fsm", "30", "--noproxy", "*", url)
        [seen] = re.findall(r"\d+(?:\.\d+){3}", answer)
        name = container.service.removeprefix(f"{self.name}_")
        has_note = self._has_note("address", name, "do not see the real address")
        assert seen == client.address or has_note, (url, seen)

    def _check_files(self, container, mounts):
        expected = {
            mount.target + path.removeprefix(mount.source): content
            for mount in mounts
            for path, content in self.data.items()
            if _is_within(path, mount.source)
        }
        contents = container.run([f"cat {shlex.quote(path)}" for path in expected])
        assert dict(zip(expected, contents, strict=True)) == expected, container.service

    def _check_ports(self, container, ports):
        """Ask each machine for each port, from another machine unless it is on loopback."""
        endpoint = self.manager.get(f"/services/{container.service}")["Endpoint"]
        published = {str(port["PublishedPort"]) for port in endpoint.get("Ports", [])}
        chosen = [port for port in published if int(port) >= 30000]
        for address, port in [(address, port or chosen.pop()) for address, port in ports]:
            for number, machine in enumerate(self.machines):
                client = machine if address else self.machines[number - 1]
                url = f"http://{address or machine.address}:{port}/hostname"
                curl = ("curl", "-sm", "5", "--noproxy", "*", url)
                _check_soon(
                    lambda client=client, curl=curl: client.run(*curl, check=False).strip(),
                    container.hostname,
                    url,
                )
                if not address:
                    url = url.replace("/hostname", "/cgi-bin/client")
                    self._check_client_address(container, client, url)


class Container:
    """The container of a service's only task."""

    def __init__(self, machines, service):
        [task] = running_tasks(machines[0], service)
        node = machines[0].get(f"/nodes/{task['NodeID']}")["Description"]["Hostname"]
        self.service, self.id = service, task["Status"]["ContainerStatus"]["ContainerID"]
        self.machine = next(machine for machine in machines if machine.hostname == node)
        self.hostname = self.machine.get(f"/containers/{self.id}/json")["Config"]["Hostname"]

    def run(self, commands, user=""):
        """Run shell commands; return the output and errors of each."""
        if not commands:
            return []
        script = "".join(f"{{ {command}; }} 2>&1; printf '\\0'\n" for command in commands)
        return self.execute(["sh", "-c", script], user).split("\0")[:-1]

    def execute(self, arguments, user=""):
        # On a busy machine, docker-py loses output that it reads together with the headers.
        return self.machine.docker("exec", f"--user={user}", self.id, *arguments).stdout


def _check_messages(output, expected):
    """Check that each message has some expected words, and that all the words occur."""
    messages = re.findall(r"^\S.*(?:\n  Remedy.*)?", output, re.MULTILINE)
    assert [text for text in messages if not any(words in text for words in expected)] == [], output
    assert [words for words in expected if words not in output] == [], output


def _check_socket(container, path, containers):
    """List the containers as a proxy does, and expect all of the project."""
    answer = container.execute(
        ["curl", "-fs", "--unix-socket", path, "localhost/containers/json"], "root"
    )
    listed_ids = {entry["Id"] for entry in json.loads(answer)}
    assert [name for name, other in containers.items() if other.id not in listed_ids] == []


def _check_variables(container, expected):
    output = container.execute(["env"])  # a shell would drop names with a dot
    actual = dict(line.split("=", 1) for line in output.splitlines())
    assert {key: actual.get(key) for key in expected} == expected, container.service


def _check_names(container, peers, containers):
    expected = {
        alias: {containers[name].hostname for name in names}
        for alias, names in peers.items()
        if names <= containers.keys()
    }

    def list_wrong_answers():
        commands = [f"timeout 5 wget -qO- http://{alias}:{PORT}/hostname" for alias in expected]
        answers = zip(expected, container.run(commands), strict=True)
        return {alias: text for alias, text in answers if text.strip() not in expected[alias]}

    _check_soon(list_wrong_answers, {}, f"the peers of {container.service}")


def _check_soon(read, expected, what):
    """Wait for a value, since nodes learn of a change one by one; fail with the last value."""
    with suppress(AssertionError):
        wait_until(lambda: read() == expected, what)
        return
    assert read() == expected, what


def _is_within(path, folder):
    return f"{path}/".startswith(f"{folder}/")
