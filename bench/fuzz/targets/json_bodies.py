"""JSON bodies of requests: keys, nesting and size."""

from __future__ import annotations

from bench.fuzz.target import Shape, Target
from skep.api.http.bodies import INLINE_LIMIT_BYTES, JSON_LIMIT_BYTES, build_json_decoder
from skep.api.types.containers import ContainerCreateRequest
from skep.api.types.services import ServiceSpec

_SHAPES = (
    Shape(b'{"Labels":{', b'"<N>":"",', suffix=b'"a":null}}'),
    Shape(b'{"labels":{', b'"a":"",', suffix=b'"a":""}}'),
    Shape(b"{", '"\N{LATIN SMALL LETTER LONG S}<N>":1,'.encode(), suffix=b'"a":null}'),
    Shape(b'{"a":', b"[", closing=b"]", suffix=b"}"),
    Shape(unit=b'{"a":', middle=b"1", closing=b"}"),
    Shape(b'{"a":[', b"{},", suffix=b"null]}"),
    Shape(b'{"a":[', b"[[[[]]]],", suffix=b"null]}"),
    Shape(b'{"a":[', b'{"b":1,"b":1},', suffix=b"null]}"),
    Shape(b'{"a":[', b"1.5,", suffix=b"null]}"),
    Shape(b'{"a":', b"9", suffix=b"}"),
    Shape(b'{"a":"', b'\\",', suffix=b'"}'),
    Shape(b'{"a":"', b"\\\\,", suffix=b'"}'),
    Shape(b'{"', "\N{LATIN CAPITAL LETTER I WITH DOT ABOVE}".encode(), suffix=b'":null}'),
    Shape(b'{"hostconfig":{"Mounts":[', b"{},", suffix=b"null]}}"),
    Shape(b'{"HostConfig":{"Mounts":[', b"{},", suffix=b'{"Type":1}]}}'),
    Shape(b'{"tasktemplate":{"ContainerSpec":{"Mounts":[', b'{"type":""},', suffix=b"null]}}}"),
)
_WORDS = (
    *(b"{", b"}", b"[", b"]", b",", b":", b'"', b"\\", b" ", b"null", b"1", b"1e999", b"\xff"),
    *(b'"Name":', b'"name":', b'"Labels":', b'"<N>":', b'"",', b"{},", b"\\ud800"),
)

TARGETS = tuple(
    Target(
        name=name,
        run=build_json_decoder(kind),
        limit_bytes=JSON_LIMIT_BYTES,
        shapes=_SHAPES,
        words=_WORDS,
        inline_limit_bytes=INLINE_LIMIT_BYTES,
    )
    for name, kind in (("json-container", ContainerCreateRequest), ("json-service", ServiceSpec))
)
