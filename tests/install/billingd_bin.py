"""Installs the built files as a developer without Rust does, and runs the READMEs' charges.

Arguments: the version, and the platforms whose files `make billingd-bin` has built. `host` and this
machine's own platform are installed with pip and npm. On x86-64 Linux, linux-arm64 runs under
qemu-user.
"""

import json
import os
import platform
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
BUILT = REPOSITORY / "target"
COMMAND_S_MAX = 600
PROGRAMS = ("billingd", "billingctl")
# A tag of each platform's wheel.
WHEEL_TAGS = {
    "linux-x64": "manylinux_2_17_x86_64",
    "linux-arm64": "manylinux_2_17_aarch64",
    "darwin-arm64": "macosx_11_0_arm64",
    "host": "linux_",
}
# The only programs on the developer's PATH. pip calls `uname`, and tar calls `gzip`.
TOOLS = ("node", "npm", "sh", "tar", "gzip", "uname")

# Runs the example in its argument against a test node, in the place of `make cluster`.
PYTHON_WITH_NODE = """
import re, sys
import billingd.testing

with billingd.testing.start_node() as node:
    example, count = re.subn(r"127.0.0.1:7101[0-9.:,]*", node.endpoint, sys.argv[1])
    assert count == 1, "the example must name the cluster once"
    exec(example, {})
"""
JAVASCRIPT_WITH_NODE = """
import { startNode } from "billingd/testing";

const node = await startNode();
Object.assign(process.env, { BILLINGD_URLS: node.endpoint, BILLINGD_LEDGER: node.ledger });
await import("./charge.mjs");
await node.close();
"""


def expect(condition: object, problem: str) -> None:
    if not condition:
        sys.exit(f"FAILED: {problem}")


def tool(name: str) -> str:
    return shutil.which(name) or sys.exit(f"{name} is missing: `.ci/install --all` installs it")


