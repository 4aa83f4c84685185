"""`python -m dax --config DIR/cluster.yaml --id d1`. Containers and `trizone up` start cache nodes under this name."""

import sys

from server.dax_main import main

if __name__ == "__main__":
    sys.exit(main())
