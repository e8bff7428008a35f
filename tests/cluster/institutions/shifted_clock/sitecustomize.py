"""Sets the clock of each Python process that has this folder on its path, as setting the machine's clock would.

A founded network has no command that skips time. CLOCK_SHIFT_FILE holds the shift in seconds, as a native integer.
"""

import mmap
import os
import time
from pathlib import Path

with Path(os.environ["CLOCK_SHIFT_FILE"]).open("rb") as file:
    shift_s = memoryview(mmap.mmap(file.fileno(), 8, access=mmap.ACCESS_READ)).cast("q")
real_time_ns = time.time_ns
time.time_ns = lambda: real_time_ns() + shift_s[0] * 10**9
time.time = lambda: time.time_ns() / 10**9
