"""`python -m router --config DIR/cluster.yaml --id r1`.

Containers and `trizone up` start routers under this name.
"""

import sys

from server.router_main import main

if __name__ == "__main__":
    sys.exit(main())
