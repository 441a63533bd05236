"""The swarm's labels for ACME."""

from __future__ import annotations

import pytest

from manager.gateway.core.acme_settings import AcmeSettings, load_acme_settings
from manager.secrets.kinds import SECRET
from manager.secrets.operations import remove_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.upgrades.core.features import WriteRequest, find_missing_feature
from skep.api.access.principal import SYSTEM
from skep.api.errors import InvalidArgument
from skep.api.types.swarm import SwarmSpec
from tests.fakes.acme import https_cluster
from tests.fakes.web_certificates import make_certificate

CA, DIRECTORY, EMAIL = "skep.acme.ca", "skep.acme.directory", "skep.acme.email"


@pytest.mark.parametrize(
    ("label", "value"),
    [
        (DIRECTORY, "http://ca.test/dir"),
        (DIRECTORY, "https://ann:hunter2@ca.test/dir"),
        (DIRECTORY, "https://ca.test/a\nb"),
        (EMAIL, "ann"),
        (EMAIL, "a@b.test,c@d.test"),
        (CA, "missing"),
        ("skep.acme.mail", "a@b.test"),
    ],
)
async def test_invalid_label_is_refused_by_name(label, value):
    async with https_cluster() as cluster:
        with pytest.raises(InvalidArgument, match=label) as refusal:
            await cluster.label({label: value})

    assert "hunter2" not in refusal.value.message


async def test_ca_is_kept_until_its_label_is_cleared():
    root = make_certificate("root")
    async with https_cluster() as cluster:
        await cluster.add_secret("ca", root.pem)
        await cluster.label({DIRECTORY: "https://ca.test/dir", EMAIL: "a@b.test", CA: "ca"})

        assert load_acme_settings(cluster.services.store.view()) == AcmeSettings(
            directory="https://ca.test/dir", email="a@b.test", ca=root.chain.decode()
        )
        with pytest.raises(InvalidArgument, match=CA):
            await remove_object(cluster.env, SECRET, "ca")
        with pytest.raises(InvalidArgument, match=CA):
            await rotate_secret_or_config(cluster.env, SECRET, "ca", b"text", SYSTEM)

        await cluster.label({DIRECTORY: "", EMAIL: "", CA: ""})
        await remove_object(cluster.env, SECRET, "ca")
        assert load_acme_settings(cluster.services.store.view()) == AcmeSettings()


def test_new_labels_need_schema_3():
    spec = SwarmSpec(Labels={EMAIL: "a@b.test"})

    assert (
        find_missing_feature(WriteRequest("/swarm/update", spec, SwarmSpec()), 2).name
        == "ACME settings"
    )
    assert find_missing_feature(WriteRequest("/swarm/update", spec, spec), 2) is None
