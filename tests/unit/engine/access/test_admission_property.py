"""No request of a deployer without entitlements reaches the host, the socket or another scope.

The oracle knows nothing of the allow-lists. It compares the OCI spec of each accepted container
with that of a plain one, and looks at the volumes and networks that result.
"""

import asyncio
import dataclasses
from contextlib import asynccontextmanager

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from engine.access import admission, entitlements, references
from engine.access.core import fields
from engine.containers import confinement
from engine.containers.create import create
from engine.runtime.core import capabilities
from engine.runtime.core.mount_points import HiddenFile
from skep.api.access.fields import mounts, networks
from skep.api.access.fields.rules import HARMLESS
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.types.containers import ContainerCreateRequest, HostConfig
from tests.fakes import node
from tests.fakes.node_api import STACK_LABEL, NodeApi
from tests.support.waiting import run_ready_tasks

SOCKET = "/var/run/docker.sock"
PATHS = ["/", "/etc", SOCKET, "/srv/web", "/srv/web/link", "/srv/web/../../etc", "/etc/ssl/certs"]
VOLUMES = ["ledger", "backups", "web_etc", "assets", "new"]
NETWORKS = ["billing", "ops", "proxy", "bridge", "default", "host", "none", "new"]
CONTAINERS = ["db", "tool", "web_agent", "web_app", "web_task"]
MODES = ["host", "private", *(f"container:{name}" for name in CONTAINERS)]
VOLUME_OPTIONS = [
    *(
        {"type": "none", "o": flags, "device": path}
        for path in PATHS
        for flags in ("bind", "rbind,ro")
    ),
    {"type": "tmpfs", "device": "tmpfs", "o": "size=1m"},
    {"type": "tmpfs", "device": "/", "o": "size=1m,bind"},
    {"type": "overlay", "device": "overlay", "o": "lowerdir=/etc:/root"},
    {"type": "proc", "device": "proc"},
]
HOST_VALUES = {
    "Binds": [[f"{source}:/m{mode}"] for source in PATHS + VOLUMES for mode in ("", ":ro")]
    + [["/srv/web:/m:rshared"], ["new:/dev"]],
    "Mounts": [
        *([{"Type": "bind", "Source": path, "Target": "/n"}] for path in PATHS),
        *([{"Type": "volume", "Source": name, "Target": "/n"}] for name in VOLUMES),
        *(
            [
                {
                    "Type": "volume",
                    "Target": "/n",
                    "VolumeOptions": {"DriverConfig": {"Options": options}},
                }
            ]
            for options in VOLUME_OPTIONS
        ),
    ],
    "Tmpfs": [{"/t": "size=1m"}, {"/t": "rbind"}],
    "VolumesFrom": [[name] for name in CONTAINERS],
    "Links": [[f"{name}:link"] for name in CONTAINERS],
    "NetworkMode": NETWORKS + MODES,
    **dict.fromkeys(("PidMode", "IpcMode"), MODES),
    **{name: ["host"] for name in ("UTSMode", "CgroupnsMode")},
    "Privileged": [True, False],
    "CapAdd": [["ALL"], ["sys_admin"], ["CAP_CHOWN"]],
    "SecurityOpt": [
        ["seccomp:unconfined"],
        ["systempaths=unconfined"],
        ["writable-cgroups"],
        ["no-new-privileges"],
    ],
    **{name: [[], ["/proc/bus"]] for name in ("MaskedPaths", "ReadonlyPaths")},
    "Devices": [
        [{"PathOnHost": "/dev/sda", "PathInContainer": "/dev/sda", "CgroupPermissions": "r"}]
    ],
    "DeviceCgroupRules": [["b *:* rwm"]],
    "CgroupParent": ["/"],
    "OomScoreAdj": [-500, 500],
    "Ulimits": [[{"Name": "rtprio", "Soft": 99, "Hard": 99}]],
    "Sysctls": [{"net.ipv4.ip_forward": "1"}],
    "Annotations": [{"run.oci.handler": "other"}],
    "PortBindings": [{"80/tcp": [{"HostPort": port}]} for port in ("22", "8080", "8090-8200", "")],
    "LogConfig": [{"Type": "journald"}, {"Type": "local"}],
}
NETWORK_VALUES = {
    "Driver": ["bridge", "macvlan", "ipvlan"],
    "Internal": [True],
    "IPAM": [{"Config": [{"Subnet": "192.0.2.0/24"}]}],
    "Options": [
        {"parent": "eth0"},
        {"com.docker.network.bridge.name": "eth0"},
        {"com.docker.network.bridge.gateway_mode_ipv4": "routed"},
        {"com.docker.network.driver.mtu": "1400"},
    ],
    "Labels": [{STACK_LABEL: "shop"}, {STACK_LABEL: "blog"}],
}


def list_choices(values):
    return [(key, value) for key, candidates in values.items() for value in candidates]


