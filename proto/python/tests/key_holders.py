"""An outage in which each repeat of one key goes to another worker.

It takes two minutes, because the ledger doubles its wait after each of the seven lost requests.
"""

import time
import unittest

from billingd import Charged, NoAnswer, Permission
from charging import Charging

LOST_REQUESTS = 7


class Holders(Charging):
    def test_workers_that_got_no_answer_do_not_use_up_the_holders_of_a_key(self) -> None:
        keys: list[str] = []

        def send(permission: Permission) -> Charged | NoAnswer:
            keys.append(permission.key)
            return NoAnswer("status 503") if len(keys) <= LOST_REQUESTS else Charged("pay_1")

        while True:
            result = self.charge(send, keys_honoured=86400, holder=f"worker-{len(keys)}")
            self.assertFalse(result.needs_person, result.state.message)
            if result.call_again_in is None:
                break
            time.sleep(min(result.call_again_in, 1))
        self.assertTrue(result.is_paid)
        self.assertEqual(keys, keys[:1] * (LOST_REQUESTS + 1))


unittest.main()
