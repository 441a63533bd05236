"""`skep` chooses the daemon that `docker` chooses. No test here connects to it."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from skep.api.errors import SkepError
from skep.client.command_line import CommandParser, find_command
from skep.client.command_table import load_command
from skep.client.connection.resolve import resolve_endpoint
from skep.client.core.endpoint import Endpoint, TlsFiles, parse_endpoint
from tests.support.certificates import make_certificates

needs_docker = pytest.mark.skipif(not shutil.which("docker"), reason="needs docker")


def resolve(*flags: str) -> Endpoint:
    entry, global_flags, words = find_command([*flags, "rollout", "ls"])
    parser = CommandParser(entry, load_command(entry))
    return resolve_endpoint(parser.parse_args([*global_flags, *words]))


def docker(*arguments: str) -> str:
    return subprocess.check_output(["docker", *arguments], text=True).strip()


def set_variables(monkeypatch: pytest.MonkeyPatch, assignments: str) -> None:
    for assignment in assignments.split():
        monkeypatch.setenv(*assignment.split("=", 1))


@pytest.fixture(scope="module")
def configs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory with two configurations, whose contexts lead to sockets of their names."""
    root = tmp_path_factory.mktemp("configs")
    for config, names in (("main", ("flag", "variable", "current")), ("other", ("elsewhere",))):
        context = ("--config", str(root / config), "context")
        for name in names:
            docker(*context, "create", name, "--docker", f"host=unix://{root}/{name}")
        docker(*context, "use", names[-1])
    return root


@needs_docker
@pytest.mark.parametrize(
    ("flags", "variables", "expected"),
    [
        ("", "", "current"),
        ("", "DOCKER_HOST= DOCKER_CONTEXT=", "current"),
        ("", "DOCKER_CONTEXT=variable", "variable"),
        ("", "DOCKER_CONTEXT=variable DOCKER_HOST=unix://ROOT/env", "env"),
        ("-H unix://ROOT/host", "DOCKER_CONTEXT=variable DOCKER_HOST=unix://ROOT/env", "host"),
        ("--context flag", "DOCKER_CONTEXT=variable DOCKER_HOST=unix://ROOT/env", "flag"),
        ("-c flag", "", "flag"),
        ("--context default", "DOCKER_HOST=unix://ROOT/env", "env"),
        ("--context=", "DOCKER_CONTEXT=variable", "variable"),
        ("--config ROOT/other", "", "elsewhere"),
        ("", "DOCKER_CONFIG=ROOT/other", "elsewhere"),
    ],
)
def test_precedence_is_dockers(
    flags: str, variables: str, expected: str, configs: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_variables(monkeypatch, f"DOCKER_CONFIG=ROOT/main {variables}".replace("ROOT", str(configs)))
    words = flags.replace("ROOT", str(configs)).split()

    dockers_choice = docker(*words, "context", "inspect", "-f", "{{.Endpoints.docker.Host}}")

    assert f"unix://{resolve(*words).path}" == dockers_choice == f"unix://{configs}/{expected}"


def test_default_is_the_local_daemon() -> None:
    assert resolve() == Endpoint("unix", path="/run/skep.sock")


@needs_docker
def test_context_has_its_own_tls_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files = make_certificates(tmp_path)
    tls = f"ca={files}/ca.pem,cert={files}/client.pem,key={files}/client-key.pem"
    for name, options in (("plain", ""), ("skip", ",skip-tls-verify=true"), ("tls", f",{tls}")):
        docker("context", "create", name, "--docker", f"host=tcp://127.0.0.1:1{options}")
    monkeypatch.setenv("DOCKER_TLS_VERIFY", "1")

    verified = resolve("-c", "tls").tls

    assert resolve("-c", "plain").tls is None
    assert resolve("-c", "skip").tls == TlsFiles(should_verify=False)
    assert verified.should_verify
    assert [file.read_text() for file in (verified.ca, verified.certificate, verified.key)] == [
        (files / name).read_text() for name in ("ca.pem", "client.pem", "client-key.pem")
    ]


@pytest.mark.parametrize(
    ("flags", "variables", "should_verify"),
    [
        ("", "", None),
        ("", "DOCKER_TLS_VERIFY= DOCKER_CERT_PATH=/certs", None),
        ("", "DOCKER_TLS_VERIFY=0", True),
        ("", "DOCKER_TLS=1", False),
        ("--tls", "", False),
        ("--tlsverify", "", True),
        ("--tlsverify=false", "DOCKER_TLS_VERIFY=1", False),
    ],
)
def test_flags_and_variables_enable_tls(
    flags: str, variables: str, should_verify: bool | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_variables(monkeypatch, variables)

    tls = resolve("-H", "tcp://127.0.0.1:1", *flags.split()).tls

    assert (tls and tls.should_verify) == should_verify


def test_tls_files_come_from_flags_then_from_the_cert_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "cert.pem").touch()
    monkeypatch.setenv("DOCKER_CERT_PATH", str(tmp_path))

    tls = resolve("-H", "tcp://127.0.0.1:1", "--tlsverify", "--tlscacert", "own.pem").tls

    assert tls == TlsFiles(
        should_verify=True, ca=Path("own.pem"), certificate=tmp_path / "cert.pem"
    )


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ('{"currentContext": "gone"}', 'context "gone" does not exist'),
        ('{"currentContext": "prod"', "config.json is damaged"),
        ('{"currentContext": 7}', "config.json is damaged"),
    ],
)
def test_broken_configuration_never_leads_to_the_local_daemon(
    content: str, message: str, docker_config: Path
) -> None:
    (docker_config / "config.json").write_text(content)

    with pytest.raises(SkepError, match=message):
        resolve()
    assert resolve("-H", "unix:///socket").path == "/socket"


@needs_docker
@pytest.mark.parametrize("content", ["", "{", "{}", '{"Endpoints": {"docker": {}}}'])
def test_broken_context_never_leads_to_the_local_daemon(content: str, docker_config: Path) -> None:
    docker("context", "create", "prod", "--docker", f"host=unix://{docker_config}/socket")
    next(docker_config.glob("contexts/meta/*/meta.json")).write_text(content)

    with pytest.raises(SkepError):
        resolve("--context", "prod")


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("node:2376", Endpoint("tcp", "node", 2376)),
        ("tcp://node", Endpoint("tcp", "node", 2375)),
        ("tcp://:2376/prefix/", Endpoint("tcp", "localhost", 2376, "/prefix")),
        ("tcp://[::1]:2376", Endpoint("tcp", "::1", 2376)),
        ("ssh://Node", Endpoint("ssh", "Node")),
        ("ssh://me@node:22/run/skep.sock", Endpoint("ssh", "node", 22, "/run/skep.sock", "me")),
    ],
)
def test_addresses_have_dockers_forms(address: str, expected: Endpoint) -> None:
    assert parse_endpoint(address) == expected


@pytest.mark.parametrize(
    "address",
    [
        "/run/skep.sock",
        "http://node",
        "tcp://node:port",
        "tcp://[",
        "ssh://",
        "ssh://a:secret@node",
    ],
)
def test_invalid_address_is_refused_without_its_password(address: str) -> None:
    with pytest.raises(SkepError) as error:
        parse_endpoint(address)

    assert "secret" not in error.value.message