def own_platform() -> str:
    cpu = {"x86_64": "x64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    return f"{sys.platform}-{cpu}"


def folder_of(name: str) -> Path:
    return BUILT / ("billingd-bin-host" if name == "host" else "billingd-bin")


def example_in(page: str, language: str) -> tuple[str, str]:
    """Returns the page's first example, and the line that its comment says it prints."""
    code = (REPOSITORY / page).read_text().split(f"```{language}\n")[1].split("```")[0]
    promise = re.search(r'Prints: (.+)|Prints "(.+?)"', code)
    if promise is None:
        sys.exit(f"the example in {page} does not say what it prints")
    return code, promise[1] or promise[2]


class Developer:
    """An empty folder outside the checkout, and a PATH with neither Rust nor billingd."""

    def __init__(self, folder: Path, version: str) -> None:
        self.folder = folder
        self.version = version
        tools = folder / "tools"
        tools.mkdir()
        for name in TOOLS:
            (tools / name).symlink_to(tool(name))
        ignored = ("BILLING", "CARGO", "RUST", "PYTHON", "NODE_PATH", "VIRTUAL_ENV")
        self.environment = {
            name: value for name, value in os.environ.items() if not name.startswith(ignored)
        }
        self.environment["PATH"] = str(tools)
        (folder / "package.json").write_text("{}")
        self.python = folder / "venv/bin/python"
        self.run(sys.executable, "-m", "venv", "venv")
        self.pip_install(BUILT / f"wheel/billingd-{version}-py3-none-any.whl")

    def run(self, *command: str | Path, fails: bool = False) -> str:
        """Returns the command's stdout, or its stderr if it must fail."""
        ended = subprocess.run(
            command,
            cwd=self.folder,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=COMMAND_S_MAX,
            check=False,
        )
        problem = f"{command} has exited with {ended.returncode}:\n{ended.stdout}{ended.stderr}"
        expect((ended.returncode != 0) == fails, problem)
        return ended.stderr if fails else ended.stdout

    def pip_install(self, *arguments: str | Path, fails: bool = False) -> str:
        pip = (self.python, "-m", "pip", "--disable-pip-version-check")
        return self.run(*pip, "install", *arguments, fails=fails)

    def npm_install(self, *arguments: str | Path, fails: bool = False) -> str:
        return self.run("npm", "install", "--offline", "--no-audit", *arguments, fails=fails)

    def wheel(self, name: str) -> Path:
        pattern = f"billingd_bin-{self.version}-py3-none-{WHEEL_TAGS[name]}*.whl"
        found = list(folder_of(name).glob(pattern))
        expect(len(found) == 1, f"{pattern} matches {found}")
        return found[0]

    def npm_file(self, name: str) -> Path:
        return folder_of(name) / f"billingd-bin-{self.version}-{name}.tgz"

    def expect_programs(self, folder: str, *emulator: str) -> None:
        for name in PROGRAMS:
            printed = self.run(*emulator, self.folder / folder / name, "--version")
            expect(printed.startswith(f"{name} {self.version}"), f"{name} has printed {printed}")

    def expect_python_charge(self) -> None:
        example, promised = example_in("README.md", "python")
        printed = self.run(self.python, "-c", PYTHON_WITH_NODE, example)
        expect(printed == f"{promised}\n", f"the Python example has printed {printed}")


def expect_licences(folder: Path, name: str) -> None:
    for licence in ("LICENSE-APACHE", "LICENSE-MIT"):
        is_same = (folder / licence).read_bytes() == (REPOSITORY / licence).read_bytes()
        expect(is_same, f"{folder} has another {licence}")
    notices = (folder / "THIRD-PARTY-LICENSES").read_text(errors="replace")
    expect("\nopenraft-" in notices and "\nrusqlite-" in notices, "a crate's notice is missing")
    expect(("contain musl" in notices) == name.startswith("linux"), "musl's notice is wrong")


def check_wheel(developer: Developer, name: str) -> None:
    error = developer.run(developer.python, "-c", PYTHON_WITH_NODE, fails=True)
    expect("pip install ./billingd_bin-" in error, f"without the program, Python says {error}")
    developer.pip_install("--no-index", developer.wheel(name))
    developer.expect_programs("venv/bin")
    (licences,) = developer.folder.glob("venv/lib/*/site-packages/billingd_bin-*/licenses")
    expect_licences(licences, name)
    error = developer.run("venv/bin/billingctl", "dev", fails=True)
    expect("add --nodes-only" in error, f"without the Stripe worker, billingctl says {error}")
    developer.expect_python_charge()
    print(f"ok {name}: the wheel has both commands, and the README's Python example charges")


def check_npm_file(developer: Developer, name: str) -> None:
    amounts: list[int] = []

    class Provider(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(b'{"payments": []}')

        def do_POST(self) -> None:
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            amounts.append(request["amount_minor"])
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(b'{"id": "pay_1", "status": "succeeded"}')

    example, promised = example_in("proto/typescript/README.md", "js")
    (developer.folder / "charge.mjs").write_text(example)
    (developer.folder / "with-node.mjs").write_text(JAVASCRIPT_WITH_NODE)
    client = BUILT / f"npm/billingd-{developer.version}.tgz"
    developer.npm_install(client)
    error = developer.run("node", "with-node.mjs", fails=True)
    advised = f"./billingd-bin-VERSION-{own_platform()}.tgz"
    expect(advised in error, f"without the program, Node says {error}")
    developer.npm_install("--no-save", developer.npm_file(name))
    developer.expect_programs("node_modules/.bin")
    expect_licences(developer.folder / "node_modules/billingd-bin", name)

    with ThreadingHTTPServer(("127.0.0.1", 0), Provider) as provider:
        threading.Thread(target=provider.serve_forever, daemon=True).start()
        developer.environment["PROVIDER_URL"] = f"http://127.0.0.1:{provider.server_port}"
        printed = developer.run("node", "with-node.mjs")
        provider.shutdown()
    expect(printed == f"{promised}\n", f"the TypeScript example has printed {printed}")
    expect(amounts == [4900], f"the provider has charged {amounts}")
    print(f"ok {name}: the npm file has both commands, and the TypeScript example charges once")

    developer.run("tar", "-xzf", developer.npm_file(name))
    developer.expect_programs("package/bin")
    print(f"ok {name}: tar unpacks both commands from the npm file, as for Java")


def check_emulated(developer: Developer, name: str) -> None:
    error = developer.pip_install("--no-index", developer.wheel(name), fails=True)
    expect("not a supported wheel" in error, f"pip says {error}")
    error = developer.npm_install(developer.npm_file(name), fails=True)
    expect("EBADPLATFORM" in error, f"npm says {error}")
    print(f"ok {name}: pip and npm refuse its files on this machine")

    as_alpine = ("--platform=musllinux_1_1_aarch64", "--only-binary=:all:", "--target=arm64")
    developer.pip_install("--no-index", *as_alpine, developer.wheel(name))
    # This CPU has only the first version of arm64's instructions.
    emulator = (tool("qemu-aarch64"), "-cpu", "cortex-a53")
    developer.expect_programs("arm64/bin", *emulator)
    command = shlex.join([*emulator, str(developer.folder / "arm64/bin/billingd")])
    node = developer.folder / "emulated-billingd"
    node.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    node.chmod(0o755)
    developer.environment["BILLINGD_PROGRAM"] = str(node)
    developer.expect_python_charge()
    print(f"ok {name}: under qemu-user, the README's Python example charges")


def main(version: str, *names: str) -> None:
    expect(names, "name a platform")
    for name in names:
        with tempfile.TemporaryDirectory(prefix="billingd-bin-") as folder:
            developer = Developer(Path(folder), version)
            if name in ("host", own_platform()):
                check_wheel(developer, name)
                check_npm_file(developer, name)
            elif (own_platform(), name) == ("linux-x64", "linux-arm64"):
                check_emulated(developer, name)
            else:
                sys.exit(f"{name} cannot run on this machine")


if __name__ == "__main__":
    main(*sys.argv[1:])
