"""Runs seeds in a pool of worker processes and yields their outcomes in seed order.

Leaving the pool's context, including by Ctrl-C, kills all workers. A worker that dies fails only its current seed.
"""

import selectors
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence

from local.base.processes import module_command
from simulation.batch.outcome import SeedOutcome, parse_outcome

END_BOUND_S = 5.0
# The interpreter arguments that start a worker process.
PROGRAM = tuple(module_command("simulation.worker")[1:])


class Worker:
    def __init__(self, arguments: Sequence[str]) -> None:
        self.seed: int | None = None
        self._process = subprocess.Popen(
            [sys.executable, *PROGRAM, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._input, self.output = self._process.stdin, self._process.stdout

    def assign(self, seed: int) -> None:
        self.seed = seed
        try:
            self._input.write(b"%d\n" % seed)
            self._input.flush()
        except BrokenPipeError:
            # The worker has died. `read_outcome` reports that when its output ends.
            return

    def read_outcome(self) -> SeedOutcome:
        """Wait for the outcome of the assigned seed. If the worker has died, the outcome is a violation."""
        assert self.seed is not None
        line = self.output.readline()
        if not line.endswith(b"\n"):
            status = self._process.wait()
            return SeedOutcome(seed=self.seed, violation=f"the worker process died with status {status}")
        return parse_outcome(line)

    @property
    def has_ended(self) -> bool:
        return self._process.poll() is not None

    def end(self) -> None:
        self._process.kill()
        self._process.wait(END_BOUND_S)
        self._input.close()
        self.output.close()


class Pool:
    def __init__(self, processes: int, arguments: Sequence[str] = ()) -> None:
        """`arguments` are passed to each worker on its command line."""
        self._arguments = arguments
        self._workers = [Worker(arguments) for _ in range(processes)]

    def __enter__(self) -> Pool:
        return self

    def __exit__(self, *_: object) -> None:
        for worker in self._workers:
            worker.end()

    def run(self, seeds: Iterator[int], may_begin: Callable[[], bool]) -> Iterator[SeedOutcome]:
        """Yield outcomes in the order of `seeds`. No further seed starts once `may_begin` returns False."""
        order: list[int] = []
        done: dict[int, SeedOutcome] = {}
        with selectors.DefaultSelector() as selector:

            def begin(worker: Worker) -> None:
                seed = next(seeds, None) if may_begin() else None
                if seed is None:
                    return
                order.append(seed)
                worker.assign(seed)
                selector.register(worker.output, selectors.EVENT_READ, worker)

            for worker in self._workers:
                begin(worker)
            while selector.get_map():
                for key, _ in selector.select():
                    worker = key.data
                    selector.unregister(worker.output)
                    outcome = worker.read_outcome()
                    done[outcome.seed] = outcome
                    begin(self._replaced(worker) if worker.has_ended else worker)
                while order and order[0] in done:
                    yield done.pop(order.pop(0))

    def _replaced(self, dead: Worker) -> Worker:
        dead.end()
        self._workers.remove(dead)
        worker = Worker(self._arguments)
        self._workers.append(worker)
        return worker
