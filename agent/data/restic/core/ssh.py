"""Configure ssh so that it uses the secret's key and known hosts, and nothing of the node's."""

from __future__ import annotations

from skep.api.backup_repository import RepositoryLocation


def build_ssh_config(location: RepositoryLocation, key_path: str, known_hosts_path: str) -> str:
    """Return the content of the file for `ssh -F`."""
    settings = {
        "HostName": location.host,
        "Port": location.port,
        "User": location.user or "root",
        "IdentityFile": key_path,
        "IdentitiesOnly": "yes",
        "IdentityAgent": "none",
        "PreferredAuthentications": "publickey",
        "BatchMode": "yes",
        "UserKnownHostsFile": known_hosts_path,
        "GlobalKnownHostsFile": "/dev/null",
        "StrictHostKeyChecking": "yes",
        "UpdateHostKeys": "no",
        "CheckHostIP": "no",
        "ConnectTimeout": 15,
        "ServerAliveInterval": 15,
        "ServerAliveCountMax": 4,
    }
    return "".join(f"{name} {value}\n" for name, value in settings.items())
