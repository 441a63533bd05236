"""The lint rules, with the names and descriptions that clients show.

Source:  the build checks of the Dockerfile reference, syntax 1.26; the texts are BuildKit's.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

_WORD_BOUNDARY = re.compile(r"(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")


@dataclass(frozen=True, slots=True)
class LintRule:
    """A lint rule. An experimental rule runs only if the Dockerfile enables it."""

    name: str
    description: str
    is_experimental: bool = False

    @property
    def url(self) -> str:
        """The URL of the rule's documentation."""
        page = _WORD_BOUNDARY.sub("-", self.name).lower()
        return f"https://docs.docker.com/go/dockerfile/rule/{page}/"


STAGE_NAME_CASING = LintRule("StageNameCasing", "Stage names should be lowercase")
FROM_AS_CASING = LintRule(
    "FromAsCasing", "The 'as' keyword should match the case of the 'from' keyword"
)
NO_EMPTY_CONTINUATION = LintRule(
    "NoEmptyContinuation", "Empty continuation lines will become errors in a future release"
)
CONSISTENT_CASING = LintRule(
    "ConsistentInstructionCasing",
    "All commands within the Dockerfile should use the same casing (either upper or lower)",
)
DUPLICATE_STAGE_NAME = LintRule("DuplicateStageName", "Stage names should be unique")
RESERVED_STAGE_NAME = LintRule(
    "ReservedStageName", "Reserved words should not be used as stage names"
)
JSON_ARGS = LintRule(
    "JSONArgsRecommended",
    "JSON arguments recommended for ENTRYPOINT/CMD to prevent unintended behavior "
    "related to OS signals",
)
MAINTAINER_DEPRECATED = LintRule(
    "MaintainerDeprecated",
    "The MAINTAINER instruction is deprecated, use a label instead to define an image author",
)
UNDEFINED_ARG_IN_FROM = LintRule("UndefinedArgInFrom", "FROM command must use declared ARGs")
WORKDIR_RELATIVE_PATH = LintRule(
    "WorkdirRelativePath",
    "Relative workdir without an absolute workdir declared within the build can have unexpected "
    "results if the base image changes",
)
UNDEFINED_VAR = LintRule("UndefinedVar", "Variables should be defined before their use")
MULTIPLE_INSTRUCTIONS = LintRule(
    "MultipleInstructionsDisallowed",
    "Multiple instructions of the same type should not be used in the same stage",
)
LEGACY_KEY_VALUE = LintRule(
    "LegacyKeyValueFormat",
    "Legacy key/value format with whitespace separator should not be used",
)
INVALID_BASE_PLATFORM = LintRule(
    "InvalidBaseImagePlatform", "Base image platform does not match expected target platform"
)
REDUNDANT_TARGET_PLATFORM = LintRule(
    "RedundantTargetPlatform",
    "Setting platform to predefined $TARGETPLATFORM in FROM is redundant as this is the default "
    "behavior",
)
SECRETS_USED = LintRule(
    "SecretsUsedInArgOrEnv", "Sensitive data should not be used in the ARG or ENV commands"
)
INVALID_DEFAULT_ARG = LintRule(
    "InvalidDefaultArgInFrom",
    "Default value for global ARG results in an empty or invalid base image name",
)
CONSTANT_PLATFORM = LintRule(
    "FromPlatformFlagConstDisallowed", "FROM --platform flag should not use a constant value"
)
COPY_IGNORED_FILE = LintRule(
    "CopyIgnoredFile", "Attempting to Copy file that is excluded by .dockerignore"
)
EXPOSE_PROTO_CASING = LintRule(
    "ExposeProtoCasing", "Protocol in EXPOSE instruction should be lowercase"
)
EXPOSE_INVALID_FORMAT = LintRule(
    "ExposeInvalidFormat",
    "IP address and host-port mapping should not be used in EXPOSE instruction. "
    "This will become an error in a future release",
)
DEFINITION_DESCRIPTION = LintRule(
    "InvalidDefinitionDescription",
    "Comment for build stage or argument should follow the format: `# <arg/stage name> "
    "<description>`. If this is not intended to be a description comment, add an empty line or "
    "comment between the instruction and the comment.",
    is_experimental=True,
)
