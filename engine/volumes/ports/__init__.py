"""Interfaces of the volumes' disk, and of the files that containers mount."""
