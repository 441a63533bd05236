"""Builds: Dockerfiles with their checks and plans, ignore files, and HTTP/2 frames."""

from __future__ import annotations

import asyncio
import time

import hpack

from bench.fuzz.http2_frames import END_HEADERS, PREFACE, FrameType, pack
from bench.fuzz.target import Shape, Target
from engine.builder.dockerfile.parse import parse_dockerfile
from engine.builder.linter.lint import check_dockerfile, create_linter
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.plan import plan_build
from engine.builder.plan.steps import BaseImage, ImageRequest, MissingImages
from engine.images.core.image_config import ImageConfigFile
from skep.api.errors import SkepError
from skep.api.patterns.dockerignore import parse_dockerignore
from skep.api.patterns.path_patterns import PathPatterns
from skep.api.types.containers import ContainerConfig
from skep.registry.core.manifest import OciPlatform
from skep.transport.h2.call import Call
from skep.transport.h2.server import GrpcServer

_MACHINE = OciPlatform(os="linux", architecture="amd64")
_IMAGE = BaseImage(
    reference="a", digest="a", chain_ids=("a",), config=ImageConfigFile(config=ContainerConfig())
)
_FROM = b"FROM a AS s\n"
_DOUBLING = b"ARG A=0123456789abcdef\n" + b"ARG A=$A$A\n" * 15  # to 512 KiB
_LARGE = _FROM + _DOUBLING
_MANY = b" ".join(b"v%d=1" % number for number in range(20_000))
_BEE = "\N{HONEYBEE}".encode()

