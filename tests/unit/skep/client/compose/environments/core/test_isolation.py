"""An environment inherits no resource of another. Production's env file is absent by default."""

import pytest

from skep.api.types.deploys.stacks import StackDefaults
from skep.client.compose.core.report import ComposeError
from tests.unit.skep.client.compose.environments.conftest import web


def volume(keys):
    return web("volumes: [data:/data]", f"volumes: {{data: {{{keys}}}}}")


def secret(keys):
    return web("secrets: [key]", f"secrets: {{key: {{{keys}}}}}")


def http(keys):
    return web(f"x-skep: {{http: {{port: 80, {keys}}}}}")


# An overlay that only repeats these is still refused.
EXCLUSIVE = {
    "volume pgdata": volume("name: pgdata"),
    "device of volume data": volume("driver_opts: {type: nfs, o: addr=nas, device: ':/shop'}"),
    "folder /srv/shop": web("volumes: [/srv/shop/:/data]"),
    "folder .*/uploads": web("volumes: [./uploads:/data]"),
    "port 8080/tcp": web("ports: ['${PORT:-8080}:80']"),
    "host name shop.test": http("host: [$SKEP_ENV.test, Shop.Test.]"),
    "host name www.test": http("host: $SKEP_ENV.test, redirect-host: www.test"),
    "host name b.test": web(
        "labels: ['traefik.http.routers.$SKEP_ENV.rule=Host(`$SKEP_ENV`) || Host(`b.test`)']"
    ),
    "Traefik http service web": web(
        "deploy: {labels: [traefik.http.services.web.loadbalancer.server.port=80]}"
    ),
    "alias api on the network proxy": web(
        "networks: {proxy: {aliases: [api]}}", "networks: {proxy: {external: true}}"
    ),
    "secret fixed": secret("name: fixed, driver: generate"),
}
SHAREABLE = {
    "volume data": volume("external: true"),
    "volume media": volume("name: media, x-skep: {volume: shared}"),
    "folder /media": web("volumes: [/media:/m]\n    x-skep: {shared-folders: /m}"),
    "network backend": web("", "networks: {default: {name: backend}}"),
    "file app.env": web("env_file: app.env"),
    "file tls.key": web("volumes: [./tls.key:/tls.key:ro]"),
    "file key.txt": secret("file: key.txt"),
    "secret key": secret("external: true"),
    "command of secret key": secret("command: [pass, shop]"),
    "value of the variable KEY": secret("environment: KEY"),
    "setting skep.vault.path of secret key": secret(
        "driver: vault, x-skep: {vault: {path: kv/shop}}"
    ),
    "skep.backup.schedule of volume data": volume("x-skep: {backup: {schedule: 0 3 * * *}}"),
    "setting skep.backup.repository of service web": web("x-skep: {backup: {repository: s3}}"),
}
# Release 0.5.0 has let environments inherit these.
OUTSIDE = {
    "setting remote of volume data": volume("driver: rclone, driver_opts: {remote: 's3:shop'}"),
    "setting id of volume data": volume("driver: cloud, driver_opts: {id: '17', size: 1G}"),
    "setting item of secret key": secret("driver: plugin, labels: {item: shop}"),
    "setting skep.vault.role of secret key": secret("driver: vault, driver_opts: {role: shop}"),
    "setting parent of network default": web("", "networks: {default: {driver_opts: {parent: a}}}"),
    "setting caddy of service web": web("labels: {caddy: shop.test}"),
    "setting address of service web": web("logging: {driver: gelf, options: {address: logs}}"),
    "setting extra_hosts of service web": web("extra_hosts: ['db:10.0.0.5']"),
    "setting network_mode of service web": web("network_mode: host"),
    "setting skep.notify of service web": web("x-skep: {notify: 'https://chat.test/a'}"),
    "setting skep.depends_on of service web": web("x-skep: {depends_on: 'shop_db:healthy'}"),
    "nodes' path /srv": web("volumes: ['/srv:/s:ro']"),
    "nodes' path /run/docker.sock": web("volumes: [/run/docker.sock:/run/docker.sock]"),
    "volumes of group:fast": web("volumes: [{type: cluster, source: 'group:fast', target: /d}]"),
    "config site": web("configs: [site]", "configs: {site: {external: true}}"),
}
SHAREABLE |= OUTSIDE
SHELL = {"KEY": "hunter2"}


@pytest.fixture(autouse=True)
def _private_files(folder):
    for name in ("app.env", "tls.key", "key.txt", "nginx.conf"):
        folder.write(name, "A=1")


