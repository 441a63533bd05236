"""Managed plugins (Engine API 1.56)."""

from __future__ import annotations

from msgspec import Struct, field


class PluginOption(Struct, frozen=True, kw_only=True):
    """An option in config.json. `Settable` lists the fields that `docker plugin set` may change."""

    Name: str = ""
    Description: str = ""
    Settable: list[str] = field(default_factory=list)


class PluginMount(PluginOption, frozen=True, kw_only=True):
    """A mount, as in the OCI runtime specification."""

    Source: str | None = None
    Destination: str = ""
    Type: str = ""
    Options: list[str] = field(default_factory=list)


class PluginDevice(PluginOption, frozen=True, kw_only=True):
    """A device of the host."""

    Path: str | None = None


class PluginEnv(PluginOption, frozen=True, kw_only=True):
    """An environment variable."""

    Value: str | None = None


class PluginArgs(PluginOption, frozen=True, kw_only=True):
    """The arguments that follow the entrypoint."""

    Value: list[str] = field(default_factory=list)


class PluginInterface(Struct, frozen=True, kw_only=True):
    """The name of a plugin's socket, and its interface types, such as `docker.volumedriver/1.0`."""

    Types: list[str] = field(default_factory=list)
    Socket: str = ""
    ProtocolScheme: str = ""


class PluginUser(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The user that a plugin declares. As in Docker, it is informational: plugins run as root."""

    UID: int = 0
    GID: int = 0


class PluginNetwork(Struct, frozen=True, kw_only=True):
    """A plugin's network. Unless Type is `host`, the plugin has only a loopback interface."""

    Type: str = ""


class PluginLinux(Struct, frozen=True, kw_only=True):
    """The capabilities and devices that a plugin has beyond those of a container."""

    Capabilities: list[str] = field(default_factory=list)
    AllowAllDevices: bool = False
    Devices: list[PluginDevice] = field(default_factory=list)


class PluginRootfs(Struct, frozen=True, kw_only=True):
    """The digests of a plugin's layers."""

    type: str = "layers"
    diff_ids: list[str] = field(default_factory=list)


class PluginConfig(Struct, frozen=True, kw_only=True):
    """A plugin's config.json."""

    Description: str = ""
    Documentation: str = ""
    Interface: PluginInterface = field(default_factory=PluginInterface)
    Entrypoint: list[str] = field(default_factory=list)
    WorkDir: str = ""
    User: PluginUser = field(default_factory=PluginUser)
    Network: PluginNetwork = field(default_factory=PluginNetwork)
    Linux: PluginLinux = field(default_factory=PluginLinux)
    PropagatedMount: str = ""
    IpcHost: bool = False
    PidHost: bool = False
    Mounts: list[PluginMount] = field(default_factory=list)
    Env: list[PluginEnv] = field(default_factory=list)
    Args: PluginArgs = field(default_factory=PluginArgs)
    rootfs: PluginRootfs = field(default_factory=PluginRootfs)


class PluginSettings(Struct, frozen=True, kw_only=True):
    """A plugin's effective settings, including the user's overrides."""

    Mounts: list[PluginMount]
    Env: list[str]
    Args: list[str]
    Devices: list[PluginDevice]


class PluginInspect(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An installed plugin."""

    Id: str
    Name: str
    Enabled: bool
    Settings: PluginSettings
    PluginReference: str = ""
    Config: PluginConfig


class PluginPrivilege(Struct, frozen=True):
    """A host privilege that the user grants at installation."""

    Name: str = ""
    Description: str = ""
    Value: list[str] = field(default_factory=list)
