"""One router's share of the token buckets for the reads or the writes of a table or global index.

A busy router keeps a small stock of capacity units and admits requests from it without waiting. Any other request
becomes a claim, which waits for the next draw (one round trip to the shared buckets). Invariants: at most one draw is
in flight, every claim is decided exactly once, and an unused account returns its stock and stops its timer.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from dynamo.throttling import Limit
from router.capacity.buckets import NO_RANGE, WHOLE, Buckets, Draw, Grant, Terms, draw, needed_units, without_burst
from runtime.clock import Clock

TICK_MS: Final = 200
# The stock covers this many ticks at the recent rate.
STOCK_TICKS: Final = 2
# With fewer units per tick, a router keeps no stock, and the shared buckets decide each request.
BUSY_UNITS_MIN: Final = 4.0
# The minimum time before the next draw from an empty bucket.
PAUSE_S_MIN: Final = 0.05
# If a draw takes this long, a router with a recent copy of the buckets falls back to drawing from that copy.
FALLBACK_AFTER_S: Final = 0.25
# An older copy no longer reflects what the other routers have consumed.
COPY_AGE_S_MAX: Final = 1.0
# Delays the first draw, which starts the refill, so that all entries of a batch request are decided together.
FIRST_USE_DELAY_MS: Final = 10
# Claims that may wait for a draw. Further requests are rejected as overload.
WAITING_MAX: Final = 20_000
# The buckets count time in whole milliseconds.
_ROUNDING_S: Final = 0.001

# Receives the limits that a request exceeds: an empty tuple if it is admitted, or None if no decision is possible.
DecisionCallback = Callable[[tuple[Limit, ...] | None], None]
# Draws from the stored buckets of a table or index. Calls back later with the grant, or with None on failure.
DrawShared = Callable[[int, Terms, Draw, Callable[[Grant | None], None]], None]


class AccountContext(NamedTuple):
    draw_shared: DrawShared
    clock: Clock
    call_later: Callable[[int, Callable[[], None]], None]
    # The number of processes that serve clients. Each takes an equal share while the shared buckets are unreachable.
    routers: int


class _Claim(NamedTuple):
    key_range: int
    units: float
    decided: DecisionCallback


class _PendingDraw:
    def __init__(self, request: Draw, claims: list[_Claim], sent_s: float) -> None:
        self.request = request
        # Emptied if the claims are decided from the local copy before the grant arrives.
        self.claims = claims
        self.sent_s = sent_s


def _add(units_by_key: dict[int, float], key: int, units: float) -> None:
    if key != NO_RANGE:
        units_by_key[key] = units_by_key.get(key, 0.0) + units


class Account:
    def __init__(self, resource_id: int, terms: Terms, context: AccountContext) -> None:
        self.resource_id = resource_id
        # May be replaced by newer terms with the same throttling switch.
        self.terms = terms
        self.is_frozen = terms.switch.is_frozen
        self.slices = terms.rules().slices
        self._context = context
        # These four are keyed by key range or WHOLE.
        self._stock: dict[int, float] = {}
        self._used: dict[int, float] = {}
        self._used_before: dict[int, float] = {}
        self._paused: dict[int, tuple[float, tuple[Limit, ...]]] = {}
        self._waiting: list[_Claim] = []
        self._pending: _PendingDraw | None = None
        self._is_ticking = False
        self._is_closed = False
        # In fallback mode, the router draws from its last copy of the buckets and reports the consumption later.
        self._is_fallback = False
        self._copy: Buckets | None = None
        self._copied_s = 0.0
        self._owed = 0.0

    def take(self, key_range: int, units: float) -> bool:
        """Admit a request from this router's stock of units. Returns False if the stock is too small. Hot path."""
        stock, used, needed = self._stock, self._used, needed_units(units, self.is_frozen)
        whole = stock.get(WHOLE, 0.0)
        if whole < needed:
            return False
        if key_range != NO_RANGE:
            part = stock.get(key_range, 0.0)
            if part < needed:
                return False
            stock[key_range] = part - units
            used[key_range] = used.get(key_range, 0.0) + units
        stock[WHOLE] = whole - units
        used[WHOLE] = used.get(WHOLE, 0.0) + units
        return True

    def claim(self, key_range: int, units: float, decided: DecisionCallback) -> None:
        """Admit or throttle a request for which this router holds too few units. May call `decided` before
        returning.
        """
        if limits := self._pausing_limits(key_range, units):
            decided(limits)
        elif len(self._waiting) >= WAITING_MAX:
            decided(None)
        else:
            self._waiting.append(_Claim(key_range, units, decided))
            if self._copy is not None or not self.terms.starts_at_first_use:
                self._draw()
            elif len(self._waiting) == 1:
                self._context.call_later(FIRST_USE_DELAY_MS, self._draw)

    def charge(self, key_range: int, range_units: float, whole_units: float) -> None:
        """Charge the units that a request cost beyond its reservation. Negative units are a refund."""
        for key, units in ((key_range, range_units), (WHOLE, whole_units)):
            _add(self._stock, key, -units)
            _add(self._used, key, max(0.0, units))
        if self._is_unsettled:
            self._draw()
        self._start_ticking()

    def paused_ranges(self) -> list[int]:
        """Return the key ranges whose buckets are currently known to be empty."""
        return [key for key in self._paused if key != WHOLE and self._is_paused(key, 1.0)] if self._paused else []

    def close(self) -> None:
        """Close the account after a table deletion or a throttling change. Waiting requests still get a decision."""
        self._is_closed = True

    def _is_paused(self, key: int, units: float) -> bool:
        pause = self._paused.get(key)
        if pause is None or self._stock.get(key, 0.0) >= needed_units(units, self.is_frozen):
            return False
        return self._context.clock.monotonic() < pause[0]

    def _pausing_limits(self, key_range: int, units: float) -> tuple[Limit, ...]:
        paused = [key for key in (WHOLE, key_range) if self._is_paused(key, units)]
        return tuple(dict.fromkeys([limit for key in paused for limit in self._paused[key][1]]))

    @property
    def _is_unsettled(self) -> bool:
        """Whether this router must update the shared buckets immediately.

        If its stock is negative, it has spent units that the buckets still show, so other routers admit too much. If it
        holds stock from a frozen bucket, which never refills, other routers admit too little.
        """
        if self.is_frozen:
            return any(self._stock.values())
        return any(units < 0 and not self._is_paused(key, 1.0) for key, units in self._stock.items())

    # --- drawing ------------------------------------------------------------------------------------------------

    def _draw(self) -> None:
        if self._is_closed and not self._waiting:
            return
        self._start_ticking()
        if self._is_fallback:
            self._draw_from_copy()
        elif self._pending is None:
            request, claims = self._next_draw()
            if claims or request.spent or request.wanted or self._owed:
                self._send(request, claims)

    def _next_draw(self) -> tuple[Draw, list[_Claim]]:
        """Build the next request for units from the shared buckets, and return it with the claims that it covers.

        It requests units for each waiting claim, plus a stock of units to keep locally, sized for recent demand.
        """
        claims, self._waiting = self._waiting, []
        demand = {key: max(self._used.get(key, 0.0), units) for key, units in (self._used | self._used_before).items()}
        is_busy = demand.get(WHOLE, 0.0) >= BUSY_UNITS_MIN and not self.is_frozen and not self._is_closed
        targets = {key: STOCK_TICKS * units for key, units in demand.items()} if is_busy else {}
        # A claim may lack only its key range's units, or only the table's. It returns its share of the other stock,
        # because the shared bucket may be empty just because this router holds its units.
        spare = dict(self._stock)
        for claim in claims:
            _add(spare, claim.key_range, -claim.units)
            _add(spare, WHOLE, -claim.units)
        # Return any remainder of less than one unit, which is too small to be useful.
        kept = {key: min(units, targets[key]) for key, units in spare.items() if units >= 1 and key in targets}
        spent = {key: kept.get(key, 0.0) - units for key, units in self._stock.items() if units != kept.get(key, 0.0)}
        wanted = {key: units - kept.get(key, 0.0) for key, units in targets.items() if units >= kept.get(key, 0.0) + 1}
        self._stock = kept
        # A bucket that gets units back may no longer be empty.
        self._paused = {key: pause for key, pause in self._paused.items() if spent.get(key, 0.0) > -1}
        return Draw(spent, [(claim.key_range, claim.units) for claim in claims], wanted), claims

    def _send(self, request: Draw, claims: list[_Claim]) -> None:
        request, self._owed = Draw(request.spent, request.claims, request.wanted, self._owed), 0.0
        pending = self._pending = _PendingDraw(request, claims, self._context.clock.monotonic())
        self._context.draw_shared(self.resource_id, self.terms, request, partial(self._granted, pending))

    def _granted(self, pending: _PendingDraw, grant: Grant | None) -> None:
        self._pending = None
        if grant is None:
            self._failed(pending)
            return
        self._is_fallback, self._copied_s = False, self._context.clock.monotonic()
        if not pending.claims:
            # The claims were decided from the local copy in the meantime, and must not be charged twice.
            for (key_range, units), limits in zip(pending.request.claims, grant.refusals, strict=True):
                if not limits:
                    _add(self._stock, key_range, units)
                    _add(self._stock, WHOLE, units)
        self._apply(grant, pending.claims, 1)

    def _failed(self, pending: _PendingDraw) -> None:
        # The failed draw may still have been stored, so its refunds are not sent again.
        self._owed += max(0.0, pending.request.owed + pending.request.spent.get(WHOLE, 0.0))
        if not self.is_frozen:
            self._start_fallback(pending)
            return
        claims, self._waiting = pending.claims + self._waiting, []
        for claim in claims:
            claim.decided(None)

    def _had_recent_copy(self, pending: _PendingDraw) -> bool:
        return self._copy is not None and pending.sent_s - self._copied_s <= COPY_AGE_S_MAX

    def _start_fallback(self, pending: _PendingDraw) -> None:
        if not self._is_fallback and not self._had_recent_copy(pending):
            self._copy = without_burst(self._copy, self.terms, self._context.clock.wall_ms())
        self._is_fallback = True
        self._waiting, pending.claims = pending.claims + self._waiting, []
        self._draw_from_copy()

    def _draw_from_copy(self) -> None:
        """Draw units from this router's copy of the shared buckets, as a fallback.

        Each unit is charged once for every router in the cluster, so that this router uses only its equal share.
        """
        request, claims = self._next_draw()
        routers = self._context.routers
        scaled = Draw(
            {key: units * routers for key, units in request.spent.items()},
            [(key_range, units * routers) for key_range, units in request.claims],
            {key: units * routers for key, units in request.wanted.items()},
        )
        grant = draw(self._copy, self.terms, scaled, self._context.clock.wall_ms())
        admitted = sum([claim.units for claim, limits in zip(claims, grant.refusals, strict=True) if not limits])
        self._owed += request.spent.get(WHOLE, 0.0) + admitted + grant.stock.get(WHOLE, 0.0) / routers
        self._apply(grant, claims, routers)

    def _apply(self, grant: Grant, claims: list[_Claim], scale: int) -> None:
        now_s = self._context.clock.monotonic()
        self._copy, self.slices = grant.buckets, grant.slices
        for key, units in grant.stock.items():
            _add(self._stock, key, units / scale)
        self._paused = {key: pause for key, pause in self._paused.items() if key != WHOLE and pause[0] > now_s}
        for key, shortage in grant.shortages.items():
            self._paused[key] = now_s + max(PAUSE_S_MIN, shortage.wait_s - _ROUNDING_S), shortage.limits
        decisions = list(zip(claims, grant.refusals, strict=False))
        for claim, limits in decisions:
            if not limits:
                _add(self._used, claim.key_range, claim.units)
                _add(self._used, WHOLE, claim.units)
        waiting, self._waiting = self._waiting, []
        for claim in waiting:
            if self.take(claim.key_range, claim.units):
                decisions.append((claim, ()))
            elif limits := self._pausing_limits(claim.key_range, claim.units):
                decisions.append((claim, limits))
            else:
                self._waiting.append(claim)
        if self._waiting or self._is_unsettled:
            self._draw()
        # Run the callbacks last, because they may make new claims.
        for claim, limits in decisions:
            claim.decided(limits)

    def change_terms(self, terms: Terms) -> None:
        """Apply the bucket parameters of a newer catalog. `terms.switch` must be unchanged."""
        if terms.capacity != self.terms.capacity:
            self._paused = {}
        self.terms = terms

    # --- the timer ----------------------------------------------------------------------------------------------

    def _start_ticking(self) -> None:
        if not self._is_ticking:
            self._is_ticking = True
            self._context.call_later(TICK_MS, self._tick)

    def _tick(self) -> None:
        self._used_before, self._used = self._used, {}
        pending, now_s = self._pending, self._context.clock.monotonic()
        may_switch = (
            pending is not None and not (self.is_frozen or self._is_fallback) and self._had_recent_copy(pending)
        )
        if pending is not None and may_switch and now_s - pending.sent_s >= FALLBACK_AFTER_S:
            self._start_fallback(pending)
        else:
            self._draw()
        if self._is_fallback and self._pending is None and not self._is_closed:
            self._send(Draw({}, [], {}), [])
        self._is_ticking = False
        if self._pending is not None or (not self._is_closed and (self._stock or self._used_before or self._owed)):
            self._start_ticking()
