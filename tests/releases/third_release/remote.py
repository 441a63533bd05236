"""Work from another machine: login.md, cli.md, ci.md and images.md; and the daemon's settings."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence

from tests.releases.third_release.access import act_as
from tests.releases.transcript import CREATE, REMOVE_SERVICES, BlockKey, Step
from tests.support.docker_plugins import CONFIGS

_NODE = {"node1": "$MANAGER"}
_REGISTRY = {"registry.example.com": "$REGISTRY"}
_PLUGINS = CONFIGS[0] / "cli-plugins" if CONFIGS else ""
_ALICE = act_as("alice")
_JOB = f"{act_as('.docker')} HOME=$PWD"
_JOB_IN_PROD = f"{_JOB} DOCKER_CONTEXT=prod"
_CI_SCRIPT = {"VERSION=3": "VERSION=bad", "/www/version": "/image", "node3": "host1"}
_USE_BUILDX = f"export DOCKER_CONFIG=$PWD/buildx; mkdir buildx; ln -s {_PLUGINS} buildx/"
# The rest of a statement depends on the version of buildx.
_STATEMENT = """| grep -oE '"([Pp]redicateType|_type|mediaType)":"[^"]*"'"""
_TLS_PORT = "-H tcp://0.0.0.0:2376 --tlsverify --tlscert ../server.pem --tlskey ../server-key.pem"


def _validate(
    block: BlockKey, replace: Mapping[str, str] | None = None, flags: str = ""
) -> Sequence[Step]:
    """Check a block as the daemon's settings."""
    return (
        Step(block, replace or {}, file="settings.json"),
        Step(f"skep daemon --validate --config-file settings.json {flags}".strip()),
    )


def _add_braces(key: str) -> dict[str, str]:
    """Return the replacements that make a file of a block that shows only one key."""
    return {f'"{key}"': f'{{"{key}"', "\n}\n": "\n}}\n"}


def _open_dashboard(block: BlockKey, setup: str = "") -> Step:
    """Run a block that serves the dashboard until it prints its address; then stop it."""
    wait = "await 'grep ^http address.txt'; kill $!; wait $!"
    commands = f" --no-open > address.txt & {wait}\ngrep ^http address.txt; rm address.txt\n"
    return Step(block, {"\n": commands}, setup=setup, varying=r"(?<=:)\d+|(?<==)[\w-]{20,}")


STEPS: Sequence[Step] = (
    Step("""
        printf 'FROM busybox\\nENV A=b\\n' | DOCKER_BUILDKIT=0 docker build -t app:1 -
        printf 'FROM busybox\\nENV A=c\\n' | docker buildx build --provenance=true \\
            -t $REGISTRY/app:1 -
    """, setup=_USE_BUILDX, output="none"),
    Step(("images.md", 3), {"registry.example.com": "'$REGISTRY'", "=1'": f"=1' {_STATEMENT}"}),
    Step(("images.md", 1), {"--rm": "--rm --pull=never"}, output="docker too"),
    Step(("images.md", 2), _REGISTRY),
    Step("""
        api /images/$REGISTRY/base:1/json?manifests=1 | grep -oE '"(Available|architecture)":[^,}]*'
        tar -tf arm64.tar | sort
    """),
    Step(("images.md", 4), {"https://example.com/rootfs.tar.gz": "$ROOTFS_URL"}),
    Step("docker run --rm rootfs:1 /bin/echo imported", output="docker too"),
    Step(("compatibility.md", 1)),
    *_validate(("configuration.md", 1), _add_braces("builder")),
    *_validate(("audit.md", 3)),
    *_validate(("dashboard-hosting.md", 1), flags=_TLS_PORT),
    *_validate(("privileges.md", 1)),
    *_validate(("privileges.md", 4)),
    *_validate(("login.md", 1), {"/etc/skep": ".."}),
    *_validate(("authorization-plugins.md", 1)),
    *_validate(("swarm.md", 8), _add_braces("auto-unlock")),
    *_validate(("swarm.md", 9), _add_braces("auto-unlock")),
    _open_dashboard(("dashboard.md", 1)),
    Step("""
        cp ../ca.pem .
        echo 'grants: [{user: job, role: admin, scope: "*"}]' > access.yaml
        skep access apply access.yaml
    """),
    Step(("login.md", 2)),
    Step(("login.md", 3), _NODE, setup=_ALICE),
    Step(("login.md", 4), {"node3": "$WORKER"}, setup=_ALICE),
    Step(("login.md", 5), setup=_ALICE),
    Step(("login.md", 6)),
    Step(("login.md", 7), _NODE, setup=_ALICE, lines=slice(0, 2)),
    Step(
        ("login.md", 7), _NODE, lines=slice(2, 3), output="types",
        setup="SKEP_TOKEN=$(cat monitor.token)",
    ),
    Step(("login.md", 8), {"node1": "localhost"}, file="nodes.py"),
    Step(
        "SKEP_TOKEN=$(cat monitor.token) $PYTHON nodes.py", varying=r"host\d",
        setup=f"PYTHON={sys.executable}; unset REQUESTS_CA_BUNDLE CURL_CA_BUNDLE",
    ),
    Step(("login.md", 9)),
    # The certificate of a login stands for one that the operator has issued.
    Step("skep user create job\nskep token create --user job --one-time > job.token"),
    Step("""
        skep login $MANAGER --tlscacert ca.pem --context job --token-stdin < job.token
        cp -r $(docker context inspect -f '{{.Storage.TLSPath}}' job)/docker certs
    """, setup=_JOB),
    Step(("ci.md", 1), _NODE, setup=_JOB),
    Step(f"""
        {CREATE} --name web --replicas 2 --label skep.rollout.strategy=canary \\
            --label skep.rollout.steps=50:pause,100 --label skep.rollout.bake=0s web:1
        replicas web 2/2
        docker service update -d --image web:2 web
        rollout web 'waits to be promoted'
    """),
    Step(("cli.md", 3), _NODE, setup=_JOB),
    Step(("cli.md", 7), setup=_JOB, output="docker too"),
    _open_dashboard(("cli.md", 5), _JOB),
    Step(("cli.md", 4), _NODE, setup=_JOB, output="none"),
    Step("update_state web\nskep rollout status --format '{{.State}} {{.Share}}' web"),
    REMOVE_SERVICES,
    # The only worker is drained, so its tasks must be able to move to the manager.
    Step(
        ("ci.md", 2), {"site:$": "web:$", "node.role == worker": "", "10m": "1s"},
        file="site.yml",
    ),
    Step(("ci.md", 3), _CI_SCRIPT, setup=_JOB, lines=slice(1, 4)),
    Step(("ci.md", 3), _CI_SCRIPT, setup=_JOB_IN_PROD, lines=slice(4, 9), output="last line"),
    Step(("ci.md", 3), _CI_SCRIPT, setup=_JOB_IN_PROD, lines=slice(9, 10), output="none"),
    Step(("ci.md", 3), _CI_SCRIPT, setup=_JOB_IN_PROD, lines=slice(10, -1), output="last line"),
    # Either service may be the first to fail.
    Step(
        ("ci.md", 3), _CI_SCRIPT, setup=_JOB_IN_PROD, lines=slice(-1, None),
        varying=r"(?<=job service site_).*",
    ),
    Step("docker service ls --format '{{.Name}} {{.Image}}'"),
)  # fmt: skip
