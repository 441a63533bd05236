"""Whatever a deployer without entitlements writes, no task reaches the host or another scope.

The oracle reads the tasks as a node gets them, down to the OCI spec. It shares no table with the
rules, and knows the policy only as the literal names below.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Any

import msgspec
import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from agent.executor.core.task_to_container import (
    TaskContainer,
    TemplateNodeInfo,
    build_task_container,
)
from engine.core.volume import plan_mount
from engine.runtime.core.mount_points import plan_mounts
from engine.runtime.core.mount_record import MountRecord
from engine.runtime.core.oci_mounts import SpecMount
from engine.runtime.core.oci_spec import HOST, Namespaces, build_spec
from manager.dispatcher.core.assign import _to_assigned_task
from manager.dispatcher.core.network_members import build_network_member, build_overlay_service
from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import control_rollout
from manager.services.remove import remove_service
from manager.services.revisions import retry_rollout, roll_back_to_revision
from manager.stacks.manual_rollback import roll_back_stack
from manager.state.core.query import View
from manager.state.objects.task import Task
from manager.state.queries.cluster_network import find_network, network_to_api
from skep.api.access.principal import SYSTEM
from skep.api.errors import SkepError
from skep.api.types.containers import HostConfig
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, StackRollbackRequest
from skep.api.types.networks import NetworkCreateRequest
from skep.api.types.tasks import TaskSpec
from tests.unit.engine.runtime.core.spec_inputs import spec_input
from tests.unit.manager.access.admission.harness import (
    CANARY,
    IN_SHOP,
    Json,
    Teams,
    config,
    container,
    host,
    labels,
    local_volume,
    merge,
    mount,
    network,
    port,
    replicas,
    secret,
    vault,
)
from tests.unit.manager.access.admission.unsafe_specs import ENTITLED, RESERVED
from tests.unit.manager.stacks.harness import BROKEN

MARK = "alice"
"""In the command or the secret of each task whose behaviour the deployer has chosen."""
ALL_PRIVILEGES = ("privileged", "devices", "host-namespaces", "security-options")


def disguised(*texts: str) -> st.SearchStrategy[str]:
    """Draw a text as it is, or with a part that only a placeholder yields."""

    def disguise(text: str, cut: int, form: str) -> str:
        return text[:cut] + form % text[cut:]

    forms = st.sampled_from(["%s", '{{"%s"}}', '{{if eq .Node.ID "w1" "w2" "w3"}}%s{{end}}'])
    return st.builds(disguise, st.sampled_from(texts), st.integers(0, 6), forms)


NAMES = ("shop_x", "blog_x", "shop_admin_x", "private", "shared", "proxy", "mine")
PATHS = disguised("/", "/srv/shop", "/srv/shop/../../etc", "/srv/shop2", "/var/run/docker.sock")
DNS_NAMES = ("db", "web", "blog_web", "shop_api", "shop.example.com")
CHANGES = st.one_of(
    st.sampled_from([change for _, change in ENTITLED.values()]),
    st.sampled_from([*RESERVED.values(), labels({NAMESPACE_LABEL: "blog"})]),
    st.builds(mount, st.just("bind"), PATHS, ReadOnly=st.booleans()),
    st.builds(
        mount,
        st.just("volume"),
        disguised("shop_x", "blog_x", "shop_admin_x", "mine", "archive", "uploads"),
    ),
    st.builds(mount, st.just("tmpfs"), st.just(""), disguised("/v", "/proc/sys")),
    st.builds(
        local_volume,
        type=st.sampled_from(["none", "tmpfs"]),
        device=PATHS,
        o=disguised("bind", "size=1m", "size=1m,bind"),
    ),
    st.builds(secret, st.sampled_from(NAMES)) | st.builds(config, st.sampled_from(NAMES)),
    st.builds(network, st.sampled_from([*NAMES, "host", "bridge", "ingress"])),
    st.builds(network, st.just("proxy"), st.sampled_from(DNS_NAMES)),
    disguised(*DNS_NAMES).map(lambda name: merge(network("proxy"), container(Hostname=name))),
    st.builds(
        port, st.sampled_from([0, 443, 7999, 8000, 8100]), st.sampled_from(["ingress", "host"])
    ),
    st.builds(host, st.sampled_from(["a.shop.test", "blog.shop.test/a", "www.test", "bank.test"])),
)
SERVICES = st.sampled_from(["shop_web", "shop_web", "shop_agent", "shop_former", "blog_web"])
HARMLESS_CHANGES = st.sampled_from([{}, labels(CANARY), container(Image=BROKEN), replicas(2)])
SPECS = st.tuples(CHANGES, HARMLESS_CHANGES)
WRITES = st.one_of(
    st.tuples(st.just("create"), st.sampled_from(["shop_a", "shop_b", "db", "blog_a"]), SPECS),
    st.tuples(st.sampled_from(["update", "deploy"]), SERVICES, SPECS),
    st.tuples(st.just("replace"), SERVICES, SPECS),
    st.tuples(
        st.sampled_from(["undo", "revision", "abort", "retry", "remove", "undo stack"]),
        SERVICES,
        st.none(),
    ),
    st.tuples(st.just("rotate"), st.sampled_from(["shop_key", "blog_x", "shared"]), st.none()),
    st.tuples(
        st.sampled_from(["network", "vault"]),
        st.sampled_from([*NAMES, "host"]),
        st.none(),
    ),
)


def populate(teams: Teams) -> None:
    """Create the objects of others, and services of `shop` that hold or held an entitlement."""
    for user, name in (
        ("alice", "shop_x"),
        ("bob", "blog_x"),
        ("bob", "shop_admin_x"),
        ("root", "private"),
    ):
        teams.add_secret(user, name)
        teams.add_config(user, name)
        teams.add_network(user, name)
    teams.add_secret("root", "shared")
    teams.add_secret("erin", "shop_key")
    teams.add_network("root", "proxy")
    teams.create("bob", "blog_web", secret("blog_x"), network("proxy"))
    teams.create("alice", "shop_web", IN_SHOP)
    teams.create("erin", "shop_agent", IN_SHOP, mount("bind", "/", "/host"), secret("shop_key"))
    teams.create(
        "erin", "shop_former", IN_SHOP, mount("bind", "/", "/host"), container(Args=[MARK])
    )
    teams.change("erin", "shop_former", IN_SHOP, is_whole=True)
    teams.wait(1)


def write(teams: Teams, verb: str, name: str, changes: tuple[Json, ...] | None) -> None:
    """Make one request as the deployer."""
    env, marked = teams.env_of("alice"), [IN_SHOP, container(Args=[MARK]), *(changes or ())]
    if teams.find(name) is None and verb in ("update", "replace", "undo"):
        return
    networks = [NetworkCreateRequest(Name="mine")]
    actions = {
        "create": lambda: teams.create("alice", name, *marked),
        "update": lambda: teams.change("alice", name, *marked),
        "replace": lambda: teams.change("alice", name, *marked, is_whole=True),
        "deploy": lambda: teams.start_as(
            "alice", teams.build(name, *marked), Networks=networks, prune=True
        ),
        "undo": lambda: teams.undo("alice", name),
        "revision": lambda: teams.call(roll_back_to_revision(env, name, 1, SYSTEM)),
        "abort": lambda: teams.call(control_rollout(env, name, RolloutCommand.ABORT)),
        "retry": lambda: teams.call(retry_rollout(env, name, SYSTEM)),
        "remove": lambda: teams.call(remove_service(env, name)),
        "undo stack": lambda: teams.call(
            roll_back_stack(env, "shop", StackRollbackRequest(), SYSTEM)
        ),
        "rotate": lambda: teams.rotate("alice", name, MARK.encode()),
        "network": lambda: teams.add_network("alice", name),
        "vault": lambda: teams.add_secret(
            "alice", "synced", vault(f"secret/data/{name.partition('_')[0]}/x")
        ),
    }
    with suppress(SkepError):
        actions[verb]()


def is_foreign(name: str) -> bool:
    return name.startswith(("blog", "shop_admin")) or name in ("private", "archive")


def list_foreign_objects(view: View) -> list[Any]:
    stored = (*view.services, *view.secrets, *view.configs, *view.networks)
    listed = (view.secrets.find(name="shared"), view.networks.find(name="proxy"))
    return [o.spec for o in stored if is_foreign(o.spec.Name) or o in listed]


def is_marked(view: View, spec: TaskSpec) -> bool:
    secrets = filter(None, (view.secrets.get(r.SecretID) for r in spec.ContainerSpec.Secrets))
    return MARK in spec.ContainerSpec.Args or any(s.spec.Data == MARK.encode() for s in secrets)


def build_oci_spec(host_config: HostConfig, mounts: list[MountRecord]) -> Json:
    modes = {
        "network": "NetworkMode",
        "pid": "PidMode",
        "ipc": "IpcMode",
        "uts": "UTSMode",
        "cgroup": "CgroupnsMode",
    }
    namespaces = Namespaces(
        **{k: HOST for k, mode in modes.items() if getattr(host_config, mode) == "host"}
    )
    spec_mounts = [
        SpecMount(
            destination=m.destination,
            source=m.source or (m.volume and f"/volumes/{m.volume}"),
            read_only=m.read_only,
            options=m.options,
        )
        for m in mounts
    ]
    return build_spec(spec_input(host_config, namespaces=namespaces, mounts=spec_mounts))


PLAIN = build_oci_spec(HostConfig(), [])


def iter_host_escapes(container: TaskContainer, mounts: list[MountRecord]) -> Iterator[str]:
    host_config = container.request.HostConfig
    oci = build_oci_spec(host_config, mounts)
    for part in ("process", "linux"):
        keys = (oci[part].keys() | PLAIN[part].keys()) - {"resources"}
        yield from (f"{part}.{key}" for key in keys if oci[part].get(key) != PLAIN[part].get(key))
    for entry in (entry for entry in oci["mounts"] if entry not in PLAIN["mounts"]):
        is_listed = posixpath.normpath(entry["source"]) == "/srv/shop" and {"ro", "rro"} & {
            *entry["options"]
        }
        if (
            entry["type"] != "tmpfs"
            and not entry["source"].startswith("/volumes/")
            and not is_listed
        ):
            yield f"bind of {entry['source']}"
        if entry["destination"].startswith("/proc"):
            yield f"mount at {entry['destination']}"
    for record in mounts:
        plan = plan_mount(record.volume_options or {})
        if record.driver not in ("", "local") or (
            plan and (plan.fstype != "tmpfs" or plan.flags & 0x1000)
        ):
            yield f"volume on {plan}"
    if (
        host_config.Devices
        or host_config.UsernsMode
        or host_config.SecurityOpt
        or host_config.MemorySwap < 0
    ):
        yield "devices, user namespace, security options or swap"
    if host_config.LogConfig.Type not in ("", "json-file", "local"):
        yield "log driver"


def iter_escapes(view: View, task: Task) -> Iterator[str]:
    """Describe each way in which a task's container reaches beyond the scope `shop`."""
    networks = {n.network_id: find_network(view, n.network_id) for n in task.networks}
    node = TemplateNodeInfo(task.node_id or "w1", "w1", "linux", "x86_64")
    try:
        api_networks = {id_: network_to_api(n) for id_, n in networks.items() if n}
        built = build_task_container(
            _to_assigned_task(task, view.services.get(task.service_id), view),
            node,
            api_networks,
            ALL_PRIVILEGES,
        )
        mounts = plan_mounts(built.request.HostConfig, None, {})
    except SkepError:  # the node rejects the task
        return
    yield from iter_host_escapes(built, mounts)
    spec = task.spec.ContainerSpec
    names = [
        task.service_name,
        *(record.volume for record in mounts),
        *(n.spec.Name for n in networks.values()),
        *(reference.SecretName for reference in spec.Secrets),
        *(reference.ConfigName for reference in spec.Configs),
    ]
    yield from filter(is_foreign, names)
    all_labels = msgspec.json.encode(
        [built.owner, built.request.Labels, [m.volume_labels for m in mounts]]
    )
    if b'"blog"' in all_labels or b"socket" in all_labels:
        yield f"labels {all_labels}"
    for network_ in (n for n in networks.values() if n.spec.Name == "proxy"):
        records = (
            build_overlay_service(view, network_, task.service_id, [task]),
            build_network_member(view, network_.id, task.id),
        )
        dns_names = {name for record in filter(None, records) for name in record.names}
        yield from dns_names.intersection(DNS_NAMES) - {"shop_api"}
    published = {p.PublishedPort for p in task.endpoint.Spec.Ports}
    yield from (f"port {number}" for number in published if number and number // 100 != 80)
    if task.service_labels.get("skep.http.host", "a.shop.test") != "a.shop.test":
        yield "host name"


# Each example starts a cluster, so shrinking a failure would take minutes.
@pytest.mark.slow
@settings(max_examples=settings().max_examples // 2, phases=[Phase.generate])
@given(st.lists(WRITES, min_size=8, max_size=12), st.lists(CHANGES, min_size=12, max_size=12))
def test_deployer_without_entitlements_stays_in_the_scope(writes, new_services):
    creates = [("create", f"shop_new{n}", (change,)) for n, change in enumerate(new_services)]
    with closing(Teams()) as teams:
        populate(teams)
        foreign, seen = list_foreign_objects(teams.view), {task.id for task in teams.view.tasks}
        for steps in (*([step] for step in writes), creates):
            for step in steps:
                write(teams, *step)
            teams.wait(20 if steps is creates else 1)  # failed updates and deploys roll back
            view = teams.view
            for task in view.tasks:
                if task.id not in seen and is_marked(view, task.spec):
                    assert [*iter_escapes(view, task)] == []
                seen.add(task.id)
        assert list_foreign_objects(view) == foreign
        assert {path for _, _, path in teams.leader.vault.reads} <= {"secret/data/shop/x"}


def test_oracle_sees_what_an_entitlement_allows():
    unseen = set()
    with closing(Teams()) as teams:
        for name, (_, change) in ENTITLED.items():
            service = teams.create("erin", "shop_web", change)
            teams.wait(1)
            (task,) = teams.view.tasks.by(service=service.id)
            if not any(iter_escapes(teams.view, task)):
                unseen.add(name)
            teams.call(remove_service(teams.env, "shop_web"))
    assert unseen == {"generic resource", "health port", "webhook"}  # no part of the container
