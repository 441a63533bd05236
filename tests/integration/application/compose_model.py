"""What `docker compose up` would give a project's services on one machine.

It shares no code with the client, and reads only the syntax that tests/data/projects uses.
All data is in one tree: `project/PATH`, `volume/NAME`, `unnamed/SERVICE/TARGET`, `node/PATH`.
"""

import posixpath
import re
from dataclasses import dataclass

import yaml

from tests.integration.application.stand_ins import VOLUMES

_VARIABLE = re.compile(r"\$\$|\$(\w+)|\$\{(\w+)(?::?([-?])([^}]*))?\}")
_SYSTEM_PATHS = ("/etc/localtime", "/proc", "/sys", "/var/run/docker.sock")


@dataclass(frozen=True)
class Mount:
    """A path of the tree, and its place in a container."""

    source: str
    target: str
    is_read_only: bool = False


class ComposeModel:
    """A compose file, and the other files of its project."""

    def __init__(self, name, text, files, shell):
        self._name, self._files, self._variables = name, files, dict(shell)
        self._variables |= self._read_env_file(".env")
        model = yaml.safe_load(self._expand(text, self._variables))
        self._secrets = model.get("secrets", {})
        self.services = {n: s for n, s in model["services"].items() if "profiles" not in s}

    def list_variables(self, name):
        """Return the variables that the project sets for a service; None for an unset one."""
        service, variables = self.services[name], {}
        env_files = service.get("env_file", [])
        for entry in [env_files] if isinstance(env_files, str) else env_files:
            variables |= self._read_env_file(entry if isinstance(entry, str) else entry["path"])
        written = service.get("environment", {})
        if isinstance(written, list):
            written = dict((*entry.split("=", 1), None)[:2] for entry in written)
        for key, value in written.items():
            variables[key] = self._variables.get(key) if value is None else str(value)
        return variables

    def list_mounts(self, name):
        """Return a service's mounts, without those of the machine's own files."""
        service = self.services[name]
        image = service.get("image", "app").rpartition("/")[2].partition(":")[0]
        mounts = [Mount(f"unnamed/{name}{target}", target) for target in VOLUMES[image]]
        for key in service.get("secrets", []):
            source = f"project/{self._secrets[key]['file']}"
            mounts.append(Mount(source, f"/run/secrets/{key}", is_read_only=True))
        for entry in service.get("volumes", []):
            if isinstance(entry, str):
                source, target, options = (*entry.split(":"), "")[:3]
                is_read_only = "ro" in options.split(",")
            else:
                source, target = entry["source"], entry["target"]
                is_read_only = entry.get("read_only", False)
            if source not in _SYSTEM_PATHS:
                root = {".": "project", "/": "node", "~": "node"}.get(source[0], "volume")
                path = posixpath.normpath(f"{root}/{source}")
                mounts.append(Mount(path, posixpath.normpath(target), is_read_only))
        return list({mount.target: mount for mount in mounts}.values())

    def list_sockets(self, name):
        """Return the paths at which a service can list all containers of the project."""
        mounts = [str(entry).split(":") for entry in self.services[name].get("volumes", [])]
        return [parts[1] for parts in mounts if parts[0] == "/var/run/docker.sock"]

    def list_peers(self, name):
        """Return each name that a service can resolve, with the services that may answer."""
        peers, own = {}, self._list_networks(name)
        for other, service in self.services.items():
            for network, options in self._list_networks(other).items():
                container = service.get("container_name", f"{self._name}-{other}-1")
                names = [other, container, service.get("hostname")]
                for alias in filter(None, [*names, *(options or {}).get("aliases", [])]):
                    if network in own:
                        peers.setdefault(alias, set()).add(other)
        for link in self.services[name].get("links", []):
            peers[link.rpartition(":")[2]] = {link.partition(":")[0]}
        return peers

    def list_ports(self, name):
        """Return a service's TCP ports as (address, published port); either may be empty."""
        ports = [str(port) for port in self.services[name].get("ports", [])]
        return [("", "", *port.split(":"))[-3:-1] for port in ports if not port.endswith("/udp")]

    def _list_networks(self, name):
        service = self.services[name]
        networks = [] if "network_mode" in service else service.get("networks", ["default"])
        return dict.fromkeys(networks) if isinstance(networks, list) else networks

    def _read_env_file(self, path):
        variables = {}
        for key, value in re.findall(r"^(\w+)=(.*)", self._files.get(path, ""), re.MULTILINE):
            variables[key] = self._expand(value, self._variables | variables).strip("'")
        return variables

    @staticmethod
    def _expand(text, variables):
        def replace(match):
            if match[0] == "$$":
                return "$"
            name = match[1] or match[2]
            return variables.get(name, match[4]) if match[3] == "-" else variables[name]

        return _VARIABLE.sub(replace, text)
