"""Waits for a node's join, drain or removal, with progress bars on a terminal and plain lines elsewhere.

If no replica can move, the wait fails with the reason. Neither a failed wait nor Ctrl-C cancels the change.
"""

from collections.abc import Callable, Iterator
from typing import Protocol

from rich.console import RenderableType
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.table import Table

from cli.console import err, note
from local.base.errors import CommandError, InterruptedByUser
from local.base.invocation import TRIZONE
from local.base.processes import wait_for_end
from local.base.signals import StopRequests
from local.status.member_discovery import Surveyor
from local.status.node_changes import Goal, Progress, progress, replicas_on
from runtime.clock import SystemClock

POLL_S = 0.2
# Long enough for an election, or for a node to restart.
OBSTACLE_S_MAX = 15.0
_BAR_COLUMNS = 16
_TITLES: dict[Goal, str] = {"joined": "moving replicas to", "drained": "draining", "removed": "removing"}


class _Change(Protocol):
    @property
    def is_complete(self) -> bool: ...

    @property
    def obstacle(self) -> str: ...


def bars(title: str, state: Progress) -> RenderableType:
    """Render one progress bar for all moves, and one for each copy in progress."""
    grid = Table.grid(padding=(0, 1))
    overall = ProgressBar(total=max(1, state.total), completed=state.done, width=_BAR_COLUMNS)
    grid.add_row(title, overall, f"{state.done} of {state.total} moves")
    for move in state.running:
        grid.add_row(f"  {move.route}", ProgressBar(completed=move.percent, width=_BAR_COLUMNS), move.progress)
    if state.obstacle:
        grid.add_row(f"  waiting: {state.obstacle}")
    return grid


def lines(title: str, before: Progress | None, state: Progress) -> list[str]:
    """Return lines that describe the progress since `before`."""
    known = {move.route for move in before.running} if before is not None else set()
    found = [f"moving {move.route}" for move in state.running if move.route not in known]
    if state.total and (before is None or before.done != state.done):
        found.insert(0, f"{title}: {state.done} of {state.total} moves done")
    return found


def until_complete[State: _Change](poll: Callable[[], State], now_s: Callable[[], float], hint: str) -> Iterator[State]:
    """Poll and yield the state until it is complete. Raises CommandError if an obstacle outlasts OBSTACLE_S_MAX."""
    moving_at_s = now_s()
    while not (state := poll()).is_complete:
        if not state.obstacle:
            moving_at_s = now_s()
        elif now_s() - moving_at_s > OBSTACLE_S_MAX:
            raise CommandError(f"cannot make progress: {state.obstacle}", hint=hint)
        yield state
    yield state


def wait_for(surveyor: Surveyor, node_id: str, goal: Goal, stops: StopRequests) -> None:
    """Wait until the node reaches `goal`, showing the progress. Raises CommandError or InterruptedByUser."""
    list_command = f"{TRIZONE} node list{surveyor.folder.option}"
    hint = f"the change continues once that is resolved; see `{list_command}`"
    title = f"{_TITLES[goal]} {node_id}"
    held = replicas_on(surveyor.poll().layout, node_id)
    before = None
    with Live(console=err, transient=True, auto_refresh=False, redirect_stdout=False, redirect_stderr=False) as live:
        for state in until_complete(
            lambda: progress(surveyor.poll(), node_id, goal, held), SystemClock.monotonic, hint
        ):
            if err.is_terminal:
                live.update(bars(title, state), refresh=True)
            else:
                for line in lines(title, before, state):
                    note(line)
            if state.is_complete:
                return
            before = state
            wait_for_end([], POLL_S, stops.wake)
            if stops.take():
                break
    # Print this after the bars are gone, because erasing them would erase this line too.
    note(f"stopped waiting; the cluster continues {title}, and `{list_command}` shows the progress")
    raise InterruptedByUser
