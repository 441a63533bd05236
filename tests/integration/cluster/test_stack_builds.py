"""`skep stack deploy` builds: deploy-from-source.md, failures, and builds on another node."""

import json
import os
import re
import shutil
import signal
from pathlib import Path

import pytest

from tests.integration.cluster.access import call_as_root
from tests.integration.cluster.projects import AT_ONCE, QUICK, write
from tests.integration.cluster.services import running_tasks
from tests.manual import shell
from tests.manual.pages import example
from tests.support.trust_policies import policy
from tests.support.waiting import wait_until

IDLE = "deploy: {replicas: 0}"

STACK_WITH_BUILD_SECRET = """\
name: private
services:
  app:
    build:
      dockerfile_inline: |
        FROM busybox
        ARG VERSION
        RUN --mount=type=secret,id=token test -s /run/secrets/token && echo "$$VERSION" > /version
      args: [VERSION]
      secrets: [token]
    command: [sleep, infinity]
    init: true
secrets:
  token: {environment: TOKEN}
"""


@pytest.fixture
def manager(swarm):
    """Provide the manager, with an empty working directory."""
    shutil.rmtree(shell.home(swarm[0]))
    return swarm[0]


def get_image(manager, service):
    return manager.get(f"/services/{service}")["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]


def read_from_image(host, manager, service, command):
    image = re.sub(r":[^@]*@", "@", get_image(manager, service))
    return host.docker("run", "--rm", "--network=none", image, "sh", "-c", command).stdout


def list_task_ids(manager, service):
    return {task["ID"] for task in running_tasks(manager, service)}


def fetch_page(manager):
    return manager.run("curl", "-s", "--max-time", "5", "http://127.0.0.1:8080/", check=False)


def test_manual_deploys_a_change_and_an_unchanged_source_replaces_no_task(manager):
    # With a short monitor period, a first deploy can end before the nodes report on its ports.
    deploy = f"replicas: 3, update_config: {{parallelism: 0}}, rollback_config: {AT_ONCE}"
    compose = example("deploy-a-stack.md", "compose.yaml", {"replicas: 3": deploy})
    dockerfile = example("deploy-a-stack.md", "Dockerfile")
    write(manager, {"compose.yaml": compose, "Dockerfile": dockerfile, "index.html": "version 1\n"})

    output = shell.run(manager, example("deploy-a-stack.md", "deploy"))

    assert "Warning" not in output
    assert f"* build hello-web for linux/amd64 on {manager.hostname}: its source" in output
    assert "~ service hello_web (3 tasks replaced)" in output
    assert "-> hello-web:latest (to be built)" in output
    assert fetch_page(manager) == "version 2\n"
    tags = manager.docker("images", "hello-web", "--format", "{{.Tag}}").stdout.split()
    assert [tag[:5] for tag in tags] == ["skep-", "skep-"]

    task_ids = list_task_ids(manager, "hello_web")
    manager.docker("builder", "prune", "--all", "--force")
    clone = "mkdir clone && cp Dockerfile compose.yaml index.html clone && cd clone && date > notes"
    output = shell.run(manager, f"{clone}; skep stack plan --detailed-exitcode; skep stack deploy")
    assert "Building" not in output
    assert list_task_ids(manager, "hello_web") == task_ids

    shell.run(manager, "skep stack rollback hello")
    assert fetch_page(manager) == "version 1\n"


def test_sound_deploys_of_a_server_with_a_database_print_12_and_then_8_lines(manager):
    compose = """name: terse
services:
  web:
    build: .
    init: true
    ports: ["8090:80"]
    secrets: [password, session_key]
    depends_on: {db: {condition: service_healthy}}
  db:
    image: busybox
    command: [httpd, -f, -p, "5432"]
    init: true
    healthcheck: {test: "pidof httpd", interval: 1s}
    secrets: [password]
    volumes: ["rows:/var/lib/postgresql/data"]
volumes: {rows: }
secrets:
  password: {file: key.txt}
  session_key: {file: key.txt}"""
    dockerfile = example("deploy-a-stack.md", "Dockerfile")
    files = {"compose.yaml": compose, "Dockerfile": dockerfile, "index.html": "1", "key.txt": "k"}
    write(manager, files)

    first = shell.run(manager, "skep deploy")
    later = shell.run(manager, "printf 2 > index.html; skep deploy")

    assert manager.run("curl", "-s", "--max-time", "5", "http://127.0.0.1:8090/") == "2"
    assert len(first.splitlines()) <= 12, first
    assert len(later.splitlines()) <= 8, later
    shell.run(manager, "skep stack rm terse")  # a later test expects no secret


def test_secret_reaches_the_step_and_no_disk(swarm, manager):
    write(manager, {"secrets.yaml": STACK_WITH_BUILD_SECRET})
    token = os.urandom(12).hex()

    output = shell.run(manager, f"VERSION=1.2 TOKEN={token} skep stack deploy -c secrets.yaml")

    assert read_from_image(manager, manager, "private_app", "cat /version") == "1.2\n"
    assert manager.get("/secrets") == []
    assert token not in output
    assert manager.run("grep", "-rlsF", "-D", "skip", token, str(manager.root), check=False) == ""


def test_only_changed_files_travel_and_the_image_equals_the_directory(manager):
    write(
        manager,
        {
            "compose.yaml": f"name: tree\nservices:\n  a: {{build: app, {IDLE}}}",
            "app/Dockerfile": "FROM busybox\nCOPY . /app",
            "app/.dockerignore": "*.log\nDockerfile\n.dockerignore",
            **{f"app/{name}": name for name in ("a.log", "keep", "gone", "dir/file", "same size")},
        },
    )
    assert "sending 4 of 4 files" in shell.run(manager, "skep stack deploy")
    changes = """cd app; rm -r gone dir; ln -s /etc/shadow dir; touch keep
        touch -r 'same size' ../time; printf 'SAME SIZE' > 'same size'
        touch -r ../time 'same size'; cd .."""

    output = shell.run(manager, f"{changes}; skep stack deploy")

    assert "sending 1 of 2 files" in output
    listing = read_from_image(manager, manager, "tree_a", "cd /app; ls; readlink dir; cat same*")
    assert listing.splitlines() == ["dir", "keep", "same size", "/etc/shadow", "SAME SIZE"]


def test_failed_build_shows_its_step_and_changes_nothing(manager):
    write(
        manager,
        {
            "compose.yaml": "name: broken\nservices: {a: {build: a}, slow: {build: slow}}",
            "a/Dockerfile": "FROM busybox\nRUN echo no such $((6*7)) >&2; exit 3",
            "slow/Dockerfile": "FROM busybox\nRUN sleep 1001",
        },
    )

    output = shell.run(manager, "skep stack deploy", exit_code=1)

    assert "[2/2] RUN echo no such $((6*7)) >&2; exit 3\n  | no such 42\n  Dockerfile:2: " in output
    assert "broken" not in [stack["Name"] for stack in manager.get("/stacks")]
    wait_until(lambda: not is_sleeping(1001), "the other build to stop", 30)


def is_sleeping(seconds):
    def read(path):
        try:
            return path.read_bytes()
        except OSError:
            return b""

    return f"sleep\0{seconds}\0".encode() in map(read, Path("/proc").glob("[0-9]*/cmdline"))


def test_another_node_builds_for_a_drained_manager_and_an_interrupt_stops_it(swarm, manager):
    compose = f"name: far\nservices:\n  a: {{build: ., {IDLE}}}"
    write(manager, {"compose.yaml": compose, "Dockerfile": "FROM busybox\nCOPY big /big"})
    (shell.home(manager) / "big").write_bytes(os.urandom(5 << 20))
    manager.docker("node", "update", "--availability=drain", manager.hostname)
    try:
        output = shell.run(manager, "skep stack deploy")
        [builder] = [host for host in swarm[1:] if f" on {host.hostname}: " in output]
        copied = read_from_image(builder, manager, "far_a", "sha256sum < /big")
        assert copied == shell.run(manager, "sha256sum < big")

        write(manager, {"Dockerfile": "FROM busybox\nRUN sleep 1002"})
        process = shell.start(manager, "exec skep stack deploy")
        wait_until(lambda: is_sleeping(1002), "the step to start", 60)
        process.send_signal(signal.SIGINT)

        output = shell.finish(process, exit_code=130)
        assert f" on {builder.hostname}: " in output
        assert "the builds are cancelled, and nothing has changed" in output
        wait_until(lambda: not is_sleeping(1002), "the step to stop", 30)
    finally:
        manager.docker("node", "update", "--availability=active", manager.hostname)


def test_plan_id_covers_the_source_and_a_refused_deploy_builds_nothing(manager):
    compose = f"name: reviewed\nservices:\n  a: {{build: ., {IDLE}}}"
    write(manager, {"compose.yaml": compose, "Dockerfile": "FROM busybox\nCOPY f /f", "f": "1"})
    plan = json.loads(
        shell.run(manager, "skep stack plan --detailed-exitcode --format json 2>notes", 7)
    )
    deploy = f"skep stack deploy --plan {plan['ID']}"
    assert [build["Services"] for build in plan["Builds"]] == [["reviewed_a"]]

    outdated = shell.run(manager, f"printf 2 > f; {deploy}", exit_code=1)
    write(manager, {"f": "1", "bad.yaml": compose.replace(IDLE, "mem_reservation: 9000G")})
    refused = shell.run(manager, "skep stack deploy -c bad.yaml", exit_code=1)
    shell.run(manager, deploy)

    assert "plan again" in outdated
    assert "would find no node" in refused
    assert "Building" not in outdated + refused
    assert read_from_image(manager, manager, "reviewed_a", "cat /f") == "1"


def test_services_share_a_build_and_flags_decide_whether_it_runs(manager):
    compose = f"""name: shared
services:
  a: {{build: ., image: "app:1", pull_policy: build, {IDLE}}}
  b: {{build: ., {IDLE}}}
  c: {{image: "app:1", {IDLE}}}"""
    dockerfile = "FROM busybox\nRUN cat /proc/sys/kernel/random/uuid > /id"
    write(manager, {"compose.yaml": compose, "Dockerfile": dockerfile})
    assert "no image yet" in shell.run(manager, "skep stack deploy --no-build", 1)

    output = shell.run(manager, "skep stack deploy")

    assert output.count("Building") == 1
    images = [get_image(manager, f"shared_{name}").split("@") for name in "abc"]
    assert [name for name, _ in images] == ["app:1", "shared-b:latest", "app:1"]
    assert len({digest for _, digest in images}) == 1

    shell.run(manager, "skep stack deploy --no-cache")
    rebuilt = get_image(manager, "shared_a")
    assert rebuilt != "@".join(images[0])

    write(manager, {"Dockerfile": "FROM nothing"})
    assert "has no changes" in shell.run(manager, "skep stack deploy --no-build")


def test_onbuild_trigger_gets_the_whole_context(manager):
    manager.docker("build", "-t", "onbuild", "-", stdin=b"FROM busybox\nONBUILD COPY f /f")
    compose = f"name: trigger\nservices:\n  a: {{build: ., {IDLE}}}"
    write(manager, {"compose.yaml": compose, "Dockerfile": "FROM onbuild", "f": "1"})

    shell.run(manager, "skep stack deploy; printf 2 > f; skep stack deploy")

    assert read_from_image(manager, manager, "trigger_a", "cat /f") == "2"


def test_options_reach_the_build(manager):
    compose = f"""name: options
services:
  a:
    {IDLE}
    build:
      context: app
      dockerfile: ../build/Containerfile
      target: one
      labels: {{team: shop}}
      extra_hosts: ["db=192.0.2.7"]
      shm_size: 7m
      ulimits: {{nofile: 777}}
      additional_contexts: {{assets: ./assets, base: "docker-image://busybox"}}
      secrets: [{{source: key, target: renamed}}]
secrets:
  key: {{file: app/key}}"""
    dockerfile = """FROM base AS one
COPY . /app
COPY --from=assets logo /app/
RUN --mount=type=secret,id=renamed (ls /app; wc -c < /run/secrets/renamed; ulimit -n; \\
    grep -w db /etc/hosts | cut -f1; grep -o size=7168k /proc/mounts) > /result
FROM one
RUN false"""
    files = {"build/Containerfile": dockerfile, "build/Containerfile.dockerignore": "ignored"}
    files |= dict.fromkeys(("app/key", "app/ignored", "app/code", "assets/logo"), "123")
    write(manager, {"compose.yaml": compose, **files})

    output = shell.run(manager, "skep stack deploy")

    assert "key is left out of the build context" in output
    result = read_from_image(manager, manager, "options_a", "cat /result")
    assert result.split() == ["code", "logo", "3", "777", "192.0.2.7", "size=7168k"]
    image_id = get_image(manager, "options_a").partition("@")[2]
    assert manager.get(f"/images/{image_id}/json")["Config"]["Labels"] == {"team": "shop"}


def test_trust_policy_refuses_a_build_until_the_rule_that_it_names_is_added(manager):
    compose = f"name: signed\nservices: {{web: {{build: ., {IDLE}}}}}"
    write(manager, {"compose.yaml": compose, "Dockerfile": "FROM busybox\nENV a=b\n"})
    rules = {"*": "refuse release", "busybox": "allow-local"}
    call_as_root(manager, "POST", "/cluster/trust", policy(rules))
    try:
        refusal = shell.run(manager, "skep stack deploy 2>&1", exit_code=1)
        call_as_root(
            manager, "POST", "/cluster/trust", policy({**rules, "signed-web": "allow-local"})
        )
        output = shell.run(manager, "skep stack deploy 2>&1")
    finally:
        manager.skep("trust", "rm")

    assert "refuses image signed-web:latest (to be built): it is in no registry" in refusal
    assert "add an `allow-local` rule for signed-web" in refusal
    assert "Building" not in refusal
    assert "Revision 1 of stack signed is deployed" in output


def test_builds_get_the_present_image_of_another_service(manager):
    manager.docker("build", "-t", "common", "-", stdin=b"FROM busybox\nRUN printf stale > /f")
    compose = f"""name: chain
services:
  base: {{build: base, image: common, pull_policy: build, {IDLE}}}
  tool: {{build: tool, profiles: [build]}}
  app: {{build: {{context: app, additional_contexts: {{tool: "service:tool"}}}}, {IDLE}}}"""
    dockerfile = """ARG BASE=common
FROM $BASE AS common
RUN --mount=from=tool,dst=/tool cat /f /tool/f > /seen"""
    files = {"app/Dockerfile": dockerfile, "base/Dockerfile": "FROM busybox\nCOPY f /f"}
    files["tool/Dockerfile"] = "FROM scratch\nCOPY --from=common /f /f"
    write(manager, {"compose.yaml": compose, "base/f": "1", **files})

    shell.run(manager, "skep stack deploy; printf 2 > base/f; skep stack deploy")
    assert read_from_image(manager, manager, "chain_app", "cat /seen") == "22"

    write(manager, {"app/Dockerfile": "FROM common\nRUN cp /f /seen"})
    write(manager, {"compose.yaml": compose.replace("context: app", "context: app, pull: true")})
    assert "Built common" not in shell.run(manager, "skep stack deploy")
    assert read_from_image(manager, manager, "chain_app", "cat /seen") == "2"

    write(manager, {"app/Dockerfile": "ARG BASE=commonx\nFROM ${BASE%x}"})
    assert "this deploy builds common too" in shell.run(manager, "skep stack deploy", exit_code=1)


def test_plan_knows_a_database_before_its_build(manager):
    compose = """name: rows
services: {a: {build: a, volumes: ["rows:/rows"]}, b: {build: b, volumes: ["rows:/rows"]}}
volumes: {rows: }"""
    files = {"a/Dockerfile": "FROM postgres:16", "b/Dockerfile": "FROM postgres:17"}
    write(manager, {"compose.yaml": compose, **files})

    output = shell.run(manager, "skep stack plan", exit_code=1)

    assert "it would write to the volume rows_rows beside" in output


def test_deploy_names_hidden_files_and_an_ignored_image(manager):
    manager.docker("tag", "busybox", "localhost:1/own")
    # A stack's history outlives the test.
    compose = f"""name: hidden{os.urandom(4).hex()}
services:
  a: {{build: ., image: "localhost:1/own", volumes: [/same, /empty, /missing], {IDLE}}}"""
    dockerfile = """FROM busybox
COPY f /dist/
RUN mkdir /same /empty; echo 1 > /same/f; cp /dist/f /empty/.keep
VOLUME /dist"""
    write(manager, {"compose.yaml": compose, "Dockerfile": dockerfile, "f": "1"})

    output = shell.run(manager, "skep stack deploy --all-notes; printf 2 > f; skep stack deploy")

    assert re.findall(r"the volume at (\S+) gets", output) == ["/dist", "/same"]
    assert re.findall(r"has other files at (\S+),", output) == ["/dist"]
    assert "a node has an image localhost:1/own" in output


def test_volume_follows_the_image_on_nodes_that_never_run_it(swarm, manager):
    sleeper = f"command: sleep infinity\n    init: true\n    deploy: {{mode: global, {QUICK}}}"
    changes = {
        "image: nginx": f"image: busybox\n    {sleeper}",
        "build: .": f"build: .\n    {IDLE}",
    }
    compose = example("deploy-from-source.md", "static.yaml", changes)
    write(
        manager, {"compose.yaml": compose, "Dockerfile": "FROM scratch\nCOPY f /app/static/\nCMD x"}
    )

    def read():
        names = [(h, h.docker("ps", "-qf", "name=site_proxy").stdout.strip()) for h in swarm]
        return {host.docker("exec", name, "cat", "/srv/static/f").stdout for host, name in names}

    for version in "12":
        shell.run(manager, f"printf {version} > f; skep stack deploy --resolve-image never")
    assert read() == {"2"}

    shell.run(manager, "skep stack rollback site")
    assert read() == {"1"}
