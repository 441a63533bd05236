"""Findings get their tasks' last lines, masked, and only for users who may read logs."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from manager.access.core.view import ScopedView
from manager.monitoring.overview import output
from manager.stacks.progress.failed_tasks import TaskOutput
from manager.state.objects.secret import Secret
from skep.api.access.rights import NO_PERMISSIONS, Permissions, Rights
from skep.api.access.scopes import ScopeIndex
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.types.auth.access import AccessScope
from skep.api.types.container_spec import ContainerSpec, SecretReference
from skep.api.types.secrets import SecretSpec
from skep.api.types.tasks import TaskSpec
from tests.fakes.clock import FakeClock
from tests.support.api_harness import ApiHarness

WITH_SECRET = TaskSpec(ContainerSpec=ContainerSpec(Secrets=[SecretReference(SecretID="s")]))


@pytest.fixture(autouse=True)
def read_ids(monkeypatch):
    task_ids = []

    async def read_output(_open_stream, _clock, _view, task, _tail, _timeout_s, _since_s):
        task_ids.append(task.id)
        return TaskOutput(b"cannot log in with hunter22\x1b[2J\n", health=b"refused")

    monkeypatch.setattr(output, "read_output", read_output)
    return task_ids


async def list_outputs(shop, rights=UNRESTRICTED):
    overview = await output.add_output(shop.inspect(), shop.view, rights, None, FakeClock())
    return {f.Name: f.Output for f in overview.Problems if f.Kind == "service"}


async def test_lines_are_masked_and_escaped(shop):
    secret = await shop.put(Secret(id="s", spec=SecretSpec(Name="key", Data=b"hunter22")))
    await shop.end(await shop.add_service("web", WITH_SECRET), "exit (1)")
    assert await list_outputs(shop) == {
        "web": ["cannot log in with ***\\x1b[2J", "health check: refused"]
    }

    await shop.put(replace(secret, spec=SecretSpec(Name="key")))

    ((note,),) = (await list_outputs(shop)).values()
    assert "cannot mask them" in note


async def test_only_logs_that_the_user_may_read_are_fetched(shop, read_ids):
    for name in ("shop", "blog"):
        await shop.end(await shop.add_service(name, stack=name), "exit (1)")
    scopes = ScopeIndex([AccessScope(Name="shop"), AccessScope(Name="blog")])
    may_read = {"shop": Permissions(frozenset({("logs", "service")}))}

    outputs = await list_outputs(shop, Rights("ada", scopes, NO_PERMISSIONS, may_read, roles={}))

    assert (bool(outputs["shop"]), outputs["blog"], read_ids) == (True, [], ["t1"])


async def test_only_the_first_findings_get_output(shop, read_ids):
    for number in range(output.MAX_FINDINGS + 3):
        await shop.end(await shop.add_service(f"web{number}"), "exit (1)")

    await list_outputs(shop)

    assert len(read_ids) == output.MAX_FINDINGS


async def test_named_findings_get_their_lines_without_any_check(shop):
    await shop.add_service("web")  # no check would report this service
    app = ApiHarness(shop.cluster).app
    app.app.state.manager_env, app.app.state.open_stream = SimpleNamespace(clock=FakeClock()), None

    overview = await app.get("/cluster/overview?output=1&finding=t1,exited,&finding=gone,exited,")

    assert [(f["Name"], f["Reason"], len(f["Output"])) for f in overview["Problems"]] == [
        ("web", "exited", 2)
    ]


async def test_named_task_of_another_scope_is_left_out(shop):
    await shop.add_service("web")

    overview = output.parse_named_findings(ScopedView(shop.view.state, {"blog"}), ["t1,exited,"])

    assert overview.Problems == []


@pytest.mark.parametrize("texts", [["t1"], ["t1,a,b,c"], ["t1,exited,"] * 41])
async def test_malformed_findings_are_refused(shop, texts):
    with pytest.raises(InvalidArgument, match="TaskID,Reason,Since"):
        output.parse_named_findings(shop.view, texts)
