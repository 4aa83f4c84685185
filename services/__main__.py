"""`python -m services DATA_FOLDER ROUTER_ID`.

Routers start their worker under this name, also those of older versions during an upgrade.
"""

import sys

from server.worker_main import main

if __name__ == "__main__":
    sys.exit(main())
