"""Decisions about AppArmor profiles and SELinux labels, without I/O."""
