"""Stable imports for the Helm chart's backup job, whose image may be from another release."""

from skep.client.core.backup_folder import format_backup_name, select_backups_to_prune

__all__ = ["format_backup_name", "select_backups_to_prune"]
