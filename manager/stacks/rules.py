"""Read a stack's rules from its defaults, the cluster's level and the schema of the state.

No other file of this package tests those three. `skep/api/behavior_changes/` describes each change.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache, cached_property

from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision
from manager.state.queries.compatibility import get_level, suggest_defaults_flag
from manager.state.queries.stacks import get_defaults
from manager.upgrades.core.features import (
    Feature,
    FeatureUnavailable,
    WriteRequest,
    check_stack_defaults,
    find_missing_feature,
    get_schema,
)
from skep.api.behavior_changes import v0_4, v0_5, v0_6
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.compatibility import CompatibilityLevel
from skep.api.labels.table.services import BUILT_FILES, BUILT_WITH
from skep.api.types.deploys.stacks import StackDefaults, StackProject
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskStatus


def _by_defaults(change: BehaviorChange) -> cached_property[bool]:
    return cached_property(lambda rules: rules.defaults.includes(change))


def _by_level(change: BehaviorChange) -> cached_property[bool]:
    return cached_property(lambda rules: not change.is_disabled_at(rules.level))


def _by_defaults_or_level(change: BehaviorChange) -> cached_property[bool]:
    return cached_property(
        lambda rules: rules.defaults.includes(change) or not change.is_disabled_at(rules.level)
    )


def _by_schema(schema: int) -> cached_property[bool]:
    return cached_property(lambda rules: rules.schema >= schema)


@dataclass(frozen=True)
class StackRules:
    """The switches of one stack. Each is true for a new stack in a new cluster."""

    defaults: StackDefaults
    level: CompatibilityLevel
    schema: int
    defaults_flag: str

    # Writing
    pins_volumes = _by_defaults(v0_4.VOLUME_HOMES)
    stores_project = _by_defaults(v0_4.COMPOSE_SERVICES)
    starts_first = _by_defaults(v0_4.SAFE_UPDATES)
    runs_gates_once = _by_defaults(v0_4.JOB_ATTEMPTS)
    limits_scheduled_attempts = _by_defaults(v0_5.SCHEDULED_ATTEMPTS)
    defers_smoke_tests = _by_defaults(v0_5.SMOKE_RUNS)
    hands_over_addresses = _by_defaults(v0_5.RENAMED_SERVERS)

    # Plans
    has_careful_plans = _by_defaults(v0_4.CAREFUL_PLANS)
    stops_at_hazards = _by_defaults(v0_5.BLOCKING_HAZARDS)
    requires_declared_cleaning = _by_defaults(v0_6.DECLARED_CLEANING)
    stops_other_builds = _by_defaults(v0_6.PROMOTED_BUILD_SETTINGS)
    stops_other_projects = _by_defaults(v0_6.FOREIGN_PROJECTS)
    stops_unnamed_member_data = _by_defaults(v0_6.UNNAMED_MEMBER_DATA)
    reads_redis_configs = _by_defaults(v0_6.REDIS_CONFIGS)
    counts_unchanged_commits = _by_defaults(v0_6.UNCHANGED_COMMITS)
    upgrades_databases = _by_defaults(v0_6.MAJOR_VERSIONS)
    refuses_plans_during_deploys = _by_defaults_or_level(v0_4.PLANS_DURING_DEPLOYS)

    # Steps
    pulls_images_first = _by_defaults(v0_4.IMAGE_PHASE)
    runs_gates_first = _by_defaults_or_level(v0_4.JOB_PHASES)
    awaits_unreported_jobs = _by_defaults_or_level(v0_5.EXCLUSIVE_JOBS)

    # Judging
    judges_whole_release = _by_level(v0_4.WHOLE_RELEASES)
    judges_new_crashes = _by_defaults_or_level(v0_5.CRASHES_DURING_DEPLOYS)
    requires_answers = _by_defaults(v0_5.READINESS_REQUESTS)
    fails_unreachable_services = _by_defaults_or_level(v0_5.UNREACHABLE_NEW_SERVICES)
    requires_ports = _by_defaults(v0_6.UNREACHABLE_PORTS)
    reports_unchanged_outages = _by_defaults(v0_5.UNCHANGED_OUTAGES)
    reports_outages_after_failures = _by_defaults(v0_6.STATUS_OF_OUTAGES)
    confirms_lost_endpoints = _by_level(v0_6.UNDONE_DEPLOYS)
    numbers_rollouts_by_stack = _by_defaults(v0_5.STACK_REVISION_NUMBERS)

    # Credentials
    keeps_secrets = _by_defaults(v0_4.KEPT_SECRETS)
    keeps_variables = _by_defaults(v0_5.KEPT_VARIABLES)
    applies_sealed_files = _by_defaults(v0_6.APPLIED_SEALED_FILES)
    warns_only_of_facts = _by_defaults(v0_6.GUESSED_CREDENTIALS)
    searches_passwords = _by_defaults_or_level(v0_6.PASSWORD_COPIES)
    stops_at_kept_passwords = _by_defaults_or_level(v0_6.KEPT_PASSWORDS)
    names_declared_passwords = _by_defaults_or_level(v0_6.LOST_RECIPE_PASSWORDS)
    stops_at_renamed_secrets = _by_defaults_or_level(v0_6.RENAMED_SECRETS)
    restores_settings_in_secrets = _by_defaults(v0_5.ENV_SECRET_SETTINGS)
    refuses_stale_variables = _by_defaults_or_level(v0_5.STALE_VARIABLES)

    # Rollbacks and history
    keeps_later_counts = _by_defaults(v0_6.KEPT_COUNTS)
    passes_rotation_canaries = _by_defaults(v0_6.UNPAUSED_ROLLBACKS)
    keeps_force_update = _by_defaults(v0_4.KEPT_FORCE_UPDATE)
    rolls_back_further = _by_defaults(v0_4.SECOND_ROLLBACK)
    skips_equal_revisions = _by_level(v0_5.EQUAL_REVISIONS)
    hurries_rollbacks = _by_defaults(v0_5.HURRIED_ROLLBACKS)
    names_completed_jobs = _by_defaults(v0_5.COMPLETED_JOBS)
    records_checkout_commits = _by_defaults(v0_4.CHECKOUT_COMMITS)

    # The fields that all managers can read
    stores_steps = _by_schema(FIELDS[StackRevision]["next_steps"])
    stores_watch = _by_schema(FIELDS[StackRevision]["watch"])
    stores_failed_tasks = _by_schema(FIELDS[StackRevision]["failed_tasks"])
    stores_shown_notes = _by_schema(FIELDS[StackRevision]["shown_notes"])
    stores_image_commits = _by_schema(FIELDS[StackRevision]["image_commits"])
    stores_former_credentials = _by_schema(FIELDS[StackRevision]["former_credentials"])
    stores_readiness = _by_schema(FIELDS[TaskStatus]["Readiness"])
    stores_build_records = _by_schema(get_schema(BUILT_FILES))
    stores_build_settings = _by_schema(get_schema(BUILT_WITH))
    stores_origins = _by_schema(FIELDS[StackProject]["Origin"])

    def require(self, feature: Feature) -> None:
        """Check that all managers have a feature. Errors: FeatureUnavailable."""
        if self.schema < feature.schema:
            raise FeatureUnavailable(feature)

    def require_defaults(self) -> None:
        """Check that all managers know these defaults. Errors: FeatureUnavailable."""
        check_stack_defaults(self.defaults, self.schema)

    def require_spec(self, spec: ServiceSpec, stored: ServiceSpec | None) -> None:
        """Check that all managers have the features of a spec. Errors: FeatureUnavailable."""
        if feature := find_missing_feature(WriteRequest("", spec, stored), self.schema):
            raise FeatureUnavailable(feature)


def read_rules(
    state: View | Transaction, stack: str, defaults: StackDefaults | None = None
) -> StackRules:
    """Return a stack's rules, by its present defaults unless others are given."""
    defaults = defaults or get_defaults(state, stack)
    return _build_rules(defaults, get_level(state), state.schema, suggest_defaults_flag(state))


def read_revision_rules(state: View | Transaction, revision: StackRevision) -> StackRules:
    """Return the rules under which a revision was deployed."""
    return read_rules(state, revision.stack, revision.defaults)


_build_rules = cache(StackRules)
