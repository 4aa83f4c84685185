"""The exceptions of the pytest plugin."""


class TrizoneError(Exception):
    """The cluster could not do what a test asked for. The message names the cause."""


class InvalidUsage(TrizoneError):
    """An argument, an option or a file is wrong, so trying again would not help."""
