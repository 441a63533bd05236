"""Managed plugins under runc, with a real registry and the docker command."""

import io
import json
import os
import shutil
import signal
import tarfile
import time
from pathlib import Path

import pytest

from agent.startup.systemd import STOP_MARKER
from tests.integration.cluster.docker_host import DOCKER_26, DockerHost
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.lan_registry import reload_daemon, run_lan_registry
from tests.integration.node.images import BUSYBOX, busybox_archive
from tests.manual.pages import example
from tests.manual.shell import home, run
from tests.support.go_plugins import create_plugin, is_listening, pack_plugin, run_managed_plugin
from tests.support.signing import Cosign
from tests.support.waiting import wait_until

GRANT = "--grant-all-permissions"


@pytest.fixture(scope="module")
def shared_host():
    with hosts_on_a_lan(1) as (host,):
        host.start()
        yield host


@pytest.fixture(scope="module")
def registry(shared_host):
    with run_lan_registry([shared_host]) as registry:
        yield registry


@pytest.fixture
def host(shared_host, registry):
    """Yield the host; afterwards, check that removing its plugins leaves nothing."""
    host = shared_host
    yield host
    host.revive()
    reload_daemon(host, {"insecure-registries": [registry.host]})
    if ids := [plugin["Id"] for plugin in host.get("/plugins")]:
        host.docker("plugin", "rm", "--force", *ids)
    assert [mount for mount in host.mounts() if "/plugins/" in mount] == []
    assert [*host.root.glob("data/plugins/*/*"), *host.root.glob("exec/managed/*/*/*")] == []


def create_script(host, directory, name, script, **config):
    """Create a plugin that runs a shell script before it serves."""
    entrypoint = ["/busybox", "sh", "-ec", f"{script}\nexec /plugin secret", "-"]
    pack_plugin(directory, "secret", "secretprovider", entrypoint=entrypoint, **config)
    shutil.copy(BUSYBOX, directory / "rootfs/busybox")
    host.docker("plugin", "create", name, str(directory))
    return host.get(f"/plugins/{name}/json")["Id"]


def read_pid(host, plugin_id):
    return int((host.root / f"exec/managed/containers/{plugin_id}/pid").read_text())


def refuse(host, *args):
    result = host.docker(*args, check=False)
    assert result.returncode != 0
    return result.stderr


def push_layers(registry, name, *layers):
    """Push a plugin as another builder might. Each layer maps names to contents."""

    def push(media_type, content):
        digest = registry.local.push_blob(name, content)
        return {
            "mediaType": f"application/vnd.{media_type}",
            "digest": digest,
            "size": len(content),
        }

    def pack(files):
        with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w") as tar:
            for path, content in files.items():
                member = tarfile.TarInfo(path)
                member.size, member.mode = len(content), 0o755
                tar.addfile(member, io.BytesIO(content))
        return buffer.getvalue()

    config = {
        "entrypoint": ["/busybox", "sh", "-c", "echo *.txt; exit 3"],
        "interface": {"socket": "a.sock"},
        "pidhost": True,
    }
    manifest = {
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": push("docker.plugin.v1+json", json.dumps(config).encode()),
        "layers": [push("oci.image.layer.v1.tar", pack(files)) for files in layers],
    }
    registry.local.push_manifest(
        name, "latest", json.dumps(manifest).encode(), manifest["mediaType"]
    )
    return f"{registry.host}/{name}", manifest


def test_manual_creates_installs_upgrades_and_removes_a_plugin(host, registry):
    directory = pack_plugin(home(host) / "keeper", "secret")
    (directory / "config.json").write_text(example("plugins.md", "config.json"))
    run(host, example("plugins.md", "create", registry.names))
    run(host, example("plugins.md", "create", registry.names | {"keeper:1": "keeper:2"}))

    asked = host.docker(
        "plugin",
        "install",
        "--alias=x",
        f"{registry.host}/acme/keeper:1",
        stdin=b"n\n",
        check=False,
    )
    assert "network: [host]" in asked.stdout
    assert "keeper:latest" in run(host, example("plugins.md", "install", registry.names))
    assert host.get("/containers/json?all=1") == []
    assert "keeper" not in host.docker("images", "-a").stdout
    run(host, example("plugins.md", "upgrade", registry.names))
    plugin = host.get("/plugins/keeper/json")
    assert plugin["PluginReference"] == f"{registry.host}/acme/keeper:2"
    assert "PREFIX=test-\0" in Path(f"/proc/{read_pid(host, plugin['Id'])}/environ").read_text()
    assert "serving" in run(
        host, example("plugins.md", "log", {"/var/lib/skep": f"{host.root}/data"})
    )
    run(host, example("plugins.md", "remove"))

    events = host.docker(
        "events",
        "--since=1",
        f"--until={time.time()}",
        "-f",
        "plugin=keeper",
        "--format={{.Action}}",
    )
    assert events.stdout.split() == ["pull", "enable", "disable"] * 2 + ["remove"]


