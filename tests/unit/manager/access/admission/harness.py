"""Two teams on the simulated cluster. Specs are written as the JSON that a client sends."""

from __future__ import annotations

import base64
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from manager.access.store import restrict_env
from manager.networks.operations import create_network
from manager.routing.env import ClusterEnv
from manager.secrets.kinds import CONFIG, SECRET
from manager.secrets.operations import create_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.create import create_service
from manager.services.update import roll_back_service, update_service
from manager.stacks.deploy import deploy_stack
from manager.state.core.transaction import Transaction
from manager.state.objects.access import ACCESS_SETTINGS_ID, AccessSettings
from manager.state.objects.service import Service
from skep.api.access.principal import SYSTEM
from skep.api.access.table import find_operation
from skep.api.errors import PermissionDenied
from skep.api.types.auth.access import AccessPolicy, AccessScope, Entitlement, Grant
from skep.api.types.configs import ConfigSpec
from skep.api.types.deploys.stacks import (
    NAMESPACE_LABEL,
    StackDeployRequest,
    StackDeployResponse,
    StackSpec,
)
from skep.api.types.networks import NetworkCreateRequest
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from tests.fakes.access import build_rights
from tests.unit.manager.stacks.harness import Shop

Json = dict[str, Any]

SHOP = AccessScope(
    Name="shop",
    Stacks=["shop", "cart"],
    Hosts=["*.shop.test", "www.test/shop"],
    Ports=["8000-8099"],
    VaultPaths=["secret/data/shop/*"],
    HostPaths=["/srv/shop:ro"],
    Images=["reg.test/*"],
    Networks=["proxy"],
    Secrets=["shared"],
    Volumes=["uploads"],
)
BLOG = AccessScope(
    Name="blog",
    Stacks=["blog", "shop_admin"],
    Hosts=["blog.shop.test"],
    Networks=["proxy"],
    Volumes=["archive"],
)
GRANTS = [
    Grant(User="alice", Role="deployer", Scope="shop"),
    Grant(User="erin", Role="deployer", Scope="shop", Entitlements=[*Entitlement]),
    Grant(User="olga", Role="operator", Scope="shop"),
    Grant(User="bob", Role="deployer", Scope="blog"),
    Grant(User="carol", Role="deployer", Scope="*"),
]
IN_SHOP: Json = {"Labels": {NAMESPACE_LABEL: "shop"}}
LOGIN = base64.b64encode(b'{"username": "ci", "password": "hunter2"}').decode()
CANARY = {"skep.rollout.strategy": "canary", "skep.rollout.steps": "50:pause,100"}


def merge(base: Any, change: Any) -> Any:
    """Return JSON with a change: objects are merged, and lists are joined."""
    if isinstance(base, dict) and isinstance(change, dict):
        return base | {key: merge(base.get(key), value) for key, value in change.items()}
    return base + change if isinstance(base, list) and isinstance(change, list) else change


def task(**fields: Any) -> Json:
    return {"TaskTemplate": fields}


def container(**fields: Any) -> Json:
    return task(ContainerSpec=fields)


def labels(values: dict[str, str]) -> Json:
    return {"Labels": values}


def replicas(count: int) -> Json:
    return {"Mode": {"Replicated": {"Replicas": count}}}


def mount(kind: str, source: str, target: str = "/data", **fields: Any) -> Json:
    return container(Mounts=[{"Type": kind, "Source": source, "Target": target, **fields}])


def local_volume(**options: str) -> Json:
    driver = {"Name": "local", "Options": options}
    return mount("volume", "shop_disk", "/disk", VolumeOptions={"DriverConfig": driver})


def network(name: str, *aliases: str) -> Json:
    return task(Networks=[{"Target": name, "Aliases": [*aliases]}])


def secret(name: str, target: str = "") -> Json:
    return container(Secrets=[{"SecretName": name, "File": {"Name": target or name}}])


def config(name: str) -> Json:
    return container(Configs=[{"ConfigName": name, "File": {"Name": f"/{name}"}}])


def port(number: int, mode: str = "ingress") -> Json:
    ports = [{"TargetPort": 80, "PublishedPort": number, "PublishMode": mode}]
    return {"EndpointSpec": {"Ports": ports}}


def host(name: str) -> Json:
    return labels({"skep.http.port": "80", "skep.http.host": name})


