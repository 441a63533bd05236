"""Cluster volumes, plugin services and swarm-scoped bridges while managers of 0.2 are upgraded."""

from contextlib import closing

import pytest

from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.services import create_service
from tests.integration.cluster.swarm import (
    create_swarm,
    leader_of,
    output_or_error,
    wait_for_managers,
)
from tests.integration.node.images import busybox_archive
from tests.support.go_plugins import install_csi_plugin
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

CREATE_VOLUME = ("volume", "create", "--driver=disks", "--type=mount", "journal")
CREATE_BRIDGE = ("network", "create", "--driver=bridge", "--scope=swarm", "near")


def create_plugin_service(manager):
    template = {"Runtime": "plugin", "PluginSpec": {"Name": "nas", "Remote": "127.0.0.1:1/nas"}}
    spec = {"Name": "nas", "Mode": {"Global": {}}, "TaskTemplate": template}
    with closing(manager.api().api) as api:
        return api.post(f"{api.base_url}/services/create", json=spec).text


def try_features(manager):
    return [
        output_or_error(manager, *CREATE_VOLUME),
        output_or_error(manager, *CREATE_BRIDGE),
        create_plugin_service(manager),
    ]


def test_features_are_refused_until_the_last_manager_is_upgraded(tmp_path_factory):
    release = cache_release("0.2.0")
    storage = tmp_path_factory.mktemp("storage")

    def upgrade(host):
        host.change_release(None)
        install_csi_plugin(host, storage)
        wait_for_managers(host, 3)

    with hosts_on_a_lan(3, UpgradableHost) as hosts:
        for host in hosts:
            host.program = release
        create_swarm(hosts, managers=3, heartbeat="5s")
        last = leader_of(hosts)
        first, second = (host for host in hosts if host is not last)
        first.docker("load", stdin=busybox_archive())

        upgrade(first)
        volume_error, network_error, service_error = try_features(first)
        assert "only overlay networks" in network_error  # from the old leader

        upgrade(second)
        last.stop()
        wait_until(lambda: leader_of(hosts) is not last, "a new leader", 60)
        last.start()
        wait_for_managers(first, 3)
        for error in (volume_error, service_error, *try_features(first)):
            assert "need a newer version of Skep on all managers" in error
        assert first.get("/volumes")["Volumes"] == []

        upgrade(last)
        wait_until(lambda: not first.docker(*CREATE_VOLUME, check=False).returncode, "a volume", 60)
        first.docker(*CREATE_BRIDGE)
        create_service(
            first, "writer", "--no-resolve-image", "--network=near",
            f"--constraint=node.hostname=={first.hostname}",
            "--mount=type=cluster,src=journal,dst=/data",
            "busybox", "sh", "-c", "touch /data/written; exec sleep 1d",
        )  # fmt: skip

        wait_until((storage / "vol-journal/data/written").exists, "the task to write", 120)
