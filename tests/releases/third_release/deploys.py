"""Deploys: rollouts.md, gateway.md, stacks.md and compose-files.md."""

from __future__ import annotations

from collections.abc import Sequence

from tests.releases.transcript import CREATE, REMOVE_SERVICES, Correction, Step

_STATE = "{{.Strategy}} {{.State}} {{.Step}} {{.Share}} {{.StableTasks}} {{.NewTasks}}"
_SHOW_IMAGES = Step("docker service ls --format '{{.Name}} {{.Image}}'")
_SHOP = "--cacert fullchain.pem --resolve shop.example.com:443:127.0.0.1 https://shop.example.com/"
_ISSUE_CERTIFICATE = Step("""
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 \\
        -subj /CN=shop.example.com -addext subjectAltName=DNS:shop.example.com \\
        -keyout privkey.pem -out fullchain.pem
""")
_AWAIT_CERTIFICATE = Step(f"await 'curl -fs {_SHOP}'")
_WITHOUT_PROMETHEUS = {
    """        skep.rollout.interval: 30s
        skep.rollout.prometheus: http://127.0.0.1:9090
        skep.rollout.check.errors: >-
          sum(rate(errors_total{task=~"$$canary"}[1m]))
          / sum(rate(requests_total{task=~"$$canary"}[1m])) < 0.01
""": ""
}
_STAND_INS = {
    "traefik:v3": "web:1",
    "redis:8": "db:1",
    "shop:1": "web:2",
    "/health": "/",
    "replicas: 3": "replicas: 1",
    "skep.depends_on: db": "skep.depends_on: db\n        skep.stop-delay: 1s",
}


def _show_rollout(service: str) -> Step:
    return Step(f"skep rollout status --format '{_STATE}' {service}\nupdate_state {service}")


STEPS: Sequence[Step] = (
    Step(f"""
        docker network create -d overlay shop
        {CREATE} --name web --network shop --label skep.rollout.strategy=blue-green \\
            --label skep.rollout.steps=0:pause,100 web:3
        replicas web 1/1
    """),
    Step(("rollouts.md", 6), output="none"),
    Step("""
        rollout web '"Name":"smoke","State":"passing"'
        docker service logs --raw web-smoke | grep hello | uniq
    """, output="docker too"),
    _show_rollout("web"),
    REMOVE_SERVICES,
    Step(("rollouts.md", 7), lines=slice(0, 3), output="none"),
    Step("""
        await "curl -fs -H 'X-Canary: always' http://127.0.0.1:8082/image | grep web:2"
        await "curl -fs -H 'Host: next.example.com' http://127.0.0.1/image | grep web:2"
        curl -fsS -H 'Host: app.example.com' http://127.0.0.1/image
    """),
    Step(("rollouts.md", 7), lines=slice(3, 5)),
    _show_rollout("app"),
    REMOVE_SERVICES,
    Step(("rollouts.md", 18), output="none"),
    _show_rollout("proxy"),
    REMOVE_SERVICES,
    Step(("dashboard.md", 2)),
    Step("rollout web 'waits to be promoted'"),
    _show_rollout("web"),
    Step(("monitoring.md", 2)),
    REMOVE_SERVICES,
    Step(("rollouts.md", 11), {**_WITHOUT_PROMETHEUS, "5m": "1s", "10m": "1s"}, file="stack.yml"),
    Step(("rollouts.md", 12), file="deploy.sh"),
    Step("sh deploy.sh 1\nreplicas store_api 2/2", output="none"),
    Step(("rollouts.md", 13)),
    Step("skep rollout status --watch store_api\nsh deploy.sh bad", output="none"),
    Step("update_state store_api"),
    _SHOW_IMAGES,
    REMOVE_SERVICES,
    Step(("gateway.md", 1)),
    Step("await 'curl -fs http://127.0.0.1:8090/'"),
    Step(("gateway.md", 2), {"create ": "create -d "}, lines=slice(0, 2)),
    Step("""await "curl -fs -H 'Host: example.com' http://127.0.0.1/orders/7 | grep web:2" """),
    Step(("gateway.md", 2), lines=slice(2, 3)),
    _ISSUE_CERTIFICATE,
    Step(("gateway.md", 3)),
    _AWAIT_CERTIFICATE,
    _ISSUE_CERTIFICATE,
    Step(("gateway.md", 4)),
    _AWAIT_CERTIFICATE,
    REMOVE_SERVICES,
    Step(("stacks.md", 1), {"replicas: 3": "replicas: 1"}, file="blog.yml"),
    Step(("stacks.md", 6), {"10m": "1s"}, file="canary.yml"),
    Step("echo key > api-key.txt"),
    Step(("stacks.md", 2), output="last line"),
    Step(("stacks.md", 7), {"canary.yml blog": "canary.yml blog | tail -n 2"}, lines=slice(0, 1)),
    Step(("stacks.md", 7), lines=slice(1, 2), output="none"),
    Step(("stacks.md", 7), lines=slice(2, 3), output="last line"),
    Step(("stacks.md", 8), lines=slice(1, 2), output="last line"),
    Step("skep stack history blog\nskep stack status --format json blog"),
    _SHOW_IMAGES,
    REMOVE_SERVICES,
    Step(("stacks.md", 9), _STAND_INS, file="shop.yml"),
    Step(("stacks.md", 10), {"node2": "host1"}),
    Step("echo new > api-key.txt"),
    Step(("stacks.md", 11)),
    Step(("stacks.md", 12)),
    Step("docker exec shop_web.1 cat /run/secrets/api_key", output="docker too"),
    REMOVE_SERVICES,
    Step(("compose-files.md", 1), file="compose.yaml"),
    Step(("compose-files.md", 2), setup="export DB_PASSWORD=hush"),
    Step("DB_PASSWORD=hush skep stack config", varying=r"/\S*/home"),
    Step(("autoscaling.md", 4), {"image: worker": "image: web:2"}, file="scaled.yml"),
    Step("docker stack deploy --detach -c scaled.yml scaled\nskep autoscale ls -q"),
    REMOVE_SERVICES,
    # No rollout follows, so nothing calls these addresses.
    Step(f"""
        {CREATE} --name web --replicas 0 --label skep.rollout.strategy=canary web:1
        echo hush > token.txt
        cp fullchain.pem ca.pem
        echo https://localhost/chat > webhook-address.txt
    """),
    Step(("rollouts.md", 15), {"ci.example.com": "localhost"}),
    Step(("rollouts.md", 16)),
    Step("docker service inspect -f '{{json .Spec.Labels}}' web"),
)  # fmt: skip

CORRECTIONS: Sequence[Correction] = (
    Correction(
        "a service's message in a stack's deploy or status",
        "blog_web: step 1/2 (25 %), 25 % of traffic is on revision 2:",
        "blog_web: step 1/2 (25 %), 25 % of traffic is on revision 2 of the service:",
    ),
)