def test_propagated_mount_survives_an_upgrade_and_removal_spares_mounted_data(
    host, registry, tmp_path
):
    name, storage = f"{registry.host}/mounter", tmp_path / "storage"
    storage.mkdir()
    (storage / "file").write_text("precious")
    script = (
        "test -c /dev/fuse; echo $1 >> /data/starts; mkdir -p /data/v; mount --bind /in /data/v"
    )
    plugin_id = create_script(
        host, tmp_path / "plugin", name, script,
        propagatedMount="/data",
        args={"name": "args", "settable": ["value"]},
        mounts=[{"name": "in", "destination": "/in", "type": "bind", "settable": ["source"]}],
        linux={"capabilities": ["CAP_SYS_ADMIN"], "devices": [{"path": "/dev/fuse"}]},
    )  # fmt: skip
    propagated = host.root / f"data/plugins/{plugin_id}/propagated-mount"
    assert "set in.source" in refuse(host, "plugin", "enable", name)
    host.docker("plugin", "set", name, f"in.source={storage}", "args=hello")

    for command in (["enable"], ["push"], ["disable"], ["upgrade", GRANT], ["enable"]):
        host.docker("plugin", *command, name)

    assert (propagated / "starts").read_text() == "hello\nhello\n"
    assert (propagated / "v/file").read_text() == "precious"
    host.docker("plugin", "rm", "--force", name)
    assert (storage / "file").read_text() == "precious"


def test_plugin_survives_its_crash_a_daemon_crash_and_a_reboot(host, tmp_path):
    config = {"propagatedMount": "/data", "linux": {"allowAllDevices": True}}
    plugin_id = create_script(host, tmp_path, "tough", "echo >> /data/starts", **config)
    starts = host.root / f"data/plugins/{plugin_id}/propagated-mount/starts"
    socket = host.root / f"exec/managed/{plugin_id[:12]}/plugin.sock"
    host.docker("plugin", "enable", "tough")
    pid = read_pid(host, plugin_id)

    host.crash()
    host.start()
    assert read_pid(host, plugin_id) == pid

    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: starts.read_text() == "\n\n" and is_listening(socket), "the restart")

    (host.root / "exec" / STOP_MARKER).touch()
    host.stop()
    assert not is_listening(socket)
    assert [mount for mount in host.mounts() if "/plugins/" in mount] == []
    (host.root / "exec" / STOP_MARKER).unlink(missing_ok=True)
    shutil.rmtree(host.root / "exec/managed")
    host.start()
    wait_until(lambda: is_listening(socket), "the start after the reboot")


def test_failed_enable_shows_the_output_of_a_plugin_with_several_layers(host, registry):
    base = {"busybox": BUSYBOX.read_bytes(), "old.txt": b""}
    name, _ = push_layers(registry, "layers", base, {".wh.old.txt": b"", "new.txt": b""})
    host.docker("plugin", "install", GRANT, "--disable", name)

    message = refuse(host, "plugin", "enable", name)

    assert "exited with code 3" in message
    assert message.endswith("ends with: new.txt\n")


def test_refused_installations_leave_nothing(host, registry, tmp_path):
    name, manifest = push_layers(registry, "corrupt", {"file": b"corrupt"})
    blob = registry.local.blob_file(manifest["layers"][0]["digest"])
    blob.write_bytes(blob.read_bytes().replace(b"corrupt", b"CORRUPT"))
    (tmp_path / "config.json").write_text("{}")

    with pytest.raises(OSError, match="incorrect privileges: the plugin also needs host pid"):
        host.api().api.pull_plugin(name, [])
    assert "digest" in refuse(host, "plugin", "install", GRANT, name)
    assert "files in rootfs/" in refuse(host, "plugin", "create", "empty", str(tmp_path))
    assert host.get("/plugins") == []


