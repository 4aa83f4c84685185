"""pytest calls these two functions itself, without a fixture."""

from wide_tables import create, delete


def setup_module():
    create("package", "p")


def teardown_module():
    delete("package")
