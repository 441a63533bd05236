"""A manager reads the registries' settings from its daemon's file, or from an operator's."""

import pytest

from engine.settings import Settings
from skep.api.errors import InvalidArgument
from skep.registry.config_file import RegistryConfig, read_registry_config, write_registry_config


def test_manager_reads_the_settings_of_the_daemon(tmp_path):
    values = {"insecure_registries": ("a.test",), "registry_mirrors": ("https://m.test",)}
    write_registry_config(tmp_path / "file", Settings(**values, is_insecure_on_any_port=True))
    expected = RegistryConfig(**values, is_insecure_on_any_port=True)
    assert read_registry_config(tmp_path / "file") == expected


def test_removed_settings_remove_the_file(tmp_path):
    write_registry_config(tmp_path / "file", Settings(insecure_registries=("a.test",)))
    write_registry_config(tmp_path / "file", Settings())
    assert [*tmp_path.iterdir()] == []
    assert read_registry_config(tmp_path / "file") == RegistryConfig()


def test_daemon_json_is_a_valid_file(tmp_path):
    (tmp_path / "file").write_text('{"debug": true, "insecure-registries": ["http://a.test:5000"]}')
    assert read_registry_config(tmp_path / "file").insecure_registries == ("a.test:5000",)


def test_invalid_file_is_an_error(tmp_path):
    (tmp_path / "file").write_text("{")
    with pytest.raises(InvalidArgument, match="cannot read the settings of registries"):
        read_registry_config(tmp_path / "file")
