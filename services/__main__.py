"""The worker's entry point: `python -m services DATA_FOLDER ROUTER_ID`.

This name must stay, because during an upgrade the routers of the previous release start their worker with it.
"""

import sys

from server.worker_main import main

if __name__ == "__main__":
    sys.exit(main())
