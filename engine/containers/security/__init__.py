"""AppArmor profiles and SELinux labels of containers."""
