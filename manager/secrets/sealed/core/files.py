"""Open the lines of a sealed file, and build the secret that they describe."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from manager.secrets.core.validate import SECRET_LIMIT_BYTES
from manager.secrets.core.variables import parse_or_empty
from manager.secrets.sealed.core.binding import check_scope, check_stack, identify_secret
from manager.secrets.sealed.core.cipher import decrypt_value
from manager.secrets.sealed.core.keyring import get_opening_key
from manager.state.core.query import View
from manager.state.objects.owners import get_owner
from manager.state.queries.secret_versions import list_versions
from skep.api.env_files import MAX_VARIABLES, format_env_secret
from skep.api.errors import InvalidArgument
from skep.api.labels.table.secrets import SEALED, SealedForm
from skep.api.sealed_values import has_sealed_value, parse_sealed_value
from skep.api.types.deploys.sealed_secrets import WHOLE_FILE, SealedSecret
from skep.api.types.secrets import SecretSpec

_MAX_FILE_NAME_LENGTH: Final = 200


def open_secret(view: View, stack: str, spec: SecretSpec, sealed: SealedSecret) -> SecretSpec:
    """Return a stack's secret with the content of its sealed file. Errors: InvalidArgument."""
    if spec.Data or spec.Driver is not None:
        raise InvalidArgument("a sealed secret takes neither data nor a driver")
    values = open_lines(view, stack, replace(sealed, Name=spec.Name))
    data, form = build_content(values), SealedForm.FILE
    if WHOLE_FILE not in values:
        data, form = _find_same_variables(view, stack, spec.Name, data), SealedForm.VARIABLES
    return replace(spec, Data=data, Labels={**spec.Labels, SEALED.name: form.value})


def open_lines(
    view: View, stack: str, sealed: SealedSecret, *, allows_other_scope: bool = False
) -> dict[str, bytes]:
    """Return a file's values, by variable. Errors: InvalidArgument, with the line's number."""
    _check_variables([line.Variable for line in sealed.Lines])
    secret, values = identify_secret(stack, sealed.Name, sealed.Key), {}
    for line in sealed.Lines:
        try:
            value = parse_sealed_value(line.Value)
            check_stack(value, stack)
            key = get_opening_key(view, value.key_id)
            if not allows_other_scope:
                check_scope(view, value, stack)
            values[line.Variable] = decrypt_value(key.key, value, secret, line.Variable)
        except InvalidArgument as error:
            place = f"{sealed.File[-_MAX_FILE_NAME_LENGTH:]}:{line.Number}"
            raise InvalidArgument(f"{place}: {error.message}") from None
    return values


def build_content(values: Mapping[str, bytes]) -> bytes:
    """Return a secret's data, which ignores the order of its lines. Errors: InvalidArgument."""
    _check_variables([*values])
    if WHOLE_FILE in values:
        data = values[WHOLE_FILE]
    else:
        try:
            data = format_env_secret({name: values[name].decode() for name in sorted(values)})
        except UnicodeDecodeError:
            raise InvalidArgument("a variable's value must be UTF-8 text") from None
    if not 0 < len(data) < SECRET_LIMIT_BYTES:
        raise InvalidArgument(f"a secret has more than 0 and less than {SECRET_LIMIT_BYTES} bytes")
    if has_sealed_value(data):
        raise InvalidArgument("the value is sealed already: see `skep secret reseal --help`")
    return data


def _check_variables(names: Sequence[str]) -> None:
    is_mixed = WHOLE_FILE in names and len(names) > 1
    if is_mixed or not 0 < len(names) <= MAX_VARIABLES or len({*names}) < len(names):
        raise InvalidArgument(
            f"a sealed secret has one whole value, or 1 to {MAX_VARIABLES} different variables"
        )


def _find_same_variables(view: View, stack: str, name: str, data: bytes) -> bytes:
    """Return the data of the newest version with the same variables, or else `data`.

    A plain file or a rotation may have spelled them differently, which must cause no new version.
    """
    variables = parse_or_empty(data)
    versions = reversed(list_versions(view.secrets, name))
    contents = (version.spec.Data for version in versions if get_owner(version) == stack)
    return next((content for content in contents if parse_or_empty(content) == variables), data)
