"""Makes the support modules in this folder importable. Pytest runs in importlib mode, so the folder is not a
package.
"""

from __future__ import annotations

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))
