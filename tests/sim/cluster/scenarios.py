"""Settings and requests that several simulated scenarios share."""

from __future__ import annotations

import io
from pathlib import Path

from skep.api.types.deploys.stacks import StackDefaults, StackSettings
from skep.client.compose.load import load_stack
from tests.sim.cluster.clocks import SLOW_RAFT
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.oracle import Oracle
from tests.sim.cluster.previews import Previews

_FILE = b"""
name: shop
services:
  db:
    image: postgres:17
    environment: ["${BEHAVIOR:-A=1}"]
    volumes: ["rows:/var/lib/postgresql/data"]
    x-skep: {database: postgres, failover: "${FAILOVER:-true}"}
    deploy: {labels: ["${LABEL:-a=1}"]}
  web:
    image: ${WEB:-web:1}
    depends_on: {db: {condition: service_healthy}}
volumes:
  rows:
"""
SINGLE = {"FAILOVER": "false"}
small = simulated(managers=1, workers=1, spec=SLOW_RAFT)


def build_request(variables):
    settings = StackSettings(Defaults=StackDefaults.V0_5, IsNew=True)
    options = {"cwd": Path("/"), "stdin": io.BytesIO(_FILE), "fetch_settings": lambda _: settings}
    return {"Spec": load_stack(["-"], None, variables, **options).spec}


async def set_level(cluster, level="0.4.0"):
    await cluster.request("POST", "/cluster/compatibility", {"Level": level})


def observe(cluster):
    return Previews(cluster, Oracle(cluster))
