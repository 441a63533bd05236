"""Pure logic for AppArmor profiles and SELinux labels, without I/O."""
