"""Receives signals one at a time, for a process that passes them on to a child."""

import os
import select
import signal
import sys
from collections.abc import Callable, Iterator, Set
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Final, NamedTuple

from runtime.system import USES_LINUX

_KEYBOARD_SIGNALS: Final = (signal.SIGINT, signal.SIGQUIT)
# Linux's si_code for a signal that no process has sent.
_SI_KERNEL: Final = 0x80


class ReceivedSignal(NamedTuple):
    number: int
    # Whether the terminal sent the signal to the whole process group. Only Linux reports the sender. Elsewhere, this is
    # assumed for every SIGINT and SIGQUIT that arrives while the group is in the foreground.
    is_from_keyboard: bool


@contextmanager
def receiving(numbers: Set[signal.Signals]) -> Iterator[Callable[[float], ReceivedSignal | None]]:
    """Yield a function that waits for one of these signals, with a timeout in seconds. Call it in the main thread."""
    with ExitStack() as undo:
        if sys.platform == "linux" and USES_LINUX:
            undo.callback(signal.pthread_sigmask, signal.SIG_SETMASK, signal.pthread_sigmask(signal.SIG_BLOCK, numbers))

            def wait_for_blocked(timeout_s: float) -> ReceivedSignal | None:
                if (info := signal.sigtimedwait(numbers, timeout_s)) is None:
                    return None
                return ReceivedSignal(info.si_signo, info.si_signo in _KEYBOARD_SIGNALS and info.si_code == _SI_KERNEL)

            yield wait_for_blocked
            return
        read_end, write_end = os.pipe()
        undo.callback(os.close, read_end)
        undo.callback(os.close, write_end)
        os.set_blocking(write_end, False)
        undo.callback(signal.set_wakeup_fd, signal.set_wakeup_fd(write_end, warn_on_full_buffer=False))
        for number in numbers:
            # Leave ignored signals alone, as under nohup. With a handler, children would no longer inherit the ignore.
            if signal.getsignal(number) != signal.SIG_IGN:
                undo.callback(signal.signal, number, signal.signal(number, lambda _number, _frame: None))
        yield partial(_wait_on_pipe, read_end, numbers)


def _wait_on_pipe(read_end: int, numbers: Set[signal.Signals], timeout_s: float) -> ReceivedSignal | None:
    # Python writes the number of every signal that has a handler to the pipe.
    if not select.select([read_end], [], [], timeout_s)[0] or (number := os.read(read_end, 1)[0]) not in numbers:
        return None
    return ReceivedSignal(number, number in _KEYBOARD_SIGNALS and is_in_foreground())


def is_in_foreground() -> bool:
    """Whether Ctrl-C at the terminal reaches this process's group, even with all standard streams redirected."""
    with suppress(OSError), open(os.open("/dev/tty", os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as terminal:
        return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    return False