DOCKERFILE_SHAPES = (
    Shape(_FROM, b"ENV A<N>=b\n"),
    Shape(_LARGE, b"ENV B<N>=$A$A\n"),
    Shape(_LARGE + b"ENV", b" B<N>=$A$A"),
    Shape(_LARGE, b"RUN a<N>\n"),
    Shape(_LARGE + b"RUN ", b"$A"),
    Shape(_LARGE + b"ENV B=", b"${A%x}${A##*}"),
    Shape(_LARGE, b"ENV B=${A//?/$A}\n"),
    Shape(_LARGE, b"ENV B=${A//?/}\n"),
    Shape(_LARGE, b"COPY <<E /<N>\n$A$A\nE\n"),
    Shape(_LARGE, b"FROM s AS s\n"),
    Shape(_DOUBLING, b"ARG B<N>=$A$A\n", suffix=_FROM),
    Shape(_DOUBLING + _FROM + b"ARG", b" A"),
    Shape(_FROM + b"ENV " + _MANY + b"\n", b"FROM s AS s\n"),
    Shape(_FROM + b"ENV " + _MANY + b"\n", b"COPY a<N> /\n"),
    Shape(_FROM + b"LABEL " + _MANY + b"\n", b"LABEL --unset a\n"),
    Shape(_FROM + b"ONBUILD ENV " + _MANY + b"\n", b"FROM s\nCOPY --from=1 a b\n"),
    Shape(_FROM, b"EXPOSE 1-65535\n"),
    Shape(_FROM + b"EXPOSE", b" 1-65535"),
    Shape(_FROM + b"EXPOSE 1-65535\n", b"FROM s AS s\nEXPOSE 1\n"),
    Shape(unit=b"FROM a AS s<N>\n"),
    Shape(_FROM, b"FROM a\nCOPY --from=s a b\n"),
    Shape(_FROM, b"WORKDIR aaaaaaaaaaaaaaaaaaaaaaaa\n"),
    Shape(_FROM, b"copy a<N> /\n"),
    Shape(_FROM + b"COPY", b" a<N>", suffix=b" /"),
    Shape(_FROM + b"ENV A=", b"$u<N>"),
    Shape(_FROM + b"ENV ", b"a", b"=1\nENV B=$b", b"a"),
    Shape(_FROM + b"ENV A=", b"${a:-", closing=b"}"),
    Shape(_FROM + b"ENV A=${B%", b"?", suffix=b"}"),
    Shape(_FROM + b"RUN ", b"'"),
    Shape(_FROM + b'CMD ["', b'","', suffix=b'"]'),
    Shape(_FROM + b'SHELL ["' + b"a" * 500_000 + b'"]\n', b"CMD a\n"),
    Shape(_FROM + b"COPY <<E /\n", b"\x01" * 199 + b"\n", suffix=b"E\n"),
    Shape(_FROM + b"COPY <<E /\n", b"$" * 199 + b"\n", suffix=b"E\n"),
    Shape(_FROM + b"COPY <<E /\n" + _BEE, b"a" * 199 + b"\n", suffix=b"E\n"),
    Shape(_FROM + b"RUN <<E\n", b"a" * 199 + b"\n", suffix=b"E\n"),
    Shape(_FROM + b"# " + _BEE, b"a ", suffix=b"\nARG A\n"),
    Shape(_FROM + b"COPY <<E /\n" + _BEE, b"a" * 45 + b"\n", suffix=b"E\n"),
    Shape(_FROM, b"# check=skip=" + b",".join(b"%d" % n for n in range(250)) + b"\nUSER a\n"),
    Shape(b"# check=skip=", b"<N>,", suffix=b"\n" + _FROM),
)  # fmt: skip
DOCKERFILE_WORDS = (
    *b"""$A ${A ${ } :- :+ % ## // / * ? = " ' \\ [ ] , <<E <<-E a s 1 1-999 <N> --from=s --link
    --mount=type=cache,target=/a --chown=1 --chmod=1 --exclude= --unset http://a/b.git #""".split(),
    *(b"\n%s " % name for name in b"FROM ARG ENV LABEL RUN COPY ADD EXPOSE ONBUILD CMD".split()),
    *(b"\n%s " % name for name in b"VOLUME USER WORKDIR SHELL HEALTHCHECK STOPSIGNAL".split()),
    *(b" ", b"\n", b"\\\n", b"\nE\n", b" AS s", b"\xff", _BEE),
)
IGNORE_SHAPES = (
    Shape(unit=b"a<N>\n"),
    Shape(unit=b"**/a<N>\n!b<N>\n"),
    Shape(unit=b"\n"),
    Shape(unit=b"ab\n"),
    Shape(unit=b"a"),
    Shape(unit=b"?"),
    Shape(unit=b"<N>??\n!<N>?\n"),
    Shape(unit=b"*a"),
    Shape(unit=b"**/"),
    Shape(unit=b"[^a]<N>\n"),
    Shape(unit=b"<N>" + b"a" * 200 + b"\n!<N>" + b"?" * 10 + b"b" * 190 + b"\n"),
    Shape(unit=b"[^a]" * 500 + b"<N>\n"),
    Shape(b"[", b"a", suffix=b"]"),
    Shape(unit=b"<N>" + b"a" * 40 + b"\n!<N>" + b"b" * 40 + b"\n"),
)
IGNORE_WORDS = (*b"* ** ? [ ] ^ - \\ / . .. ! # a <N>".split(), b"\n", b" ", b"\xff", b"\0", _BEE)


def plan_dockerfile(data: bytes) -> None:
    """Parse, check and plan a Dockerfile, as a build does."""
    dockerfile = parse_dockerfile(data)
    linter = create_linter(dockerfile)
    check_dockerfile(dockerfile, linter)
    images: dict[ImageRequest, BaseImage] = {}
    while True:
        plan = plan_build(dockerfile, BuildOptions(), images, _MACHINE, linter)
        if not isinstance(plan, MissingImages):
            return
        images |= dict.fromkeys(plan.requests, _IMAGE)


def match_ignore_file(data: bytes) -> None:
    """Compile an ignore file, and match a path."""
    PathPatterns(parse_dockerignore(data)).matches("a000001/b")


