"""`python -m unittest`, except that it exits with 69 after a skip, and with 1 if no test was found."""

import os
import sys
import unittest

if __name__ == "__main__":
    result = unittest.main(module=None, exit=False).result
    for test, reason in result.skipped:
        print(f"SKIPPED {test}: {reason}")
    if not result.testsRun and not result.skipped:
        sys.exit(f"no test ran: {' '.join(sys.argv[1:])}")
    sys.exit(1 if not result.wasSuccessful() else os.EX_UNAVAILABLE if result.skipped else 0)
