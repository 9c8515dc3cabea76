"""Starts a real node for an application's tests. Never use it for real charges: it keeps nothing.

with billingd.testing.start_node() as node:
    node.client.charge_once(...)

With `pytest_plugins = ["billingd.testing"]` in `conftest.py`, a test can ask for the fixture
`billingd_node`.
"""

import importlib.metadata
import json
import os
import platform
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from ._client import Client
from ._errors import Error
from ._runtime import now, prepare_green_threads

__all__ = ["Node", "NodeNotStarted", "start_node"]

# pytest reads this name. The fixture has a file of its own, so that this one needs no pytest.
pytest_plugins = ["billingd._fixtures"]

_START_S_MAX = 60
_READ_LOG_EVERY_S = 0.01
_FLAGS = (
    "--node-id=1",
    "--bootstrap",
    "--no-prior-charges",
    # The kernel picks the ports, so tests can run in parallel. The node logs them.
    "--listen=127.0.0.1:0",
    "--raft-listen=127.0.0.1:0",
    "--http-listen=off",
    "--log-format=json",
)
# macOS does not tell a node which Unix user calls.
_INSECURE_ON_MACOS = (
    "billingd: on macOS, the test node runs with --insecure: every user of this machine can call it"
)
_HOW_TO_GET_IT = (
    "Get billingd-bin's wheel for your platform from a release of billingd, or from "
    "`make billingd-bin` in a clone. "
    f"Run `pip install ./billingd_bin-VERSION-*{platform.machine()}.whl` in this environment, "
    "also in CI. Or set BILLINGD_PROGRAM to the path of billingd. See docs/clients/testing.md."
)


class NodeNotStarted(Error):
    """The program `billingd` is missing, has exited, or has not begun to serve."""


@dataclass(frozen=True)
class Node:
    """A cluster of one node with an empty ledger, which allows charges."""

    endpoint: str
    """`host:port`, for your application's own `Client` and for `billingctl --endpoints`."""
    client: Client
    log: Path
    """The node's log. It is deleted with the node's folder."""

    @property
    def ledger(self) -> str:
        """The ledger's name, for the argument `ledger` of your application's own `Client`."""
        prepare_green_threads()
        return self.client._nodes.ledger_name(now() + _START_S_MAX)


@contextmanager
def start_node(*flags: str) -> Iterator[Node]:
    """Runs a node in a temporary folder during a `with` block, and then deletes it.

    It runs the program that the variable `BILLINGD_PROGRAM` names, or else the `billingd` of the
    installed package `billingd-bin`, or else `billingd` on the PATH.

    flags: further flags of the program, such as `--ledger-id=shop`.
    """
    program = _find_program()
    # The settings of a real node, such as BILLINGD_PEERS, must not reach this one.
    environment = {
        name: value for name, value in os.environ.items() if not name.startswith("BILLINGD_")
    }
    if platform.system() == "Darwin":
        environment["BILLINGD_INSECURE"] = "true"
        print(_INSECURE_ON_MACOS, file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix="billingd-") as folder:
        log = Path(folder, "node.log")
        command = [program, f"--data-dir={Path(folder, 'data')}", *_FLAGS, *flags]
        with log.open("wb") as output:
            process = subprocess.Popen(
                command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )
        try:
            endpoint = _wait_until_serving(process, log)
            with Client(endpoint) as client:
                yield Node(endpoint, client, log)
        finally:
            process.kill()
            process.wait()


def _find_program() -> str:
    if named := os.environ.get("BILLINGD_PROGRAM"):
        if program := shutil.which(named):
            return program
        raise NodeNotStarted(f"BILLINGD_PROGRAM is {named}, which is no program. {_HOW_TO_GET_IT}")
    for candidate in (*_packaged_programs(), "billingd"):
        if program := shutil.which(candidate):
            return program
    raise NodeNotStarted(f"the program billingd is not on the PATH. {_HOW_TO_GET_IT}")


def _packaged_programs() -> list[str]:
    """Where the package `billingd-bin` may have its node. That folder need not be on the PATH."""
    try:
        package = importlib.metadata.distribution("billingd-bin")
    except importlib.metadata.PackageNotFoundError:
        return []
    recorded = [file for file in package.files or [] if file.name == "billingd"]
    # `pip install --target` moves the programs to `bin` after it has recorded their paths.
    return [str(package.locate_file(path)) for path in ("bin/billingd", *map(str, recorded))]


def _wait_until_serving(process: "subprocess.Popen[bytes]", log: Path) -> str:
    """Returns the node's address for clients."""
    until = time.monotonic() + _START_S_MAX
    while True:
        code = process.poll()
        printed = log.read_text(errors="replace")
        if code is not None:
            raise NodeNotStarted(f"billingd has exited with code {code}:\n{printed}")
        events = _events(printed)
        if events.get("health", {}).get("serving"):
            return str(events["started"]["listen"])
        if time.monotonic() >= until:
            raise NodeNotStarted(f"billingd does not serve after {_START_S_MAX} s:\n{printed}")
        time.sleep(_READ_LOG_EVERY_S)


def _events(printed: str) -> dict[str, dict[str, object]]:
    """The last log line with each message. Skips plain text, and a line that is half written."""
    events = {}
    for line in printed.splitlines():
        with suppress(ValueError, KeyError, TypeError):
            event = json.loads(line)
            events[event["message"]] = event
    return events
