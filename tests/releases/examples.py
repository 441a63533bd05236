"""The steps that go through each release's manual, and the blocks that they leave out."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from tests.releases.third_release import access, deploys, objects, remote, setup
from tests.releases.transcript import CREATE, REMOVE_SERVICES, BlockKey, Correction, Step

_TASK_COUNTS = r"running: \d+ old, \d+ new"
_NEXT_STATE = r"\d+ % of traffic is on revision \d+: (starting|holding|baking).*"
_NUMBERS = r"\b\d[\d,.]*"
_WORKER_TOKEN = "$(docker -H $MANAGER_URL swarm join-token -q worker)"
# Without a terminal, as in a script.
_DEMO = {"-it skep-demo sh": "skep-demo true"}
_PRUNE = {"prune ": "prune --force "}


def _use_secrets(service: str) -> Step:
    return Step(f"""
        echo old | docker secret create password -
        echo old | docker config create settings -
        echo new | tee new-password.txt > settings.conf
        {CREATE} --name {service} --secret password --config settings web:1
        replicas {service} 1/1
    """)


_FOUR_REVISIONS = Step(f"""
    {CREATE} --name web --replicas 0 web:1
    for tag in 2 3 4; do docker service update -d --image web:$tag web; done >/dev/null
""")
_SHOW_IMAGE = Step("docker service inspect -f '{{.Spec.TaskTemplate.ContainerSpec.Image}}' web")
_SHOW_LABELS = Step("docker service inspect -f '{{json .Spec.Labels}}' web")

# What the prose of 0.1.0 and 0.2.0 promises, or these releases simply did.
_EARLY_HABITS = (
    Step(f"""
        {CREATE} --name typo --replicas 0 --label skep.scheduler=foo web:1
        {CREATE} --name place --replicas 0 --container-label skep.rollout.strategy=canary web:1
        docker volume create --label skep.rebalance=auto --label a=1 one
        docker volume create --label b=1 other
        docker volume prune --all --force --filter 'label!=a' --filter 'label!=b'
        docker volume ls --format '{{{{.Name}}}}'
        docker volume rm one other
    """),
    Step("""
        docker context create elsewhere --docker host=unix:///nowhere.sock
        unset DOCKER_HOST
        docker context use elsewhere
        skep cluster status | grep -c 'has a quorum'
        skep network doctor >/dev/null
        docker context use default
    """),
    Step("""
        echo hush | docker secret create modeless -
        id=$(docker secret inspect -f '{{.ID}}' modeless)
        secret='{"SecretID": "'$id'", "SecretName": "modeless", "File": {"Name": "s", "Mode": 0}}'
        task='"ContainerSpec": {"Image": "web:1", "Secrets": ['$secret']}'
        place='"Placement": {"Constraints": ["node.role==manager"]}'
        curl -fso /dev/null --unix-socket /run/skep.sock http://localhost/services/create \\
            --json '{"Name": "reader", "TaskTemplate": {'"$task, $place"'}}'
        replicas reader 1/1
        echo $(docker exec $(docker ps -q -f name=reader) ls -lL /run/secrets/s | cut -c1-10)
    """),
    REMOVE_SERVICES,
)


def _leave_and_join(block: BlockKey) -> Sequence[Step]:
    """Run the block that sets up a swarm; each of its commands has its own machine."""
    values = {"SWMTKN-1-... 10.0.0.1": f"{_WORKER_TOKEN} $MANAGER", "10.0.0.1": "$OWN"}
    return (
        Step(block, values, host=1, lines=slice(4, 5)),
        Step(block, values, host=1, lines=slice(0, 2)),
        Step("docker swarm leave --force", host=1),
        Step(block, values, host=1, lines=slice(2, 3)),
        Step(block, values, lines=slice(3, 4)),
    )


def _restore_on_worker(block: BlockKey, lines: slice) -> Sequence[Step]:
    return (
        Step("docker swarm leave --force", host=1),
        Step("cp $(dirname ${MANAGER_URL#unix://})/home/*.{bak,key} .", host=1),
        Step(block, host=1, lines=lines, output="none"),
        Step("docker node inspect -f '{{.Spec.Role}}' self", host=1),
    )


_FIRST: Sequence[Step] = (
    Step(("README.md", 2), _DEMO),
    Step(f"{CREATE} --name web web:1"),
    Step(("services.md", 2), {"update ": "update -d "}, lines=slice(0, 1)),
    _SHOW_LABELS,
    Step(("services.md", 2), {"update ": "update -d "}, lines=slice(1, 2)),
    _SHOW_LABELS,
    *_EARLY_HABITS,
    *_leave_and_join(("swarm.md", 1)),
    Step(("swarm.md", 2), lines=slice(0, 1), output="none"),
    *_restore_on_worker(("swarm.md", 2), slice(1, 2)),
)

_WATCH = "skep rollout status --watch web"
_AT_GATE = "rollout web 'waits to be promoted'"
_SECOND: Sequence[Step] = (
    Step(("README.md", 1), _DEMO, lines=slice(1, 2)),
    Step(
        ("rollouts.md", 1),
        {"10:5m": "10:1s", _WATCH: f"({_AT_GATE}; skep rollout abort web >/dev/null) & {_WATCH}"},
        output="last line",
        varying=_TASK_COUNTS,
    ),
    Step(f"""
        update_state web
        skep rollout retry web
        {_AT_GATE}
        update_state web
        skep rollout status web
        skep rollout ls
    """),
    Step(("rollouts.md", 2), varying=_NEXT_STATE),
    # "Without -d, docker service update waits, and ends with an error at a pause."
    Step("""
        timeout 60 docker service update --quiet --image web:2 web >/dev/null
        update_state web
        docker service rollback -d web
        update_state web
        skep rollout history web
    """),
    Step(("rollouts.md", 4)),
    Step(f"""
        {_AT_GATE}
        update_state web
        skep rollout promote web
        rollout web baking
        skep rollout complete web
        {_WATCH}
        update_state web
    """, varying=f"{_NEXT_STATE}|{_TASK_COUNTS}"),
    Step("docker network create -d overlay shop"),
    Step("""
        docker service rm web
        docker service create -d --name web --network shop \\
            --label skep.rollout.strategy=blue-green --label skep.rollout.steps=0:pause,100 web:3
        replicas web 1/1
    """),
    Step(("rollouts.md", 8), {"web-tests:1 curl -f": "busybox wget -q -O -", "/health": "/"}),
    Step(f"{_AT_GATE}\nupdate_state web"),
    REMOVE_SERVICES,
    Step(("rollouts.md", 3), {"services:": 'version: "3.8"\nservices:'}, file="stack.yml"),
    Step("""
        docker stack deploy --detach -c stack.yml store
        replicas store_web 1/1
        sed -i s/web:2/web:3/ stack.yml
        docker stack deploy --detach -c stack.yml store
        rollout store_web holding
        skep rollout status store_web
        update_state store_web
    """),
    REMOVE_SERVICES,
    _FOUR_REVISIONS,
    Step(("services.md", 2)),
    _SHOW_IMAGE,
    Step(("services.md", 3), {"update ": "update -d "}),
    REMOVE_SERVICES,
    Step(("services.md", 4)),
    Step(("services.md", 5)),
    _use_secrets("user"),
    Step(("services.md", 6)),
    *_EARLY_HABITS,
    Step(("operations.md", 1), _PRUNE, lines=slice(0, 2)),
    Step("skep doctor", output="none"),
    Step(("operations.md", 4), host=1, lines=slice(0, 1)),
    Step(("operations.md", 4), lines=slice(1, 2)),
    Step(f"docker swarm join --token {_WORKER_TOKEN} $MANAGER:2377", host=1),
    *_leave_and_join(("swarm.md", 1)),
    Step(("swarm.md", 4), output="none"),
    Step(("swarm.md", 3), lines=slice(0, 2), output="none"),
    *_restore_on_worker(("swarm.md", 3), slice(2, 3)),
    Step(("operations.md", 2), varying=_NUMBERS),
)  # fmt: skip

_MEASUREMENTS = rf"{_TASK_COUNTS}|(?<=%) (?:-|[\d.]+ %)(?: \d+)+"
_THIRD: Sequence[Step] = (
    Step(("rollouts.md", 2), {"10:5m": "10:1s"}, output="none"),
    Step("update_state web\nskep rollout status web", varying=_MEASUREMENTS),
    Step(("rollouts.md", 3), lines=slice(0, 1)),
    Step("update_state web\nskep rollout status --quiet --watch web"),
    Step(("rollouts.md", 3), lines=slice(1, 3), output="none"),
    Step(("cli.md", 8), varying=r"(?m) \d+$"),
    Step(("rollouts.md", 4), varying=_NEXT_STATE),
    Step(("rollouts.md", 5), output="none"),
    Step("skep rollout history -q web\nskep rollout status --format '{{.State}} {{.Share}}' web"),
    REMOVE_SERVICES,
    _FOUR_REVISIONS,
    Step(("services.md", 2)),
    _SHOW_IMAGE,
    Step(("services.md", 3), {"update ": "update -d "}),
    Step(("maintenance.md", 4)),
    _SHOW_LABELS,
    REMOVE_SERVICES,
    Step(("services.md", 4)),
    Step(("services.md", 5)),
    Step(f"{CREATE} --name typo --label skep.scheduler=foo web:1"),
    REMOVE_SERVICES,
    _use_secrets("web"),
    Step(("secrets.md", 1)),
    Step(("secrets.md", 3), varying=r"\b[0-9a-z]{12}\b|host\d"),
    Step(("secrets.md", 5)),
    Step(("secrets.md", 6)),
    Step(("secrets.md", 12)),
    Step(("maintenance.md", 1), {"host2": "host1"}, output="last line"),
    Step(("stateful.md", 1), {"--quiet": "-d", "skep claim": "replicas db 2/2\nskep claim"}),
    Step(("maintenance.md", 3), {"host2": "host1"}),
    REMOVE_SERVICES,
    Step(("stacks.md", 1), file="blog.yml"),
    Step("echo key > api-key.txt"),
    Step(("stacks.md", 2), output="last line"),
    Step(("stacks.md", 3)),
    Step(("stacks.md", 5), output="last line"),
    Step(("stacks.md", 8), lines=slice(0, 1)),
    REMOVE_SERVICES,
    Step(("tasks.md", 1), {"create ": "create --stop-signal KILL "}),
    Step(("autoscaling.md", 1), {"create ": "create -d "}),
    Step(("autoscaling.md", 2), output="none"),
    Step(("api.md", 1), output="none"),
    Step(("monitoring.md", 12), output="none"),
    REMOVE_SERVICES,
    Step(("operations.md", 1), _PRUNE, lines=slice(0, 2)),
    Step(("swarm.md", 1)),
    Step(("swarm.md", 5), output="none"),
    Step(("swarm.md", 3), output="none"),
    *_restore_on_worker(("swarm.md", 4), slice(None)),
    Step(("operations.md", 2), varying=_NUMBERS),
)

_SHORT_DIGESTS = r"(?<=@sha256:)[0-9a-f]{12}"
# The guides for deploys, rollouts, secrets and jobs.
_FOURTH: Sequence[Step] = (
    Step(("deploy-a-stack.md", 5), {"replicas: 3": "replicas: 1"}, file="blog.yml"),
    Step("echo key > api-key.txt"),
    Step(("deploy-a-stack.md", 6), output="last line"),
    Step(("deploy-a-stack.md", 8), varying=_SHORT_DIGESTS),
    Step(("deploy-a-stack.md", 10), output="last line"),
    Step(("roll-back.md", 1), lines=slice(0, 2), varying=_SHORT_DIGESTS),
    Step(("roll-back.md", 1), lines=slice(2, 3), output="last line"),
    Step("docker service ls --format '{{.Name}} {{.Image}}'\nskep stack status -q blog"),
    REMOVE_SERVICES,
    _FOUR_REVISIONS,
    Step(("roll-back.md", 5)),
    _SHOW_IMAGE,
    REMOVE_SERVICES,
    Step(("canary.md", 1), {"10:5m": "10:1s", "--replicas 4": "--replicas 2"}, output="none"),
    Step("update_state web\nskep rollout status --format '{{.State}} {{.Step}} {{.Share}}' web"),
    Step(("canary.md", 3), output="none"),
    Step(("canary.md", 4), varying=_NEXT_STATE),
    REMOVE_SERVICES,
    Step(("use-secrets.md", 2), {"sleep 1000": "sleep 1000\n    init: true"}, file="env.yml"),
    Step("""
        printf '%s\\n' 'PASSWORD="s3cret"' "TOKEN='ab\\$cd'" > production.env
        skep stack deploy --quiet -c env.yml env
        skep exec env_app env | grep -E '^(PASSWORD|TOKEN)=' | sort
    """),
    REMOVE_SERVICES,
    _use_secrets("web"),
    Step(("use-secrets.md", 3), lines=slice(0, 1)),
    Step(("use-secrets.md", 3), lines=slice(1, 3), output="last line"),
    Step(("use-secrets.md", 5), lines=slice(0, 1), output="last line"),
    Step(("use-secrets.md", 5), lines=slice(1, 3), varying=r"\b[0-9a-z]{12}\b|host\d"),
    Step("skep exec web cat /run/secrets/password /settings"),
    REMOVE_SERVICES,
    Step(("run-jobs.md", 1)),
    Step(("run-jobs.md", 5)),
)

_IN_BLOG = {"skep rollback": "skep rollback --stack blog"}
_FIND_COPY = "copy=$(api /cluster/volumes | grep -o 'store_rows.replaced-[0-9a-z]*' | head -1)"
_KILL = "\n    stop_signal: SIGKILL"
# A canary's steps wait for requests, and a slow machine outlasts those of the example.
_VISITORS = """
    while sleep 0.1; do curl -s --rate 20/s "http://$MANAGER:8080/?[1-20]"; done >/dev/null 2>&1 &
    trap "kill $!" EXIT
