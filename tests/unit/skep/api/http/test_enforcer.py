"""The enforcement of a policy on requests and on open streams."""

import asyncio

import pytest
from msgspec.structs import replace

from skep.api.access.control import AccessControl
from skep.api.access.principal import SYSTEM, Principal, PrincipalKind
from skep.api.access.request import OwnedObject
from skep.api.access.review import list_rights
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import PermissionDenied, Unauthenticated
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.types.auth.access import CredentialKind
from tests.fakes.access_source import FakeAccessSource, build_policy

ROOT = Principal(PrincipalKind.UNIX_USER, "root@host", uid=0)
ACCOUNT = Principal(PrincipalKind.UNIX_USER, "ann@host", uid=1000, groups=("ops",))
CERTIFIED = Principal(PrincipalKind.CERTIFICATE, "root", groups=("ops",))


class Process:
    """The access check of a process in which an object's owner is the first word of its name."""

    def __init__(self, policy=None):
        self.source = FakeAccessSource(policy)
        self.enforcer = PolicyEnforcer(self.source, lambda r: OwnedObject(r.target.split("-")[0]))
        self.access = AccessControl(self.enforcer)

    async def request(self, principal, path, method="GET"):
        async with self.access.check(principal, method, path) as request:
            return request

    async def open_stream(self, principal, path):
        opened = asyncio.Event()

        async def stream():
            async with self.access.check(principal, "GET", path):
                opened.set()
                await asyncio.Event().wait()

        task = asyncio.create_task(stream())
        await asyncio.wait_for(opened.wait(), 10)
        return task

    def apply(self, policy):
        self.source.policy = policy
        self.enforcer.end_revoked_streams()


@pytest.mark.parametrize("principal", [ACCOUNT, CERTIFIED, Principal(PrincipalKind.ANONYMOUS)])
async def test_clients_are_unrestricted_only_without_a_policy(principal):
    assert (await Process().request(principal, "/swarm/unlockkey")).rights is UNRESTRICTED
    with pytest.raises(PermissionDenied):
        await Process(build_policy()).request(principal, "/swarm/unlockkey")


@pytest.mark.parametrize("principal", [ROOT, SYSTEM])
async def test_no_policy_restricts_local_root(principal):
    assert await Process(build_policy()).request(principal, "/swarm/unlockkey") is None


@pytest.mark.parametrize("policy", [None, build_policy()])
async def test_client_that_was_admitted_to_log_in_reaches_only_public_operations(policy):
    process, guest = Process(policy), Principal(PrincipalKind.UNAUTHENTICATED)

    assert list_rights((await process.request(guest, "/_ping")).rights) == {}
    with pytest.raises(Unauthenticated):
        await process.request(guest, "/version")


async def test_token_is_refused_once_the_policy_is_removed():
    process = Process()

    with pytest.raises(Unauthenticated, match="no access policy"):
        await process.request(process.source.log_in("ann"), "/version")


async def test_names_of_accounts_certificates_and_users_do_not_mix():
    process = Process(build_policy("@unix:ops admin *", "unix:root admin *"))

    assert (await process.request(ACCOUNT, "/swarm/unlockkey")).user == "unix:ann"
    for principal in (CERTIFIED, process.source.log_in("ann", "ops")):
        with pytest.raises(PermissionDenied):
            await process.request(principal, "/swarm/unlockkey")


@pytest.mark.parametrize("fields", [{"kind": CredentialKind.ONE_TIME_TOKEN}, {"expires_s": 1}])
async def test_one_time_token_and_expired_token_are_refused(fields):
    process = Process(build_policy("ann admin *"))

    with pytest.raises(Unauthenticated):
        await process.request(process.source.log_in("ann", **fields), "/version")


async def test_refusal_names_the_right_and_the_object_but_not_its_owner():
    process = Process(build_policy("ann operator shop"))

    with pytest.raises(PermissionDenied, match=r"ann lacks the right 'logs service' on blog-1$"):
        await process.request(process.source.log_in("ann"), "/services/blog-1/logs")


async def test_stream_ends_only_if_it_loses_a_right_in_its_own_scope():
    process = Process(build_policy("ann operator shop", "ann operator blog"))
    ann = process.source.log_in("ann")
    kept = await process.open_stream(ann, "/services/web-1/logs")
    ended = await process.open_stream(ann, "/services/blog-1/logs")

    process.apply(build_policy("ann deployer shop", "ann viewer blog"))

    assert (kept.cancelling(), ended.cancelling()) == (0, 1)
    kept.cancel()


async def test_filtered_stream_ends_when_its_scope_loses_a_stack():
    policy = build_policy("ann viewer shop")
    process = Process(policy)
    stream = await process.open_stream(process.source.log_in("ann"), "/cluster/event-stream")
    shop = replace(policy.Scopes[0], Stacks=["web"])

    process.apply(replace(policy, Scopes=[shop]))

    assert stream.cancelling()


async def test_slow_write_is_refused_only_if_its_rights_or_the_scopes_have_changed():
    policy = build_policy("ann deployer shop")
    process = Process(policy)
    request = await process.request(process.source.log_in("ann"), "/containers/create", "POST")

    process.apply(build_policy("ann deployer shop", "bob viewer blog"))
    process.enforcer.reauthorize(request)

    scopes = [replace(scope, Networks=["public"]) for scope in policy.Scopes]
    for changed in (build_policy("ann viewer shop"), replace(policy, Scopes=scopes)):
        process.apply(changed)
        with pytest.raises(PermissionDenied, match="rights changed"):
            process.enforcer.reauthorize(request)


async def test_first_policy_ends_the_streams_of_everybody_but_administrators():
    process = Process()
    streams = [await process.open_stream(p, "/events") for p in (ACCOUNT, CERTIFIED, ROOT)]

    process.apply(build_policy("unix:ann admin *"))

    assert [stream.cancelling() for stream in streams] == [0, 1, 0]
    for stream in streams:
        stream.cancel()


async def test_stream_ends_when_its_credential_is_revoked():
    process = Process(build_policy("ann admin *"))
    stream = await process.open_stream(process.source.log_in("ann"), "/events")

    process.source.credentials.clear()
    process.enforcer.end_revoked_streams()

    assert stream.cancelling()


async def test_stream_ends_when_its_credential_expires():
    source = FakeAccessSource(build_policy("ann admin *"))
    access = AccessControl(PolicyEnforcer(source, lambda _: OwnedObject(""), lambda: 99.999))

    async def stream():
        async with access.check(source.log_in("ann", expires_s=100), "GET", "/events"):
            await asyncio.Event().wait()

    task = asyncio.create_task(stream())
    await asyncio.wait([task], timeout=20)

    assert task.cancelled()