@pytest.mark.parametrize("noun", EXCLUSIVE | SHAREABLE)
def test_inherited_resource_is_refused_except_in_the_main_environment(load, folder, noun):
    text = (EXCLUSIVE | SHAREABLE)[noun]
    with pytest.raises(ComposeError, match=f"share the {noun} with production: in staging.yaml"):
        load("staging", text, shell=SHELL)

    folder.write("production.env", "")
    assert load("production", text, shell=SHELL).spec.Name == "shop"


@pytest.mark.parametrize("noun", EXCLUSIVE | SHAREABLE)
def test_older_defaults_refuse_what_they_refused_and_warn_of_the_rest(load, noun):
    text, options = (EXCLUSIVE | SHAREABLE)[noun], {"shell": SHELL, "defaults": StackDefaults.V0_5}

    if noun in OUTSIDE:
        assert f"would share the {noun}" in "".join(load("staging", text, **options).warnings)
    else:
        with pytest.raises(ComposeError, match=f"(?m)^(?!warning).*share the {noun}"):
            load("staging", text, **options)


@pytest.mark.parametrize(
    ("text", "overlay", "noun"),
    [
        (
            volume("driver: rclone, driver_opts: {remote: a, cache: b}"),
            "volumes: {data: {driver_opts: {cache: c}}}",
            "setting remote",
        ),
        (web("extra_hosts: ['db:10.0.0.5']"), web("extra_hosts: ['db:10.0.1.5']"), "extra_hosts"),
    ],
)
def test_overlay_that_changes_a_neighbor_shares_nothing(load, text, overlay, noun):
    with pytest.raises(ComposeError, match=noun):
        load("staging", text, staging=overlay)


def test_shared_network_may_have_services_of_one_name_but_no_tasks(load):
    def join(hostname):
        return web(f"hostname: '{hostname}'\n    networks: [proxy]", network)

    network = "networks: {proxy: {external: true}}"

    assert load("pr-1", join("{{.Service.Name}}"), preview=network).warnings == ()
    with pytest.raises(ComposeError, match="task's name front on the network proxy"):
        load("pr-1", join("front"), preview=network)


@pytest.mark.parametrize("noun", EXCLUSIVE)
def test_copied_overlay_and_two_names_of_a_pattern_are_refused(load, noun):
    with pytest.raises(ComposeError, match=f"{noun} with other names of pr-"):
        load("pr-1", web(), preview=EXCLUSIVE[noun])
    with pytest.raises(ComposeError, match=f"{noun} with production"):
        load("staging", web(), production=EXCLUSIVE[noun], staging=EXCLUSIVE[noun])


@pytest.mark.parametrize("noun", SHAREABLE)
def test_own_overlay_shares_a_resource_deliberately(load, noun):
    text = SHAREABLE[noun]
    for name in ("staging", "pr-1"):
        assert load(name, text, staging=text, preview=text, shell=SHELL).spec.Name == f"shop-{name}"


@pytest.mark.parametrize(
    ("text", "overlay"),
    [
        (volume("name: data-$SKEP_ENV"), ""),
        (volume("name: '{{.Service.Name}}-{{.Task.Slot}}'"), ""),
        (web("volumes: [./nginx.conf:/etc/nginx.conf, /etc/localtime:/t]"), ""),
        (volume("driver: rclone, driver_opts: {remote: $SKEP_ENV, cache-time: 5m}"), ""),
        (volume("driver_opts: {type: tmpfs, device: tmpfs, o: size=1m}"), ""),
        (secret("driver: generate, driver_opts: {length: '20'}"), ""),
        (web("logging: {options: {max-size: 10m, max-file: '3'}}"), ""),
        (web("labels: {traefik.enable: 'true', org.opencontainers.image.title: shop}"), ""),
        (http("host: $SKEP_ENV.test, certificate: acme"), ""),
        (web("x-skep: {depends_on: 'db: healthy'}", "  db: {image: db}"), ""),
        (web("x-skep: {notify: 'https://chat.test'}"), web("x-skep: {notify: 'off'}")),
        (web("extra_hosts: ['db:10.0.0.5']"), web("extra_hosts: !override ['db:10.0.1.5']")),
        (web("ports: ['80']"), ""),
        (web("ports: ['${PORT:?}:80']"), ""),
        (http("host: [$DOMAIN]"), ""),
        (http("host: 'shop.test:${PORT:-80}'"), ""),
        (web("volumes: [/srv/$DOMAIN:/data]"), ""),
        (http("host: shop.test/$SKEP_ENV"), ""),
        (web("ports: ['80:80']"), web("ports: !reset []")),
        (web("env_file: gone.env"), web("env_file: !override app.env")),
        (secret("file: gone.txt"), secret("file: key.txt")),
        (volume("x-skep: {backup.schedule: 0 3 * * *}"), volume("x-skep: {backup.schedule: off}")),
        (volume("x-skep: {backup.schedule: 0 3 * * *}"), volume("x-skep: {backup: !reset null}")),
        (
            volume("x-skep: {backup: {schedule: 0 3 * * *}}"),
            volume("x-skep: {backup: {schedule: !reset null}}"),
        ),
        (secret("environment: HOME"), "secrets: {key: !override {file: key.txt}}"),
        (web("labels: [caddy=shop.test]"), web("labels: {caddy: !reset null}")),
    ],
)
def test_separate_resources_are_accepted(load, folder, text, overlay):
    folder.write("staging.env", "PORT=81\nDOMAIN=staging.test")

    assert load("staging", text, staging=overlay).warnings == ()


