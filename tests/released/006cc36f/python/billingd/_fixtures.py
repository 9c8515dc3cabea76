"""The pytest fixture of `billingd.testing`. Only pytest imports this file."""

from collections.abc import Iterator

import pytest

from .testing import Node, start_node


@pytest.fixture
def billingd_node() -> Iterator[Node]:
    """A real billingd node with an empty ledger, for this test alone."""
    with start_node() as node:
        yield node
