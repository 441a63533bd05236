"""A registry on the LAN of a test cluster, which can be stopped and started."""

import json
import signal
import subprocess
from contextlib import contextmanager

from tests.integration.cluster.lan import Lan
from tests.integration.node.registry import BINARY, RegistryServer, run_registry
from tests.support.waiting import wait_until


class LanRegistry:
    """Serves the files of a registry on loopback, `local`, through which tests push and sign.

    It runs on the switch, or on the host with this `number`.
    """

    def __init__(self, local: RegistryServer, lan: Lan, number: int | None = None) -> None:
        self.local = local
        if number is None:
            address, self._enter = lan.add_server_address()
        else:
            address = lan.address(number)
            self._enter = ("nsenter", f"--net=/run/netns/{lan.namespace(number)}")
        self.host = f"{address}:5000"
        self.names = {"registry.example.com": self.host}
        """The replacements for the manual's examples."""
        self.log = local.root / "lan.log"
        """Has a line for each request."""
        self._config = local.root / "lan.yml"
        config = (local.root / "config.yml").read_text()
        self._config.write_text(config.replace(local.host, self.host))
        self._process = None

    def start(self) -> None:
        command = [*self._enter, BINARY, "serve", self._config]
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(command, stdout=log, stderr=subprocess.DEVNULL)
        probe = [*self._enter, "curl", "-s", "--noproxy", "*", f"http://{self.host}/v2/"]
        wait_until(
            lambda: subprocess.run(probe, capture_output=True, check=False).returncode == 0,
            "the registry on the LAN",
        )

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()


@contextmanager
def run_lan_registry(hosts, auth="", authorization=""):
    """Run a registry, and reload the hosts' daemons with it among their insecure registries."""
    with run_registry(auth, authorization) as local:
        registry = LanRegistry(local, hosts[0].network)
        try:
            registry.start()
            for host in hosts:
                reload_daemon(host, {"insecure-registries": [registry.host]})
            yield registry
        finally:
            registry.stop()


def reload_daemon(host, config):
    """Replace a host's daemon.json, and wait until the daemon has loaded it."""
    (host.root / "daemon.json").write_text(json.dumps(config))
    count = host.log.read_text().count("daemon.reloaded")
    host.process.send_signal(signal.SIGHUP)
    wait_until(lambda: host.log.read_text().count("daemon.reloaded") > count, "the reload")
