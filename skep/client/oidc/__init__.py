"""Get an ID token for `skep login`: in a browser, with a device code, or from a CI system."""