"""
# The guides for deploys, rollouts, secrets, jobs and backups.
_FIFTH: Sequence[Step] = (
    Step(("deploy-a-stack.md", 5), {"replicas: 3": "replicas: 1"}, file="blog.yml"),
    Step("echo key > api-key.txt"),
    Step(("deploy-a-stack.md", 6), output="last line"),
    Step(("deploy-a-stack.md", 8), varying=_SHORT_DIGESTS),
    Step(("deploy-a-stack.md", 10), output="last line"),
    Step(("roll-back.md", 1), _IN_BLOG, lines=slice(0, 2), varying=_SHORT_DIGESTS),
    Step(("roll-back.md", 1), _IN_BLOG, lines=slice(2, 3), output="last line"),
    Step("docker service ls --format '{{.Name}} {{.Image}}'\nskep stack status -q blog"),
    REMOVE_SERVICES,
    _FOUR_REVISIONS,
    Step(("roll-back.md", 5)),
    _SHOW_IMAGE,
    REMOVE_SERVICES,
    Step(
        ("canary.md", 1),
        {"10:1m": "10:1s", "replicas: 4": "replicas: 2", "bake: 2m": "bake: 1s"},
        file="compose.yaml",
    ),
    Step(
        ("canary.md", 2),
        {"10.199.0.11": "'$MANAGER'", "20000": "600"},
        output="none",
        setup=_VISITORS,
    ),
    Step("skep rollout status --format '{{.State}} {{.Step}} {{.Share}}' site_web"),
    Step(("canary.md", 3), output="none", setup=_VISITORS),
    Step(("canary.md", 4), output="none", setup=_VISITORS),
    Step(("canary.md", 5), output="none", setup=_VISITORS),
    Step("docker service ls --format '{{.Name}} {{.Image}}'"),
    REMOVE_SERVICES,
    Step(("use-secrets.md", 2), {"sleep 1000": f"sleep 1000{_KILL}"}, file="env.yml"),
    Step("""
        printf '%s\\n' 'STRIPE_KEY="first key"' "TOKEN='ab\\$cd'" > production.env
        echo second key > new-key.txt
        skep deploy --quiet -c env.yml --stack shop
    """),
    Step(("use-secrets.md", 7), output="last line"),
    Step("skep exec shop_app env | grep -E '^(STRIPE_KEY|TOKEN)=' | sort"),
    REMOVE_SERVICES,
    _use_secrets("web"),
    Step(("use-secrets.md", 3), lines=slice(0, 1)),
    Step(("use-secrets.md", 3), lines=slice(1, 3), output="last line"),
    Step(("use-secrets.md", 5), lines=slice(0, 1), output="last line"),
    Step(("use-secrets.md", 5), lines=slice(1, 3), varying=r"\b[0-9a-z]{12}\b|host\d"),
    Step("skep exec web cat /run/secrets/password /settings"),
    REMOVE_SERVICES,
    Step(("run-jobs.md", 1), file="compose.yaml"),
    Step("skep deploy --quiet"),
    Step(("run-jobs.md", 2)),
    Step(("run-jobs.md", 4)),
    REMOVE_SERVICES,
    Step("""
        printf '%s\\n' "RESTIC_REPOSITORY=$PWD/backups" RESTIC_PASSWORD=a-password > backups.env
        skep secret create backups backups.env
        skep cluster label skep.backup.repository=backups
    """),
    Step(("back-up-data.md", 2), {"name: shop": "name: store"}, file="compose.yaml"),
    Step("skep deploy --quiet\nskep exec db sh -c 'echo saved > /data/row'"),
    Step(("back-up-data.md", 3), {"shop_": "store_"}, output="none"),
    Step("skep exec db sh -c 'echo newer > /data/row'"),
    Step(("back-up-data.md", 6), {"shop_": "store_"}, output="none"),
    Step("skep exec db cat /data/row"),
    Step(
        ("back-up-data.md", 8),
        {"shop_rows.replaced-k3x9q2mw": "$copy", "shop_": "store_"},
        setup=_FIND_COPY,
        output="none",
    ),
    Step("skep exec db cat /data/row"),
)


@dataclass(frozen=True)
class Chapter:
    """Steps that share a cluster and a transcript.

    has_tls:       each daemon has a TLS port for users who log in.
    has_registry:  `$REGISTRY` has `base:1` for three platforms, and `$ROOTFS_URL` is a tar file.
    ends_anew:     the last steps create a new cluster.
    heartbeat:     also the period of the nodes' statistics.
    corrections:   the only differences from the transcript, besides new fields of JSON.
    """

    version: str
    steps: Sequence[Step]
    has_tls: bool = False
    has_registry: bool = False
    ends_anew: bool = False
    heartbeat: str = "1m"
    corrections: Sequence[Correction] = ()


CHAPTERS: Mapping[str, Chapter] = {
    "0.1.0": Chapter("0.1.0", _FIRST),
    "0.2.0": Chapter("0.2.0", _SECOND),
    "0.3.0": Chapter("0.3.0", _THIRD),
    "0.3.0-access": Chapter(
        "0.3.0", access.STEPS, has_tls=True, has_registry=True, corrections=access.CORRECTIONS
    ),
    "0.3.0-deploys": Chapter("0.3.0", deploys.STEPS, corrections=deploys.CORRECTIONS),
    "0.3.0-objects": Chapter("0.3.0", objects.STEPS, heartbeat="15s"),
    "0.3.0-remote": Chapter("0.3.0", remote.STEPS, has_tls=True, has_registry=True),
    "0.3.0-setup": Chapter("0.3.0", setup.STEPS, has_registry=True, ends_anew=True),
    "0.4.0": Chapter("0.4.0", _FOURTH),
    "0.5.0": Chapter("0.5.0", _FIFTH),
}

_NO_COMMANDS = "a drawing, output or settings"
_MACHINE = "changes the machine or the clone; tests/integration/node covers that"
_REPEATED = "repeats commands of other blocks"
_SERVERS = "needs other servers, plugins or hardware"

LEFT_OUT: Mapping[str, Mapping[str, Sequence[str | BlockKey]]] = {
    "0.1.0": {
        _NO_COMMANDS: ("architecture.md", "logging.md", ("services.md", 1)),
        _MACHINE: ("benchmarks.md", ("README.md", 1), ("README.md", 3)),
    },
    "0.2.0": {
        _NO_COMMANDS: (
            "architecture.md", "configuration.md", "logging.md", ("services.md", 1),
            ("rollouts.md", 5), ("rollouts.md", 6), ("rollouts.md", 7),
        ),
        _MACHINE: ("benchmarks.md", "development.md", "install.md", ("swarm.md", 5)),
        _REPEATED: (("operations.md", 3), ("swarm.md", 2)),
        _SERVERS: ("kubernetes.md",),
    },
    "0.3.0": {
        _MACHINE: ("install.md", "rootless.md", ("swarm.md", 6), ("docker-files.md", 3)),
        "needs Vault": (
            "vault.md", ("identity.md", 2), ("swarm.md", 7), ("secrets.md", 17),
            ("secrets.md", 18), ("secrets.md", 19), ("secrets.md", 20),
        ),
        "needs Prometheus, or is a file for it": (
            "prometheus.md", ("rollouts.md", 9), ("rollouts.md", 10), ("secrets.md", 15),
        ),
        "needs a plugin": (
            "cluster-volumes.md", "logging.md", "network-plugins.md",
            "plugins.md", ("secrets.md", 16), ("volumes.md", 1),
        ),
        "needs an identity provider": (("providers.md", 2),),
        "needs an ACME server": (("rollouts.md", 1),),
        "needs an SSH server": (("cli.md", 2),),
        "needs Kubernetes": ("kubernetes.md",),
        "needs Traefik, nginx or HAProxy in a task": (
            ("proxies.md", 1), ("proxies.md", 3), ("proxies.md", 4), ("proxies.md", 5),
        ),
        "needs cosign, notation or Sigstore": (
            ("signed-images.md", 1), ("signed-images.md", 7), ("signed-images.md", 10),
            ("signed-images.md", 11),
        ),
        "needs AppArmor, SELinux or systemd": ("security-profiles.md",),
        "needs GPUs": (("privileges.md", 5),),
    },
}  # fmt: skip
"""By reason, the blocks that no step runs. A page stands for all of its other blocks.

Releases from 0.4.0 have no entry: their chapters run only a part of their guides.
"""
