"""The comment that --markdown writes for a pull request."""

from pathlib import Path

import pytest

from skep.client.core.environments import derive_slug
from skep.client.main import main
from tests.unit.skep.client.deploy.harness import ENVIRONMENT, PLAN, daemon, status
from tests.unit.skep.client.output.markdown_parser import PARSER

__all__ = ["daemon"]

FLAGS = ["--stack=shop", "--resolve-image=never", "--markdown=comment.md"]
CONTAINER = "TaskTemplate.ContainerSpec"


def run(verb, *flags, exit_code=0):
    assert main([verb, *FLAGS, *flags]) == exit_code
    return Path("comment.md").read_text()


def change(values, name="shop_web"):
    fields = [{"Path": path, "Old": None, "New": value} for path, value in values.items()]
    return {"Kind": "service", "Name": name, "Action": "update", "Fields": fields}


def hazard(message):
    return {"Kind": "data", "Object": "service shop_db", "Message": message, "Remedy": "r"}


def test_deploy_has_its_address_expiry_hazards_and_changes(daemon):
    daemon.responses["/stacks/shop"]["Environment"] = ENVIRONMENT
    daemon.responses["/stacks/shop/deploy"] |= {
        "Changes": [
            change({f"{CONTAINER}.Image": "web:2", f"{CONTAINER}.Secrets[a].File.Mode": "292"})
        ],
        "Hazards": [hazard("it has no volume")],
    }

    assert run("deploy", "--commit=abc").split("\n\n") == [
        "### Deployed: `shop`",
        "- Address: <https://pr-12.test>\n- Expires: 2027-01-05 12:00:00 UTC\n"
        "- Stack: `shop`, revision 2\n- Commit: `abc`",
        "**Warnings**",
        "```text\ndata: service shop_db: it has no volume\n```",
        "**Changes**",
        "```diff\n~ service shop_web\n    Image: (none) -> web:2\n```\n",
    ]


def test_name_of_a_branch_stays_text_in_the_headline(daemon):
    name = "fix/`@all`<b>[a](b)#1"
    Path("compose.yaml").write_text(
        "{name: shop, services: {web: {image: web}}, x-skep: {environments: {fix/*: {}}}}"
    )
    daemon.responses["/stacks/shop/settings"]["IsNew"] = True
    stack = f"shop-{derive_slug(name)}"
    daemon.responses = {path.replace("shop", stack): r for path, r in daemon.responses.items()}
    daemon.responses["/version"] = {"Components": [{"Name": "Skep", "Version": "0.5.0"}]}

    assert main(["deploy", *FLAGS[1:], "--env", name]) == 0

    headline = PARSER.parse(Path("comment.md").read_text())[1]
    assert [(token.type, token.content) for token in headline.children] == [
        ("text", "Deployed: "),
        ("code_inline", name),
    ]


def test_plan_has_the_host_names_of_the_files(daemon):
    daemon.responses["/stacks/shop/plan"] = PLAN | {"Changes": [change({})]}

    comment = run("plan", "--detailed-exitcode", exit_code=7)

    assert comment.startswith("### Plan: `shop`\n\n- Address: `a.test`\n")
    assert "Plan 1: 0 to create, 1 to update, 0 to remove." in comment


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("states", "flag", "exit_code", "headline"),
    [
        (["rolled_back"], "-q", 1, "The deploy failed, and was rolled back"),
        (["deployed"], "-q", 0, "Deployed, but not all services run"),
        (["rollback_failed"], "-q", 1, "The deploy failed"),
        (["paused", "paused"], "--until-paused", 0, "The deploy waits for promotion"),
        (["paused", "halted"], "-q", 3, "The deploy has stopped, and needs a decision"),
        (["deploying"], "--detach", 0, "The deploy has started"),
        (["deploying"], "--timeout=1s", 4, "The result of the deploy is unknown"),
    ],
)
def test_headline_has_the_result_but_not_its_reason(daemon, states, flag, exit_code, headline):
    daemon.responses["/stacks/shop"] = status(*states, reason="it printed hunter2")[1]

    comment = run("deploy", flag, exit_code=exit_code)

    assert comment.startswith(f"### {headline}: `shop`\n")
    assert "hunter2" not in comment


@pytest.mark.parametrize("verb", ["plan", "deploy"])
def test_broken_file_replaces_an_earlier_success(daemon, verb):
    run("deploy")
    Path("compose.yaml").write_text("services: [hunter2")

    assert run(verb, exit_code=1) == f"### The {verb} failed\n\nSee the job's log for the reason.\n"


def test_result_is_unknown_while_the_command_runs(daemon):
    seen = []
    daemon.responses["/stacks/shop/deploy"] = lambda _: seen.append(Path("comment.md").read_text())

    comments = [run("deploy", exit_code=5), seen[0]]

    assert all(
        text.startswith("### The result of the deploy is unknown: `shop`") for text in comments
    )


def test_refused_deploy_has_its_hazard_and_the_address_of_the_earlier_release(daemon):
    del daemon.responses["/stacks/shop/deploy"]
    daemon.responses["/stacks/shop"] = status("rolled_back")[1] | {"Environment": ENVIRONMENT}
    daemon.responses["/stacks/shop/plan"] = PLAN | {
        "Hazards": [hazard("m") | {"Name": "data:db:1"}]
    }

    comment = run("deploy", exit_code=1)

    assert comment.startswith("### The deploy failed: `shop`")
    assert "has not changed.\n\n- Address: <https://pr-12.test>" in comment
    assert "data:db:1: service shop_db: m" in comment


def test_bad_path_stops_the_deploy_before_any_request(daemon, capsys):
    assert main(["deploy", *FLAGS, "--markdown=missing/comment.md"]) == 1
    assert "cannot write missing/comment.md" in capsys.readouterr().err
    assert daemon.requests == []


def test_private_values_are_hidden_even_with_show_values(daemon):
    Path(".env").write_text("KEY=swordfish\n")
    Path("compose.yaml").write_text("services: {web: {image: web, command: [serve, '--key=$KEY']}}")
    paths = (f"{CONTAINER}.Env.TIER", f"{CONTAINER}.Args", "Labels.team", "Labels.skep.notify")
    daemon.responses["/stacks/shop/deploy"] |= {
        "Changes": [change(dict.fromkeys(paths, "hunter2") | {"Hostname": "swordfish"})],
        "Hazards": [hazard("it uses swordfish"), hazard("it uses redis://a:hunter2@b")],
        "Warnings": ["hunter2"],
    }

    comment = run("deploy", "--show-values")

    assert "Env.TIER: (none) -> (hidden)" in comment
    assert [word for word in ("hunter2", "swordfish") if word in comment] == []


def test_huge_deploy_full_of_markup_stays_code_and_fits_a_comment(daemon):
    text = "`@all\n```\n/merge\n<b>[a](//b.test)" + "ü" * 600
    daemon.responses["/stacks/shop"] |= {
        "Environment": ENVIRONMENT | {"Addresses": [text] * 100},
        "FailedTasks": [{"Name": text, "Node": text}] * 100,
    }
    daemon.responses["/stacks/shop/deploy"] |= {
        "Changes": [change({text: text}, text)] * 100,
        "Hazards": [hazard(text)] * 100,
    }

    comment = run("deploy", f"--commit={text}")

    tokens = [child for token in PARSER.parse(comment) for child in token.children or [token]]
    assert {token.type for token in tokens if "@all" in token.content} == {"code_inline", "fence"}
    assert "\n/" not in comment
    assert comment.endswith(" more lines\n```\n")
    assert len(comment.encode()) < 65_000
