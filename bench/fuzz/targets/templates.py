"""Templates: in a service's environment, in a config, and as a log tag."""

from __future__ import annotations

from bench.fuzz.target import Shape, Target
from engine.logs.core.log_tag import check_tag
from manager.secrets.core.validate import CONFIG_LIMIT_BYTES, check_config_spec
from manager.services.core.containers import check_container
from manager.state.core.storable import SPEC_LIMIT_BYTES
from skep.api.http.bodies import JSON_LIMIT_BYTES
from skep.api.json_keys import VALUE_LIMIT
from skep.api.types.configs import ConfigSpec
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.objects import Driver

_LOOP = b"{{range 1000000}}"
_SHAPES = (
    Shape(unit=b"{{.}}"),
    Shape(unit=b"{{1}}x"),
    Shape(unit=b"{"),
    Shape(unit=b"{{/**/}}"),
    Shape(b"{{", b" "),
    Shape(b"{{", b"(", b"1", b")", b"}}"),
    Shape(b"{{", b".a", suffix=b"}}"),
    Shape(b"{{", b"9", suffix=b"}}"),
    Shape(b'{{"', b"\\n", suffix=b'"}}'),
    Shape(b'{{"a"', b'|printf "%q"', suffix=b"}}"),
    Shape(b'{{"a"', b'|printf "%[1]s%[1]s"', suffix=b"|js}}"),
    Shape(b'{{printf "', b"%[1]1000000d", suffix=b'" 1}}'),
    Shape(b'{{printf "', b"%[1].300f", suffix=b'" 1e308}}'),
    Shape(b'{{printf "', b"%[", suffix=b'"}}'),
    Shape(b"{{print", b" 1.5", suffix=b"}}"),
    Shape(unit=b"{{if 1}}", closing=b"{{end}}"),
    Shape(b"{{if 0}}", b"{{else if 0}}", suffix=b"{{end}}"),
    Shape(unit=b"{{$v<N> := 1}}"),
    Shape(unit=b'{{define "<N>"}}{{end}}'),
    Shape(b'{{define "a"}}', b" " * 99, b"x{{end}}", b'{{define "a"}}{{end}}'),
    Shape(b'{{define "a"}}', b'{{template "a"}}', suffix=b'{{end}}{{template "a"}}'),
    Shape(_LOOP, b"x", suffix=b"{{end}}"),
    Shape(_LOOP, b'{{printf "%v" $ | html}}', suffix=b"{{end}}"),
    Shape(_LOOP + b'{{$x := urlquery "', b"a", suffix=b'"}}{{end}}'),
    Shape(_LOOP + b'{{$x := printf "%9.9q" "', "\N{HONEYBEE}".encode(), suffix=b'"}}{{end}}'),
)
_LOG_SHAPES = (
    Shape(_LOOP + b'{{$x := title "', b"A", suffix=b'"}}{{end}}'),
    Shape(_LOOP + b'{{$x := split "', b"a", b'" "', b"a", b'b"}}{{end}}'),
    Shape(_LOOP, b"{{json $}}", suffix=b"{{end}}"),
    Shape(b'{{.ContainerCreated.Format "', b"0", suffix=b'"}}'),
)
_WORDS = (
    *b"""{{ }} {{- -}} ( ) | . $ $x := = " ` ' \\ % /* */ 1 -1 1e308 2i nil .Service .Name
    {{end}} {{else}} {{break}} {{.}} {{$}} printf print index slice len eq and html join""".split(),
    *(b" ", b"{{if 1}}", b"{{with 1}}", b"{{range 99}}", b' "%v"', b'{{block "b<N>" .}}'),
)


def _check_environment(data: bytes) -> None:
    variables = [f"A={value}" for value in data.decode(errors="replace").split("\0", VALUE_LIMIT)]
    check_container(ContainerSpec(Image="a", Env=variables))


TARGETS = (
    Target(
        name="template-placeholders",
        run=_check_environment,
        limit_bytes=SPEC_LIMIT_BYTES,
        shapes=(*_SHAPES, Shape(unit=b"{{1}}\0"), Shape(unit=b"{{/**/}}\0")),
        words=(*_WORDS, b"\0"),
    ),
    Target(
        name="template-config",
        run=lambda data: check_config_spec(
            ConfigSpec(Name="a", Data=data, Templating=Driver("golang"))
        ),
        limit_bytes=CONFIG_LIMIT_BYTES - 1,
        shapes=_SHAPES,
        words=_WORDS,
    ),
    Target(
        name="template-log-tag",
        run=lambda data: check_tag(data.decode(errors="replace")),
        limit_bytes=JSON_LIMIT_BYTES,
        shapes=(*_SHAPES, *_LOG_SHAPES),
        words=(*_WORDS, *b"json split title upper pad truncate".split()),
    ),
)
