"""Hides the differences between operating systems. No module outside this package checks which system it runs on.

Each function has a portable branch, and a Linux branch only where that is faster or safer.
"""

import os
import sys
from typing import Final

# Set to 1 to run the macOS code paths on Linux, so that they can be tested without a Mac.
PORTABLE_VARIABLE: Final = "TRIZONE_PORTABLE"
USES_LINUX: Final = sys.platform == "linux" and os.environ.get(PORTABLE_VARIABLE) != "1"
