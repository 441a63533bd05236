"""Commands that show and control canaries and blue-green rollouts."""
