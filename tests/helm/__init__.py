"""Tests of the Helm chart: its scripts against real managers, and its templates with helm."""