@pytest.mark.parametrize(
    ("production", "staging", "noun"),
    [
        (volume(""), volume("name: shop_data"), "volume shop_data"),
        (web("volumes: [/srv:/d]"), web("volumes: [/srv/staging:/d]"), "folder /srv/staging"),
        (web("volumes: [/srv/shop:/d]"), web("volumes: [/srv:/d]"), "folder /srv"),
    ],
)
def test_resource_is_recognized_in_another_spelling(load, production, staging, noun):
    with pytest.raises(ComposeError, match=f"{noun} with production"):
        load("staging", web(), production=production, staging=staging)


def test_previews_are_not_advised_to_choose_another_port(load):
    with pytest.raises(ComposeError, match=r"other names of pr-\*: .* give it a host name"):
        load("pr-1", web(), preview=web("ports: ['9101:80']"))


def test_refusal_names_the_folder_that_contains_an_environments_own(load):
    production, staging = web("volumes: [/srv:/d]"), web("volumes: [/srv/$SKEP_ENV:/d]")

    with pytest.raises(ComposeError, match="with production, which has the folder /srv:"):
        load("staging", web(), production=production, staging=staging)


@pytest.mark.parametrize(
    ("environment", "keys", "defaults", "aliases"),
    [
        ("production", "", StackDefaults.V0_6, ["web"]),
        ("staging", "", StackDefaults.V0_6, []),
        ("pr-1", "", StackDefaults.V0_6, []),
        ("staging", "aliases: [web]", StackDefaults.V0_6, ["web"]),
        ("staging", "", StackDefaults.V0_5, ["web"]),
    ],
)
def test_only_the_main_environment_shares_its_short_names(
    load, folder, environment, keys, defaults, aliases
):
    folder.write("production.env", "")
    proxy = "networks: {proxy: {external: true}}"
    text = web("networks: [default, proxy]", proxy)
    staging = web(f"networks: {{proxy: {{{keys}}}}}", proxy)

    loaded = load(environment, text, defaults=defaults, staging=staging, preview=proxy)

    shared, own = loaded.spec.Services[0].TaskTemplate.Networks
    assert (shared.Aliases, "web" in own.Aliases) == (aliases, True)


def test_environments_on_two_clusters_may_repeat_a_stack_and_a_port(load):
    head = """x-skep:
  environments:
    production: {stack: shop, context: a}
    staging: {stack: shop, context: b, overlay: staging.yaml}
"""
    text = web("ports: ['80:80']\n    volumes: [data:/data]", "volumes: {data: {}}")
    with pytest.raises(ComposeError, match="port 80"):
        load("staging", text, head=head)

    assert load("staging", text, head=head, staging=text).spec.Name == "shop"


@pytest.mark.parametrize("order", [1, -1])
def test_overlay_replaces_a_label_in_the_other_spelling(load, order):
    base, own = ["deploy: {labels: {skep.http.host: %s}}", "x-skep: {http: {host: %s}}"][::order]

    loaded = load("staging", web(base % "example.com"), staging=web(own % "test.example.com"))

    assert loaded.spec.Services[0].Labels["skep.http.host"] == "test.example.com"


def test_volume_with_inherited_labels_is_shared_by_an_override(load):
    base = web("volumes: [data:/data]", "volumes: {data: {x-skep: {volume: shared}}}")

    with pytest.raises(ComposeError, match="volume: cannot be combined with external"):
        load("staging", base, staging="volumes: {data: {external: true, name: shop_data}}")
    load("staging", base, staging="volumes: {data: !override {external: true, name: shop_data}}")
