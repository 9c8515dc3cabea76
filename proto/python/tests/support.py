"""What the tests share. tests/process/lease/python.rs starts the nodes, and sets the variables."""

import functools
import os
import re
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

ENDPOINTS = os.environ["BILLINGCTL_ENDPOINTS"]
PATIENCE = 60


def billingctl(*arguments: str) -> str:
    return subprocess.check_output([os.environ["BILLINGCTL"], *arguments], text=True)


def force_release(invoice_id: str) -> None:
    billingctl("lease", "force-release", invoice_id, "--reason=test")


def wait_until(condition: Callable[[], object]) -> None:
    until = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < until, "the condition never held"
        time.sleep(0.02)


@contextmanager
def frozen_node() -> Iterator[None]:
    node = int(os.environ["NODE_PROCESS"])
    os.kill(node, signal.SIGSTOP)
    try:
        # The node may still answer a call until it has handled the signal.
        wait_until(lambda: "State:\tT" in Path(f"/proc/{node}/status").read_text())
        yield
    finally:
        os.kill(node, signal.SIGCONT)


@functools.cache
def manuals_call() -> Any:
    """The function `call` of the manual's page on gRPC, with its channel to the test's nodes."""
    page = (Path(__file__).parents[3] / "docs/reference/grpc.md").read_text()
    example = next(block for block in page.split("```python\n") if "def call(" in block)
    set_up = re.sub(r'nodes = ".*"', f'nodes = "{ENDPOINTS}"', example.split("\nrequest = ")[0])
    names: dict[str, Any] = {}
    exec(set_up, names)  # noqa: S102, the page is the subject of the test.
    return names["call"]


def waiters() -> int:
    return int(manuals_call()("ClusterService", "GetStatus", timeout=PATIENCE).waiters)
