"""The `shanghai` command."""

import os
import sys

from shanghai_db import BINARY


def main() -> None:
    """Replaces this process with the binary, which thereby keeps its parent and gets its signals."""
    try:
        os.execv(BINARY, ["shanghai", *sys.argv[1:]])
    except OSError as error:
        sys.exit(f"cannot run {BINARY}: {error.strerror}")


if __name__ == "__main__":
    main()
