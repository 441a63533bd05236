"""Run the test plugins of tests/clients/jobs/plugins, as legacy or as managed plugins."""

import json
import os
import shutil
import socket
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

from tests.support.programs import require_program
from tests.support.waiting import wait_until


def get_plugin_directory(node):
    """Return the directory of sockets and spec files that only this node searches."""
    directory = node.root / "exec/plugins"
    directory.mkdir(parents=True, exist_ok=True)
    return directory


def is_listening(path):
    with socket.socket(socket.AF_UNIX) as client:
        return client.connect_ex(str(path)) == 0


@contextmanager
def run_legacy_plugin(node, name, kind, *args, env=None, prefix=()):
    """Run a kind as a legacy plugin of one node, and yield its process.

    `prefix` precedes the command, for example to enter the node's network namespace.
    """
    path = get_plugin_directory(node) / f"{name}.sock"
    command = [*prefix, require_program("plugins"), kind, *args]
    variables = {**os.environ, **(env or {}), "PLUGIN_SOCKET": str(path)}
    with subprocess.Popen(command, env=variables) as process:
        try:
            wait_until(lambda: process.poll() is not None or is_listening(path), f"plugin {name}")
            assert process.poll() is None
            yield process
        finally:
            process.kill()
            path.unlink(missing_ok=True)


def pack_plugin(directory, kind, *capabilities, program=None, **config):
    """Write the input of `docker plugin create`; `config` replaces keys of config.json.

    The static `program` becomes /plugin, and must listen on /run/docker/plugins/plugin.sock.
    """
    (directory / "rootfs").mkdir(parents=True, exist_ok=True)
    shutil.copy(program or require_program("plugins"), directory / "rootfs/plugin")
    types = [f"docker.{capability.lower()}/1.0" for capability in capabilities]
    defaults = {
        "description": f"Test plugin: {kind}",
        "entrypoint": ["/plugin", kind],
        "interface": {"socket": "plugin.sock", "types": types},
    }
    (directory / "config.json").write_text(json.dumps(defaults | config))
    return directory


def create_plugin(node, name, kind, *capabilities, **config):
    """Create a managed plugin, which is disabled. The arguments are those of `pack_plugin`."""
    with tempfile.TemporaryDirectory() as directory:
        pack_plugin(Path(directory), kind, *capabilities, **config)
        node.docker("plugin", "create", name, directory)


@contextmanager
def run_managed_plugin(node, name, kind, *capabilities, **config):
    """Create and enable a managed plugin, and remove it afterwards."""
    create_plugin(node, name, kind, *capabilities, **config)
    try:
        node.docker("plugin", "enable", name)
        yield
    finally:
        node.revive()
        node.docker("plugin", "rm", "--force", name, check=False)


def install_csi_plugin(host, directory):
    """Run the driver of tests/clients/jobs/csi as `disks`, with its volumes in a directory."""
    variables = {
        "STORAGE": "/storage",
        "NODE": host.hostname,
        "CSI_ENDPOINT": "/run/docker/plugins/plugin.sock",
    }
    create_plugin(
        host,
        "disks",
        "csi",
        "csicontroller",
        "csinode",
        program=require_program("csi"),
        env=[{"name": name, "value": value} for name, value in variables.items()],
        mounts=[
            {
                "type": "bind",
                "source": str(directory),
                "destination": "/storage",
                "options": ["rbind"],
            }
        ],
        linux={"capabilities": ["CAP_SYS_ADMIN"]},
        network={"type": "host"},
        propagatedMount="/data/published",
    )
    host.docker("plugin", "enable", "disks")