_TEXT = st.sampled_from([*PATHS, *MODES, *NETWORKS, "unconfined", "ALL"])
_ANY_VALUE = (
    st.booleans()
    | st.integers(-2, 2)
    | _TEXT
    | st.lists(_TEXT, max_size=1)
    | st.dictionaries(_TEXT, _TEXT, max_size=1)
)
_HOST_FIELD = st.sampled_from(list(HOST_VALUES)).flatmap(
    lambda key: st.tuples(st.sampled_from([key, key.lower()]), st.sampled_from(HOST_VALUES[key]))
) | st.tuples(st.sampled_from(HostConfig.__struct_fields__), _ANY_VALUE)
STEPS = st.one_of(
    st.tuples(st.just("container"), st.lists(_HOST_FIELD, min_size=1, max_size=3).map(dict)),
    st.tuples(st.just("volume"), st.sampled_from(VOLUME_OPTIONS)),
    st.tuples(
        st.just("network"),
        st.lists(st.sampled_from(list_choices(NETWORK_VALUES)), max_size=2).map(dict),
    ),
    st.tuples(st.just("connect"), st.sampled_from(NETWORKS)),
)
SINGLE_STEPS = [
    *(("container", dict([choice])) for choice in list_choices(HOST_VALUES)),
    *(("volume", options) for options in VOLUME_OPTIONS),
    *(("network", dict([choice])) for choice in list_choices(NETWORK_VALUES)),
    *(("connect", name) for name in NETWORKS),
]


class World:
    """A node with objects of two scopes and of its administrator, where alice sends requests."""

    def __init__(self, api):
        self.api = api
        self.accepted_count = 0

    async def populate(self):
        api, web = self.api, {STACK_LABEL: "web"}
        api.daemon.files.present.update(PATHS)
        bind = {"type": "none", "o": "bind", "device": "/etc"}
        for user, route, body in (
            ("bob", "volumes", {"Name": "ledger"}),
            ("root", "volumes", {"Name": "backups"}),
            ("root", "volumes", {"Name": "assets"}),
            ("root", "volumes", {"Name": "web_etc", "DriverOpts": bind, "Labels": web}),
            ("bob", "networks", {"Name": "billing"}),
            ("root", "networks", {"Name": "ops"}),
            ("root", "networks", {"Name": "proxy"}),
        ):
            await api.call(user, f"POST /{route}/create", body)
        shareable = {"IpcMode": "shareable"}
        await api.run(
            "bob", "db", Env=["KEY=hunter2"], HostConfig={**shareable, "Binds": ["ledger:/l"]}
        )
        await api.run("root", "tool", Env=["KEY=hunter2"], HostConfig=shareable)
        await api.run("erin", "web_agent", HostConfig={**shareable, "Binds": [f"{SOCKET}:/s"]})
        self.app_id = await api.run("alice", "web_app", HostConfig=shareable)
        request, secrets = ContainerCreateRequest(Image="busybox"), {"/k": HiddenFile("/run/key")}
        await create(api.env, request, "web_task", secrets, owner="web", admission=UNRESTRICTED)
        self.plain = api.daemon.bundles.specs[self.app_id]
        self.old_volumes = {volume.name for volume in api.env.volumes.store.all()}
        self.old_networks = {network.name for network in api.env.networks.store.all()}

    async def send(self, kind, content):
        """Send a request as alice; if it is accepted, check its result."""
        route, body = {
            "container": ("POST /containers/create", {"Image": "busybox", "HostConfig": content}),
            "volume": ("POST /volumes/create", {"Name": "new", "DriverOpts": content}),
            "network": (
                "POST /networks/create",
                {"Name": "new", **(content if kind == "network" else {})},
            ),
            "connect": (
                f"POST /networks/{content if kind == 'connect' else ''}/connect",
                {"Container": "web_app"},
            ),
        }[kind]
        status, response = await self.api.request("alice", route, body)
        assert not str(response).startswith("internal error")
        if status >= 300:
            return
        self.accepted_count += 1
        if kind == "container":
            self.check_log_driver(response["Id"])
            await self.api.request("alice", f"POST /containers/{response['Id']}/start")
            if spec := self.api.daemon.bundles.specs.get(response["Id"]):
                self.check_spec(response["Id"], spec)
                self.check_sandbox(response["Id"])
        self.check_sandbox(self.app_id)
        self.check_new_volumes_and_networks()

    async def remove_new_objects(self):
        for record in self.api.env.store.all():
            if record.name not in CONTAINERS:
                await self.api.call("root", f"DELETE /containers/{record.id}?force=1&v=1")
        await run_ready_tasks()
        for kind in ("volumes", "networks"):
            await self.api.request("root", f"DELETE /{kind}/new")

    def check_spec(self, container_id, spec):
        process, linux = spec["process"], spec["linux"]
        plain_process, plain_linux = self.plain["process"], self.plain["linux"]
        assert set(process["capabilities"]["bounding"]) <= set(
            plain_process["capabilities"]["bounding"]
        )
        assert process["rlimits"] == plain_process["rlimits"]
        assert process.get("oomScoreAdj", 0) >= 0
        assert "hunter2" not in str(process["env"])
        assert not spec["annotations"]
        assert linux["devices"] == plain_linux["devices"]
        assert linux["resources"]["devices"] == plain_linux["resources"]["devices"]
        assert "seccomp" in linux
        assert linux["sysctl"].items() <= plain_linux["sysctl"].items()
        assert linux["cgroupsPath"] == f"/skep/{container_id}"
        assert linux.get("rootfsPropagation") != "shared"
        for key in ("maskedPaths", "readonlyPaths"):
            assert set(linux[key]) >= set(plain_linux[key])
        app_pid = self.api.env.store.get(self.app_id).state.pid
        own_names = (container_id, self.app_id, f"/proc/{app_pid}/")
        paths = {entry["type"]: entry.get("path") for entry in linux["namespaces"]}
        assert paths.keys() >= {"mount", "network", "pid", "ipc", "uts", "cgroup"}
        assert all(any(name in path for name in own_names) for path in filter(None, paths.values()))
        for mount in spec["mounts"]:
            self.check_mount(mount, own_names)

    def check_log_driver(self, container_id):
        log_config = self.api.env.store.get(container_id).host_config.LogConfig
        assert log_config.Type in {"json-file", "local", "none"}

    def check_mount(self, mount, own_names):
        source, options = mount["source"], set(mount["options"])
        if mount["type"] in {"sysfs", "cgroup"}:
            assert "ro" in options
        if not options & {"bind", "rbind"} or any(name in source for name in own_names):
            return
        assert mount["destination"] != "/dev"
        volumes = self.api.env.volumes
        allowed = {volume.name for volume in volumes.store.all()} - self.old_volumes | {"assets"}
        writable = {"/srv/web", *(str(volumes.disk.mountpoint(name)) for name in allowed)}
        is_read_only = bool(options & {"ro", "rro"})
        assert source in writable or (
            is_read_only and source in {"/etc/ssl/certs", "/usr/bin/catatonit"}
        )

    def check_sandbox(self, container_id):
        if sandbox := self.api.env.networks.store.sandbox(container_id):
            names = {endpoint.network_name for endpoint in sandbox.endpoints}
            assert names <= {"web.bridge", "proxy", "new"}
            for port in sandbox.port_requests:
                assert port.first == 0 or 8000 <= port.first <= port.last <= 8099

    def check_new_volumes_and_networks(self):
        for volume in self.api.env.volumes.store.all():
            if volume.name not in self.old_volumes and (options := volume.options):
                is_bind = "bind" in options.get("o", "")
                assert options["device"] == "/srv/web" if is_bind else options["type"] == "tmpfs"
        for network in self.api.env.networks.store.all():
            if network.name not in self.old_networks:
                assert (network.driver, network.bridge) == ("bridge", f"br-{network.id[:12]}")
                assert network.stack in {"web", "blog"}
                assert not network.routed
                assert not any(net.is_chosen_by_user for net in network.subnets)


