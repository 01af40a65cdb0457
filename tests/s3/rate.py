"""A gateway that takes three requests in a second from one address."""

import time

from tests.s3 import limits


class Rate(limits.Raw):
    def test_further_requests_are_told_to_slow_down_until_the_second_is_over(self):
        self.assertIn((503, "SlowDown"), [self.ask("GET", "/") for _ in range(30)])
        time.sleep(1.1)
        self.assertEqual(self.ask("GET", "/"), (403, "AccessDenied"))
