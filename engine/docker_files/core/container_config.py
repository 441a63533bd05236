"""Render the part of Docker's `config.v2.json` that log shippers read."""

from __future__ import annotations

import msgspec

from skep.api.types.containers import ContainerInspectResponse


def render_config(container: ContainerInspectResponse) -> bytes:
    """Return a container's names, labels and state.

    Variables, the command and the output of health checks may hold secrets, and are left out.
    """
    config, state = container.Config, container.State
    document = {
        "ID": container.Id,
        "Name": container.Name,
        "Created": container.Created,
        "Image": container.Image,
        "LogPath": container.LogPath,
        "Config": {
            "Hostname": config.Hostname,
            "Image": config.Image,
            "Labels": config.Labels or {},
            "Tty": config.Tty,
            "Env": [],
        },
        "State": {
            "Running": state.Running,
            "Pid": state.Pid,
            "ExitCode": state.ExitCode,
            "StartedAt": state.StartedAt,
            "FinishedAt": state.FinishedAt,
        },
    }
    return msgspec.json.encode(document) + b"\n"