def test_trust_policy_admits_only_signed_plugins(host, registry, tmp_path):
    name, _ = push_layers(registry, "shop/signed", {"file": b""})
    cosign, policy = Cosign(tmp_path), tmp_path / "trust.yaml"
    (tmp_path / "cosign.pub").write_text(cosign.public_key)
    policy.write_text(example("sign-images.md", "trust.yaml", registry.names))
    reload_daemon(host, {"insecure-registries": [registry.host], "trust-policy": str(policy)})

    assert "no signature was found" in refuse(host, "plugin", "install", GRANT, name)
    with pytest.raises(AssertionError, match="not pulled from a registry"):
        create_plugin(host, name, "secret")
    cosign.sign(f"{registry.local.host}/shop/signed:latest")
    host.docker("plugin", "install", GRANT, "--disable", name)


def test_authorization_plugin_decides_and_cannot_be_disabled(host):
    create_plugin(host, "acme/guard", "authz", "authz")
    host.docker("plugin", "enable", "acme/guard")
    reload_daemon(host, {"authorization-plugins": ["acme/guard"]})

    assert "denied by plugin acme/guard" in refuse(host, "volume", "inspect", "forbidden")
    assert "authorization-plugins" in refuse(host, "plugin", "disable", "-f", "acme/guard")


def test_swarm_gets_secrets_from_a_plugin_and_follows_the_nodes_plugins(host):
    def is_described():
        plugins = host.get("/nodes")[0]["Description"]["Engine"]["Plugins"]
        return {"Type": "Log", "Name": "acme/keeper:latest"} in plugins

    host.docker("load", stdin=busybox_archive())
    host.docker("swarm", "init", "--advertise-addr", host.address)
    variables = [{"name": "PREFIX", "value": "value-of-"}]
    with run_managed_plugin(
        host, "acme/keeper", "secret", "secretprovider", "logdriver", env=variables
    ):
        wait_until(is_described, "the plugin in the node's description")
        host.docker("secret", "create", "--driver=acme/keeper", "token")
        flags = ("-d", "--init", "--no-resolve-image", "--secret=token")
        host.docker("service", "create", *flags, "busybox", "sleep", "600")
        wait_until(lambda: host.get("/containers/json"), "the task")
        task = host.get("/containers/json")[0]["Id"]
        assert host.docker("exec", task, "cat", "/run/secrets/token").stdout == "value-of-token"
    wait_until(lambda: not is_described(), "the plugin to leave the description")
    host.docker("swarm", "leave", "--force")


class PrivateDockerHost(DockerHost):
    """A dockerd with its own /run, where it keeps plugins' sockets."""

    @property
    def daemon(self):
        script = 'mount -t tmpfs tmpfs /run && exec "$@"'
        return ["unshare", "--mount", "sh", "-c", script, "-", *super().daemon]


@pytest.mark.soak
def test_dockerd_and_skep_run_each_others_plugins(host, registry):
    flags = ("--bridge=none", "--iptables=false", f"--insecure-registry={registry.host}")
    docker = PrivateDockerHost(host.root / "d", host.name, flags, lan=host.lan, packages=DOCKER_26)
    config = {"network": {"type": "host"}, "ipchost": True, "linux": {"capabilities": ["CAP_KILL"]}}
    docker.start()
    try:
        for source, target, tag in ((host, docker, "skep"), (docker, host, "docker")):
            name = f"{registry.host}/exchange:{tag}"
            create_plugin(source, name, "secret", "secretprovider", description=tag, **config)
            source.docker("plugin", "push", name)
            source.docker("plugin", "rm", name)
            target.docker("plugin", "install", GRANT, name)
            target.docker("plugin", "rm", "--force", name)
            first, second = (
                [(p["Name"], p["Value"]) for p in node.get(f"/plugins/privileges?remote={name}")]
                for node in (source, target)
            )
            assert first == second
    finally:
        docker.stop()
