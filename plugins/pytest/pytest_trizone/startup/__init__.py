"""The modules that the children of pytest import from this directory, without the rest of the plugin."""
