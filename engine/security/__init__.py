"""AppArmor profiles and SELinux labels of containers; imported only on hosts that use them."""