class _Replay:
    """A client that has sent everything already, and reads whatever it is sent."""

    def __init__(self, data: bytes) -> None:
        self._data = memoryview(data)

    async def read(self, limit: int = 65536) -> bytes:
        piece, self._data = self._data[:limit], self._data[limit:]
        return bytes(piece)

    async def write(self, data: bytes) -> None:
        pass


async def _receive(call: Call) -> None:
    await call.receive_one()


def _describe(error: SkepError) -> tuple[int, str, bytes]:
    return 2, error.message, b""


def serve_frames(data: bytes) -> float:
    """Serve a connection; return the CPU time of the longest event loop iteration."""

    async def serve() -> float:
        server = GrpcServer(_Replay(PREFACE + data), {"/a": _receive}, _describe)
        serving, longest_s = asyncio.create_task(server.serve()), 0.0
        while not serving.done():
            start_s = time.process_time()
            await asyncio.sleep(0)
            longest_s = max(longest_s, time.process_time() - start_s)
        await serving
        return longest_s

    return asyncio.run(serve())


def _open(stream: int, block: bytes = b"\x04\x02/a") -> bytes:
    return pack(FrameType.HEADERS, END_HEADERS, stream, block)


_CALLS = b"".join(_open(stream) for stream in range(1, 2000, 2))
_LONG_MESSAGE = b"\0\0\xff\xff\xff"
_CONTROL = (
    pack(FrameType.PING, 0, 0, bytes(8)),
    pack(FrameType.SETTINGS, 0, 0),
    pack(FrameType.SETTINGS, 0, 0, b"\0\4\0\0\0\1" * 40_000),
    pack(FrameType.WINDOW_UPDATE, 0, 0, b"\0\0\0\1"),
    pack(FrameType.GOAWAY, 0, 0, bytes(8)),
)
FRAME_SHAPES = (
    *(Shape(_CALLS, frame) for frame in _CONTROL),
    Shape(b"".join(_open(stream) for stream in range(1, 100_000, 2)), _CONTROL[0]),
    Shape(pack(FrameType.SETTINGS, 0, 0, b"\0\5\0\0\0\0"), _open(1)),
    Shape(pack(FrameType.HEADERS, 0, 1), pack(FrameType.CONTINUATION, 0, 1)),
    Shape(_open(1), pack(FrameType.DATA, 0, 1, bytes(250_000))),
    Shape(_open(1) + pack(FrameType.DATA, 0, 1, _LONG_MESSAGE), pack(FrameType.DATA, 0, 1, b"a")),
    Shape(
        _CALLS
        + b"".join(pack(FrameType.DATA, 0, stream, _LONG_MESSAGE) for stream in range(1, 20, 2)),
        b"".join(pack(FrameType.DATA, 0, stream, bytes(100_000)) for stream in range(1, 20, 2)),
    ),
    Shape(unit=_open(1, b"\x20" * 65_000)),
    Shape(unit=_open(1, b"\x82" * 1500)),
    Shape(unit=_open(1, b"\xff" * 65_000)),
    Shape(unit=_open(1, hpack.Encoder().encode([("a", "a" * 6000)]) * 10)),
)
FRAME_WORDS = (
    *_CONTROL,
    _open(1),
    _open(3),
    pack(FrameType.RST_STREAM, 0, 1, bytes(4)),
    b"\0",
    b"\1",
)

TARGETS = (
    Target(
        name="dockerfile",
        run=plan_dockerfile,
        limit_bytes=16 << 20,
        shapes=DOCKERFILE_SHAPES,
        words=DOCKERFILE_WORDS,
        is_threaded=True,
    ),
    Target(
        name="ignore-file",
        run=match_ignore_file,
        limit_bytes=16 << 20,
        shapes=IGNORE_SHAPES,
        words=IGNORE_WORDS,
        is_threaded=True,
    ),
    Target(
        name="http2-frames",
        run=serve_frames,
        limit_bytes=1 << 20,  # a connection has no limit; its turns do not grow with its length
        shapes=FRAME_SHAPES,
        words=FRAME_WORDS,
        times_itself=True,
    ),
)
