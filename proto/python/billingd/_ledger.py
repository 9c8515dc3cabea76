"""Stops a client from charging by another ledger than its own. That ledger would not know which
invoices are paid, and permit each charge again.

With a setting, every call names the ledger, and every answer must. Without one, the calls for own
charges and events name the ledger that has answered the first of them. A new process could then
meet another ledger, so such a client charges only on loopback.
"""

import re

from ._values import checked_text

METADATA = "billing-ledger"
# How the paths of the services for own charges and their events begin.
_OWN_SERVICES = re.compile(r"/billing\.v1\.(Own|EventService/)")


class LedgerName:
    """The name of a client's ledger. Several threads may use it at once."""

    def __init__(self, setting: str | None) -> None:
        self.is_setting = setting is not None
        # Has one entry once the name is known. `setdefault` needs no lock.
        self._metadata: dict[str, str] = {}
        if setting is not None:
            name = checked_text("ledger", setting)
            if not re.fullmatch(r"[!-~]+", name):
                raise ValueError("ledger must be the name that `billingctl cluster status` shows")
            self._metadata[METADATA] = name

    def metadata(self, path: str) -> tuple[tuple[str, str], ...]:
        """What a call to this path adds to its metadata."""
        return tuple(self._metadata.copy().items()) if self._covers(path) else ()

    def objection(self, path: str, answered: str) -> str:
        """Says why a reply that names the ledger `answered` does not count, or is empty."""
        if not self._covers(path):
            return ""
        name = self._metadata.setdefault(METADATA, answered)
        if name == answered:
            return ""
        return f"this node has the ledger {answered}, and the call is meant for {name}"

    def _covers(self, path: str) -> bool:
        return self.is_setting or _OWN_SERVICES.search(path) is not None
