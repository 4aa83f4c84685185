"""Shifts the wall clock (runtime/clock.py) of every process that finds this file as its `sitecustomize.py`."""

import os
import time

_real_time_ns, _shift_ns = time.time_ns, int(os.environ["SHIFTED_CLOCK_S"]) * 10**9
time.time_ns = lambda: _real_time_ns() + _shift_ns
