"""Makes the page runner importable, because test directories are not packages (importlib mode)."""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))
