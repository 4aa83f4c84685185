"""The proof that Trizone needs nothing that only Linux has. It cannot show how macOS itself behaves."""

import sys
from pathlib import Path

import pytest
from portable_mode import Mac

# For the runner of the manual's pages.
sys.path.append(str(Path(__file__).parents[1] / "docs"))


@pytest.fixture
def mac(tmp_path_factory):
    made = Mac(tmp_path_factory.mktemp("mac"))
    yield made
    assert made.take_violations() == []
