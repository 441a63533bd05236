"""Images with sha512 blob digests keep them through load, run, save, pull and push."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import tarfile
from typing import Any

import pytest

from tests.integration.node.images import ImageSpec, busybox_layer, image_config
from tests.integration.node.node import Node
from tests.integration.node.registry import RegistryServer

OCI = "application/vnd.oci.image"
LABELS = {"Labels": {"named": "long"}}


def sha512(content: bytes) -> str:
    """Return sha512:<hex>."""
    return f"sha512:{hashlib.sha512(content).hexdigest()}"


def descriptor(kind: str, content: bytes, **more: Any) -> dict[str, Any]:
    """Return the OCI descriptor of a blob."""
    return {"mediaType": f"{OCI}.{kind}", "digest": sha512(content), "size": len(content), **more}


def manifest(config: bytes, layer: bytes, kind: str = "layer.v1.tar+gzip") -> bytes:
    """Return a manifest with one layer."""
    return json.dumps(
        {
            "schemaVersion": 2,
            "mediaType": f"{OCI}.manifest.v1+json",
            "config": descriptor("config.v1+json", config),
            "layers": [descriptor(kind, layer)],
        }
    ).encode()


def layout(name: str, *, damage: bool = False, compress: bool = True) -> bytes:
    """Return an OCI layout of a busybox image that uses only sha512 digests."""
    plain = busybox_layer()
    layer = gzip.compress(plain, 1, mtime=0) if compress else plain
    config = image_config(ImageSpec([], [plain], LABELS))
    kind = "layer.v1.tar+gzip" if compress else "layer.v1.tar"
    document = manifest(config, layer, kind)
    annotations = {"annotations": {"io.containerd.image.name": f"docker.io/library/{name}"}}
    top = descriptor("manifest.v1+json", document, **annotations)
    index = json.dumps({"schemaVersion": 2, "manifests": [top]}).encode()
    members = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}', "index.json": index}
    for blob in (layer, config, document):
        content = blob + b"x" if damage and blob is layer else blob
        members["blobs/" + sha512(blob).replace(":", "/")] = content
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for path, content in members.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


@pytest.mark.parametrize("compress", [True, False])
def test_sha512_layout_is_loaded_run_and_saved(daemon: Node, *, compress: bool) -> None:
    """The image id stays sha256, and the blobs keep their sha512 digests."""
    blobs = daemon.root / "data" / "images" / "blobs" / "sha512"
    daemon.docker("load", stdin=layout("long:1", compress=compress))

    image_id = daemon.docker("image", "inspect", "-f", "{{.Id}}", "long:1").stdout.strip()
    assert image_id.startswith("sha256:")
    assert daemon.docker("run", "--rm", "long:1", "echo", "hello").stdout == "hello\n"
    assert len(list(blobs.iterdir())) == 3
    saved = b"".join(daemon.api().images.get("long:1").save(named=True))
    daemon.docker("rmi", "long:1")
    assert list(blobs.iterdir()) == []
    daemon.docker("load", stdin=saved)
    assert image_id == daemon.docker("image", "inspect", "-f", "{{.Id}}", "long:1").stdout.strip()
    # manifest.json takes precedence over the index, so only the layer keeps its sha512 digest.
    assert len(list(blobs.iterdir())) == 1
    daemon.docker("rmi", "long:1")


def test_corrupt_blob_in_a_layout_is_refused(daemon: Node) -> None:
    result = daemon.docker("load", stdin=layout("bad:1", damage=True), check=False)

    assert "does not have the digest or size it claims" in result.stderr
    assert list((daemon.root / "data" / "images" / "blobs" / "sha512").iterdir()) == []


def test_sha512_blobs_are_pulled_and_pushed(daemon: Node, registry: RegistryServer) -> None:
    plain = busybox_layer()
    layer, config = gzip.compress(plain, 1, mtime=0), image_config(ImageSpec([], [plain], LABELS))
    for blob in (layer, config):
        assert sha512(blob) == registry.push_blob("long", blob, "sha512")
    registry.push_manifest("long", "1", manifest(config, layer), f"{OCI}.manifest.v1+json")
    source, target = f"{registry.host}/long:1", f"{registry.host}/copy:1"

    daemon.docker("pull", source)
    daemon.docker("tag", source, target)
    daemon.docker("push", target)
    daemon.docker("rmi", source, target)

    assert daemon.docker("run", "--rm", target, "echo", "hello").stdout == "hello\n"
    daemon.docker("rmi", target)
