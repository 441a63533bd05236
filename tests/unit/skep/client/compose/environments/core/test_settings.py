"""Two environments of any file share nothing outside their stacks, unless an overlay says so.

Each setting of a generated file has a marker as its value. The specs of two environments are then
searched for the same marker, so the test needs no knowledge of where a setting ends up.
"""

import json

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from skep.client.compose.core.report import ComposeError

# Each template is the content of a file. KEY is an option that Skep does not know.
TEMPLATES = (
    # storage
    'volumes: {ID: {name: "VALUE"}}',
    'volumes: {ID: {name: "VALUE", external: true}}',
    'volumes: {ID: {driver: plugin, driver_opts: {KEY: "VALUE"}}}',
    'volumes: {ID: {driver: plugin, labels: {KEY: "VALUE"}}}',
    'volumes: {ID: {driver_opts: {type: nfs, o: addr=nas, device: ":/VALUE"}}}',
    'services: {ID: {volumes: ["/srv/VALUE:/data"]}}',
    'services: {ID: {volumes: ["/srv/VALUE:/data:ro"]}}',
    'services: {ID: {volumes: [{type: cluster, source: "group:VALUE", target: /data}]}}',
    'services: {ID: {devices: ["/dev/VALUE:/dev/disk"]}}',
    'services: {ID: {x-skep: {backup: {repository: "VALUE"}}}}',
    'services: {ID: {logging: {driver: plugin, options: {KEY: "VALUE"}}}}',
    # names, ports and routes
    'networks: {ID: {name: "VALUE"}}',
    'networks: {ID: {driver: plugin, driver_opts: {KEY: "VALUE"}}}',
    'networks: {ID: {ipam: {driver: plugin, options: {KEY: "VALUE"}}}}',
    'services: {ID: {networks: {default: {driver_opts: {KEY: "VALUE"}}}}}',
    'services: {ID: {dns_search: !override ["VALUE"]}}',
    'services: {ID: {extra_hosts: !override ["VALUE:10.0.0.1"]}}',
    'services: {ID: {ports: !override ["PORT:80"]}}',
    'services: {ID: {x-skep: {http: {port: 80, host: "VALUE.test"}}}}',
    'services: {ID: {labels: {KEY: "VALUE"}}}',
    'services: {ID: {deploy: {labels: {KEY: "VALUE"}}}}',
    'services: {ID: {x-skep: {rollout: {webhook: "https://hooks.test/VALUE"}}}}',
    # secrets
    'secrets: {ID: {name: "VALUE", external: true}}',
    'secrets: {ID: {driver: plugin, driver_opts: {KEY: "VALUE"}}}',
    'secrets: {ID: {driver: vault, driver_opts: {path: "kv/VALUE"}}}',
    'secrets: {ID: {driver: vault, x-skep: {vault: {path: "kv/VALUE"}}}}',
    'configs: {ID: {name: "VALUE", external: true}}',
    'services: {ID: {x-skep: {http: {port: 80, basic-auth-secret: "VALUE"}}}}',
)
USES = {
    "services": {},
    "volumes": {"volumes": ["ID:/data"]},
    "networks": {"networks": ["ID"]},
    "secrets": {"secrets": ["ID"]},
    "configs": {"configs": ["ID"]},
}
ENVIRONMENTS = ("production", "staging", "pr-1")
SETTINGS = st.lists(
    st.tuples(
        st.sampled_from(TEMPLATES),
        st.text("abz._-", max_size=6).map("k{}".format),
        st.sampled_from(["inherited", "repeated", "overridden"]),
    ),
    min_size=1,
    max_size=4,
)


def mark(template, number, owner):
    """Return the marker of a setting's value in an environment's files."""
    index = ENVIRONMENTS.index(owner)
    return f"5{index}{number}17" if "PORT" in template else f"mark{index}x{number}"


def write(choices, environment):
    """Return the shared text, or an environment's overlay: one YAML document for each setting."""
    documents = []
    for number, (template, key, handling) in enumerate(choices):
        marker = mark(template, number, environment if handling == "overridden" else "production")
        text = template.replace("KEY", key).replace("VALUE", marker).replace("PORT", marker)
        if environment == "production":
            service = {"image": "app", **USES[template.partition(":")[0]]}
            text = f"services: {json.dumps({'ID': service})}\n---\n{text}"
        if environment == "production" or handling != "inherited":
            documents.append(text.replace("ID", f"item{number}"))
    return "\n---\n".join(documents)


@pytest.mark.parametrize("template", TEMPLATES)
def test_each_setting_is_refused_if_it_is_inherited(load, template):
    with pytest.raises(ComposeError, match="would share"):
        load("staging", write([(template, "key", "inherited")], "production"))


@pytest.mark.parametrize("name", ENVIRONMENTS[1:])
@given(choices=SETTINGS)
@settings(suppress_health_check=[HealthCheck.function_scoped_fixture], deadline=None)
def test_environment_shares_only_what_its_overlay_repeats(load, folder, name, choices):
    folder.write("production.env", "")
    text, overlay = write(choices, "production"), write(choices, name)
    overlays = {"staging": "", "preview": ""} | {"preview" if "-" in name else name: overlay}

    def list_markers(environment):
        spec = msgspec.json.encode(load(environment, text, **overlays).spec).decode()
        return [mark(t, number, "production") in spec for number, (t, *_) in enumerate(choices)]

    assert all(list_markers("production"))
    try:
        shared, refusal = list_markers(name), ""
    except ComposeError as error:
        shared, refusal = [], error.message

    handlings = [handling for *_, handling in choices]
    if refusal:
        assert "would share" in refusal
        # A pattern's names share their overlay's values with each other.
        assert name == "pr-1" or set(handlings) != {"overridden"}
    else:
        assert {h for h, is_shared in zip(handlings, shared, strict=True) if is_shared} <= {
            "repeated"
        }
