"""Which tables and items belong to which wide fixture, and when the cluster has to be reset. Pure.

A wide fixture has class, module, package or session scope. What its set-up changes in the cluster is a layer. Scopes do
not always end in the reverse order of their set-ups, so a layer holds only the changes of its own fixture.

Invariant: a test starts with its seed, and with the layers of the fixtures that have not been torn down.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any

from .options import Seed

# The response to `capture`.
Layer = Mapping[str, Any]


@dataclass(eq=False, slots=True)
class WideFixture:
    """A fixture with class, module, package or session scope, from its set-up until its tear-down."""

    name: str
    # pytest's FixtureDef, or None for the setup_module of a package.
    definition: object
    # Whether its set-up and tear-down reach the cluster.
    is_redirected: bool
    # Whether it has requested trizone_cluster. pytest does not record a request through getfixturevalue.
    requests_cluster: bool = False
    seed: Seed = field(default_factory=Seed)
    # The plugin's environment variables that its set-up has changed.
    variables: set[str] = field(default_factory=set)
    # Why its changes could not be captured.
    problem: str = ""


class _State(Enum):
    RESET = auto()
    # Set-ups have added layers since the reset.
    EXTENDED = auto()
    # Tear-downs have run since the reset.
    REDUCED = auto()
    UNKNOWN = auto()


class Scopes:
    """Tracks a pytest process's fixtures above function scope, and what its cluster has done since the last reset."""

    def __init__(self) -> None:
        self.fixtures: list[WideFixture] = []
        self._layers: list[tuple[WideFixture, Layer]] = []
        self._state = _State.UNKNOWN

    @property
    def layers(self) -> list[Layer]:
        """The layers, in the order in which they were captured."""
        return [layer for _, layer in self._layers]

    @property
    def is_reset(self) -> bool:
        """Whether nothing has run since the last reset, so that a test can start without another reset.

        A fixture's setup also counts: without a reset after it, streams and capacity would differ between tests.
        """
        return self._state is _State.RESET

    @property
    def can_set_up(self) -> bool:
        return self._state in (_State.RESET, _State.EXTENDED)

    def can_tear_down(self, fixture: WideFixture) -> bool:
        """Whether the fixture can be torn down without resetting the cluster first.

        It can if its setup changed nothing in the cluster, or if no test has run since the last reset.
        """
        return self._state is not _State.UNKNOWN or all(owner is not fixture for owner, _ in self._layers)

    def note_reset(self) -> None:
        self._state = _State.RESET

    def note_test(self) -> None:
        """Mark the cluster's contents as unknown, because a test or another client may change them."""
        self._state = _State.UNKNOWN

    def note_tear_down(self) -> None:
        if self.can_set_up:
            self._state = _State.REDUCED

    def add_layer(self, fixture: WideFixture, layer: Layer) -> None:
        if layer["layer"]:
            self._layers.append((fixture, layer))
            if self.is_reset:
                self._state = _State.EXTENDED

    def remove(self, fixture: WideFixture) -> None:
        """Remove a fixture and its layers when its scope has ended."""
        self.fixtures.remove(fixture)
        kept = [entry for entry in self._layers if entry[0] is not fixture]
        if len(kept) < len(self._layers):
            self.note_tear_down()
        self._layers = kept