def vault(path: str, **options: str) -> Json:
    return {"Data": "", "Driver": {"Name": "vault", "Options": {"path": path, **options}}}


def refused(reason: str) -> Any:
    """Expect a 403 whose message matches."""
    return pytest.raises(PermissionDenied, match=reason)


class Teams(Shop):
    """The scopes `shop` and `blog`. The user `root` is the administrator."""

    def __init__(self) -> None:
        super().__init__()
        self.apply()

    def apply(self, **shop_limits: Any) -> None:
        """Store the policy, with other limits for `shop`."""
        self.policy = AccessPolicy(Scopes=[replace(SHOP, **shop_limits), BLOG], Grants=GRANTS)

        def change(tx: Transaction) -> None:
            if ACCESS_SETTINGS_ID not in tx.access_settings:
                tx.access_settings.create(AccessSettings(id=ACCESS_SETTINGS_ID))
            settings = tx.access_settings.require(ACCESS_SETTINGS_ID)
            tx.access_settings.update(replace(settings, policy=self.policy))

        self.call(self.env.store.update(change))

    def env_of(self, user: str) -> ClusterEnv:
        operation, _ = find_operation("POST", "/services/create")
        rights = build_rights(self.policy, user)
        return self.env if user == "root" else restrict_env(self.env, rights, operation)

    def find(self, name: str) -> Service:
        return self.view.services.find(name=name)

    def build(self, name: str, *changes: Json, base: ServiceSpec | None = None) -> ServiceSpec:
        """Return a spec. As Docker's client does, it adds the ids of secrets and configs."""
        spec = (
            {"Name": name, **container(Image="v1")}
            if base is None
            else msgspec.json.decode(msgspec.json.encode(base))
        )
        for change in changes:
            spec = merge(spec, change)
        spec = msgspec.json.decode(msgspec.json.encode(spec))  # the changes are shared
        for kind, rows in (("Secret", self.view.secrets), ("Config", self.view.configs)):
            for reference in spec["TaskTemplate"]["ContainerSpec"].get(f"{kind}s", ()):
                if stored := rows.find(name=reference[f"{kind}Name"]):
                    reference[f"{kind}ID"] = stored.id
        return msgspec.convert(spec, ServiceSpec)

    def create(self, user: str, name: str, *changes: Json, auth: str = "") -> Service:
        self.call(create_service(self.env_of(user), self.build(name, *changes), auth))
        return self.find(name)

    def change(
        self, user: str, name: str, *changes: Json, auth: str = "", is_whole: bool = False
    ) -> None:
        """Update a service with changes to its stored spec, or to an empty one."""
        stored = self.find(name)
        spec = self.build(name, *changes, base=None if is_whole else stored.spec)
        arguments = [auth] if auth else []
        self.call(
            update_service(self.env_of(user), name, stored.meta.version_index, spec, *arguments)
        )

    def undo(self, user: str, name: str) -> None:
        self.call(roll_back_service(self.env_of(user), name, self.find(name).meta.version_index))

    def add_secret(self, user: str, name: str, *changes: Json) -> None:
        spec = self.build_secret(name, *changes)
        self.call(create_object(self.env_of(user), SECRET, spec))

    def build_secret(self, name: str, *changes: Json) -> SecretSpec:
        spec = {"Name": name, "Data": "dmFsdWU="}
        for change in changes:
            spec = merge(spec, change)
        return msgspec.convert(spec, SecretSpec)

    def add_config(self, user: str, name: str) -> None:
        self.call(create_object(self.env_of(user), CONFIG, ConfigSpec(Name=name, Data=b"value")))

    def rotate(self, user: str, name: str, data: bytes | None = b"new") -> None:
        self.call(rotate_secret_or_config(self.env_of(user), SECRET, name, data, SYSTEM))

    def add_network(self, user: str, name: str, **fields: Any) -> None:
        request = msgspec.convert({"Name": name, **fields}, NetworkCreateRequest)
        self.call(create_network(self.env_of(user), request))

    def start_as(
        self, user: str, *services: ServiceSpec, prune: bool = False, **parts: Any
    ) -> StackDeployResponse:
        """Start a deploy of the stack `shop`."""
        spec = StackSpec(Name="shop", Services=[*services], **parts)
        request = StackDeployRequest(Spec=spec, Prune=prune)
        return self.call(deploy_stack(self.env_of(user), request, SYSTEM))
