"""A process loads only the libraries and features that it needs from the start."""

import subprocess
import sys

GUARDS = (
    "api.access.fields",
    "engine.access",
    "engine.builder.access",
    "engine.containers.confinement",
    "engine.images.access",
)
UNUSED_LIBRARIES = ("aiohttp", "click", "multiprocessing", "re2")


def list_loaded(code: str, prefixes: tuple[str, ...]) -> list[str]:
    # Blocked modules and the stand-ins of deferred ones have no spec.
    names = "(name for name, module in sys.modules.items() if getattr(module, '__spec__', None))"
    script = f"import sys\n{code}\nprint(*{names})"
    loaded = subprocess.check_output([sys.executable, "-c", script], text=True).split()
    return [name for name in loaded if name.startswith(prefixes)]


def test_member_of_a_swarm_imports_neither_guards_nor_fastapi_nor_grpcio():
    prefixes = (*GUARDS, *UNUSED_LIBRARIES, "fastapi", "grpc", "pydantic", "manager", "dashboard")

    assert list_loaded("import agent.daemon, agent.node_wiring", prefixes) == []


def test_idle_daemon_imports_neither_the_swarm_nor_the_builder(tmp_path):
    code = f"""
import asyncio, pathlib, agent.daemon
from agent.startup.config import read_config
from engine.adapters.database import open_records
read_config(pathlib.Path("{tmp_path}/daemon.json"), {{}})
asyncio.run(open_records(pathlib.Path("{tmp_path}/engine.db")))
"""
    (tmp_path / "daemon.json").write_text("{}")
    swarm = ("agent.swarm.node", "agent.tasks", "cryptography", "google.protobuf", "grpc")
    builder = ("engine.builder.plan.steps", "engine.builder.classic.build")

    assert list_loaded(code, (*UNUSED_LIBRARIES, *swarm, *builder)) == []


def test_idle_manager_imports_no_feature():
    features = ("manager.stacks.loop", "manager.standalone.api")
    libraries = (*UNUSED_LIBRARIES, "grpc", "promql_parser", "pydantic.v1")

    assert list_loaded("import manager.wiring", (*features, "dashboard", *libraries)) == []


def test_every_lazy_module_loads():
    code = "import agent.daemon, manager.wiring, skep.process.lazy_imports as lazy; lazy.load_all()"

    assert list_loaded(code, ("agent.node_wiring",)) == ["agent.node_wiring"]
