"""The cluster's objects as managers store them: API specs, and fields that the API lacks."""
