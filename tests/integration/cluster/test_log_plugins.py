"""Log driver plugins, legacy and managed, for containers and services."""

from __future__ import annotations

import json
import time

import pytest

from tests.manual import shell
from tests.manual.pages import example
from tests.support.go_plugins import run_legacy_plugin, run_managed_plugin
from tests.support.waiting import wait_until

HOSTS = 1


class Recording:
    """The calls and entries that the test plugin has received."""

    def __init__(self, path):
        self.path = path

    def select(self, key):
        events = map(json.loads, self.path.read_text().split("\n")[:-1])
        return [event for event in events if key in event]

    def list(self, key):
        return [event[key] for event in self.select(key)]

    def wait_for(self, key, value):
        wait_until(lambda: value in self.list(key), f"{value} in the plugin", 60)


@pytest.fixture
def host(swarm):
    yield swarm[0]
    swarm[0].revive()
    swarm[0].remove_containers()


@pytest.fixture
def recording(tmp_path):
    return Recording(tmp_path / "events")


@pytest.fixture
def shipper(host, recording):
    with run_legacy_plugin(host, "shipper", "log", recording.path) as process:
        yield process


def print_line(host, text):
    host.docker("exec", "idle", "sh", "-c", f"echo {text} > /proc/1/fd/1")


def test_plugin_gets_one_stream_and_docker_logs_works(host, shipper, recording):
    before_ns = time.time_ns()

    assert shell.run(host, example("logging.md", "plugin")) == "hello\nhello\n"

    recording.wait_for("Call", "StopLogging")
    (start, stop), [entry] = recording.select("Call"), recording.select("Line")
    assert (start["File"], start["Info"]["Config"]) == (stop["File"], {"site": "berlin"})
    assert (entry["Name"], entry["Source"], entry["Line"]) == ("/greeter", "stdout", "hello")
    assert before_ns < entry["Time"] < time.time_ns()


def test_long_line_arrives_in_parts_before_removal(host, shipper, recording):
    host.docker("run", "--rm", "--log-driver=shipper", "busybox", "printf", "%20000s\\n", "x")

    wait_until(lambda: len(recording.list("Line")) == 2, "both parts")
    assert [*map(len, recording.list("Line"))] == [16384, 3616]
    assert [(part["1"], part["3"]) for part in recording.list("Metadata")] == [(0, 1), (1, 2)]


@pytest.mark.parametrize(
    ("option", "command", "message"),
    [
        ("refuse=no url", "true", "plugin shipper: LogDriver.StartLogging: no url"),
        ("a=b", "nosuch", "executable file not found"),
    ],
)
def test_failed_start_leaves_no_stream(host, shipper, option, command, message):
    flags = ("--name=failed", "--log-driver=shipper", f"--log-opt={option}")

    result = host.docker("run", *flags, "busybox", command, check=False)

    assert message in result.stderr
    assert [*host.root.glob(f"exec/logging/{host.inspect('failed')['Id']}*")] == []


def test_restarted_plugin_gets_the_lines_that_it_missed(host, shipper, recording):
    host.docker("run", "-d", "--name=idle", "--log-driver=shipper", "busybox", "sleep", "600")
    print_line(host, "one")
    recording.wait_for("Line", "one")
    shipper.kill()
    shipper.wait()
    print_line(host, "two")

    with run_legacy_plugin(host, "shipper", "log", recording.path):
        recording.wait_for("Line", "two")

    assert recording.list("Line") == ["one", "two"]


def test_managed_plugin_serves_services_and_default_across_kill(host, recording):
    mount = {"type": "bind", "source": str(recording.path.parent), "destination": "/out"}
    config = {
        "entrypoint": ["/plugin", "log", "/out/events"],
        "mounts": [{**mount, "options": ["rbind"]}],
    }
    with run_managed_plugin(host, "managed", "log", "logdriver", **config):
        host.docker(
            "service", "create", "-d", "--no-resolve-image", "--restart-condition=none",
            "--name=web", "--log-driver=managed", "busybox", "echo", "task",
        )  # fmt: skip
        recording.wait_for("Line", "task")
        assert host.docker("service", "logs", "--raw", "web").stdout == "task\n"
        host.docker("run", "-d", "--name=idle", "--log-driver=managed", "busybox", "sleep", "600")
        host.crash()
        host.flags = [*host.flags, "--log-driver=managed"]
        host.start()

        print_line(host, "resumed")
        recording.wait_for("Line", "resumed")
        host.docker("run", "--rm", "busybox", "echo", "default")
        recording.wait_for("Line", "default")

        assert recording.list("Line") == ["task", "resumed", "default"]
        assert "in use" in host.docker("plugin", "disable", "managed", check=False).stderr
        host.docker("rm", "-f", "idle")
        wait_until(
            lambda: host.docker("plugin", "disable", "managed", check=False).returncode == 0,
            "the release of the plugin",
        )
        assert sorted(recording.list("Call")) == ["StartLogging"] * 4 + ["StopLogging"] * 4
