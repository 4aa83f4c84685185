"""Imports the application before pytest is configured, so that its connections are opened early."""

import notifier  # noqa: F401
