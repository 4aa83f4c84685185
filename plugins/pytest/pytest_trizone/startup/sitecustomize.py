"""Installs the guard when a Python child of pytest starts, and then runs the sitecustomize that this one hides."""

import os
import sys

__import__("trizone_guard").install()

sys.path.remove(os.path.dirname(__file__))
_this = sys.modules.pop(__name__)
try:
    __import__(__name__)
except ImportError:
    sys.modules[__name__] = _this