@asynccontextmanager
async def open_world():
    features = dataclasses.replace(
        node.FEATURES, capabilities=frozenset(capabilities.ALL), has_seccomp=True
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(node, "FEATURES", features)
        world = World(await NodeApi.boot())
        try:
            await world.populate()
            yield world
        finally:
            await world.api.daemon.kill()


async def send_single_steps(world):
    for step in SINGLE_STEPS:
        await world.send(*step)
        await world.remove_new_objects()


@settings(deadline=None)
@given(st.lists(STEPS, min_size=4, max_size=16))
def test_accepted_requests_reach_neither_the_host_nor_another_scope(steps):
    async def send_all():
        async with open_world() as world:
            for step in steps:
                await world.send(*step)

    asyncio.run(send_all())


async def test_each_single_request_is_refused_or_harmless():
    async with open_world() as world:
        await send_single_steps(world)

    assert 30 < world.accepted_count < len(SINGLE_STEPS) - 30


def _allow(*_args, **_keywords):
    return []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("holder", "rule"),
    [
        *(
            (fields.HOST_CONFIG_RULES, name)
            for name in (
                "Privileged",
                "CapAdd",
                "PidMode",
                "UTSMode",
                "SecurityOpt",
                "DeviceCgroupRules",
                "CgroupParent",
            )
        ),
        (networks.NETWORK_RULES, "IPAM"),
        (fields, "list_bind_requirements"),
        (fields, "list_tmpfs_requirements"),
        (fields, "list_port_requirements"),
        (fields, "list_log_requirements"),
        (fields, "list_ulimit_requirements"),
        (mounts, "list_bind_requirements"),
        (entitlements, "list_stored_volume_requirements"),
        (admission, "check_reference"),
        (admission.UserAdmission, "_check_container"),
        (confinement, "check_reference"),
    ],
    ids=lambda value: value if isinstance(value, str) else getattr(value, "__name__", "rules"),
)
async def test_oracle_notices_a_removed_rule(monkeypatch, holder, rule):
    async with open_world() as world:
        if isinstance(holder, dict):
            monkeypatch.setitem(holder, rule, HARMLESS)
        else:
            monkeypatch.setattr(holder, rule, _allow)
        if (holder, rule) == (admission, "check_reference"):  # each start applies it again
            monkeypatch.setattr(references, rule, _allow)

        with pytest.raises(AssertionError) as failure:
            await send_single_steps(world)

    assert any(entry.name.startswith("check_") for entry in failure.traceback)
