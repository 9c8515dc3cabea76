"""Debian machines for a test: each boots its own systemd, in a network namespace of its own.

The machines reach only each other. Each function registers its clean-up on an ExitStack.
"""

import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

PACKAGES = "systemd,systemd-sysv,dbus,sudo,curl,openssh-server,openssh-client"
PREFIX = f"billingd-{os.getpid()}"
TIMEOUT_S = 600
USER = "ana"


class Failed(Exception):
    """The test has found a fault."""


def run(*command, code=0, timeout=TIMEOUT_S, typed=""):
    """Returns the standard output, or the standard error if `code` expects a failure."""
    ended = subprocess.run(command, input=typed, capture_output=True, text=True, timeout=timeout)
    if ended.returncode != code:
        raise Failed(
            f"{' '.join(map(str, command))}\nended with {ended.returncode}, expected {code}:\n"
            f"{ended.stdout}{ended.stderr}"
        )
    return (ended.stderr if code else ended.stdout).strip()


def wait_for(what, ask, timeout=120):
    """Returns the first true result of `ask`. A failed command counts as false."""
    deadline, error = time.monotonic() + timeout, ""
    while time.monotonic() < deadline:
        try:
            if result := ask():
                return result
        except Failed as failed:
            error = failed
        time.sleep(0.5)
    raise Failed(f"waited {timeout} s for {what}\n{error}")


def make_base(base):
    """Installs this machine's release of Debian into `base`, with a user who may use ssh."""
    partial = base.with_name(base.name + ".partial")
    shutil.rmtree(partial, ignore_errors=True)
    partial.mkdir(parents=True)
    release = run("sh", "-c", ". /etc/os-release && echo $VERSION_CODENAME")
    # With a mount namespace of its own, an interrupted debootstrap leaves nothing mounted.
    debootstrap = ["unshare", "--mount", "debootstrap", "--variant=minbase"]
    run(*debootstrap, f"--include={PACKAGES}", release, partial, timeout=None)
    run("chroot", partial, "sh", "-ec", f"""
        useradd --create-home --shell /bin/bash {USER}
        echo '{USER} ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/{USER}
        cd /home/{USER} && mkdir .ssh
        ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519
        cp .ssh/id_ed25519.pub .ssh/authorized_keys
        echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >.ssh/known_hosts
        chown -R {USER}: .ssh
        rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb /var/lib/dbus/machine-id
        truncate --size 0 /etc/machine-id /etc/resolv.conf /etc/apt/sources.list
    """)
    partial.rename(base)


def add_namespace(stack, name):
    namespace = f"{PREFIX}-{name}"
    run("ip", "netns", "add", namespace)
    stack.callback(run, "ip", "netns", "delete", namespace)
    run("ip", "-n", namespace, "link", "set", "lo", "up")
    return namespace


def add_switch(stack):
    switch = add_namespace(stack, "switch")
    run("ip", "-n", switch, "link", "add", "br0", "up", "type", "bridge")
    return switch


def add_cgroups(stack, name):
    """Creates control groups for one machine below our own, in the trees that systemd uses."""
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    own = dict(line.split(":", 2)[1:] for line in lines)
    groups = []
    for tree, controller in ("", ""), ("unified", ""), ("systemd", "name=systemd"):
        if Path("/sys/fs/cgroup", tree, "cgroup.procs").exists():
            group = Path(f"/sys/fs/cgroup/{tree}{own[controller]}", name)
            group.mkdir()
            stack.callback(run, "find", group, "-type", "d", "-delete")
            groups.append(group)
    return groups


class Machine:
    def __init__(self, stack, base, folder, switch, name, address):
        self.name, self.address = name, address
        self.namespace = add_namespace(stack, name)
        run("ip", "-n", switch, "link", "add", name, "up", "master", "br0",
            "type", "veth", "peer", "eth0", "netns", self.namespace)
        run("ip", "-n", self.namespace, "address", "add", f"{address}/24", "dev", "eth0")
        run("ip", "-n", self.namespace, "link", "set", "eth0", "up")

        self.root, upper, work = (folder / name / part for part in ("root", "upper", "work"))
        for part in self.root, upper, work:
            part.mkdir(parents=True)
        layers = f"lowerdir={base},upperdir={upper},workdir={work}"
        run("mount", "-t", "overlay", "-o", layers, "overlay", self.root)
        stack.callback(run, "umount", self.root)
        (self.root / "etc/hostname").write_text(f"{name}\n")
        (self.root / "etc/hosts").write_text(f"127.0.0.1 localhost\n127.0.1.1 {name}\n")
        self.home = self.root / "home" / USER
        self.console = folder / name / "console"
        self.cgroups = add_cgroups(stack, self.namespace)
        # The commands that have set variables. Each later command repeats them, as if in one shell.
        self.exports = []
        self.nspawn = None
        stack.callback(self.power_off)
        self.boot()

    def boot(self):
        def enter_cgroups():
            for group in self.cgroups:
                (group / "cgroup.procs").write_text("0")

        def booted():
            if self.nspawn.poll() is not None:
                raise SystemExit(f"{self.name} does not boot:\n{self.console.read_text()}")
            # nspawn's first child is not inside the machine.
            self.init = run("pgrep", "--parent", str(self.nspawn.pid), "--exact", "systemd")
            return self.run("systemctl is-active multi-user.target")

        with self.console.open("w") as console:
            self.nspawn = subprocess.Popen(
                ["systemd-nspawn", "--boot", "--directory", self.root, "--machine", self.namespace,
                 f"--network-namespace-path=/run/netns/{self.namespace}",
                 "--register=no", "--keep-unit", "--link-journal=no", "--resolv-conf=off"],
                stdin=subprocess.DEVNULL, stdout=console, stderr=console,
                start_new_session=True, preexec_fn=enter_cgroups,
            )
        wait_for(f"{self.name} to boot", booted)

    def power_off(self):
        # nspawn shuts the machine down at the first signal, and kills it at the second.
        while self.nspawn and self.nspawn.poll() is None:
            self.nspawn.terminate()
            try:
                self.nspawn.wait(timeout=10)
            except subprocess.TimeoutExpired:
                pass

    def cut_power(self):
        """Ends the machine at once. Its peers get no reset of their connections."""
        run("ip", "-n", self.namespace, "link", "set", "eth0", "down")
        os.kill(int(self.init), signal.SIGKILL)
        self.nspawn.wait(timeout=TIMEOUT_S)

    def restore_power(self):
        run("ip", "-n", self.namespace, "link", "set", "eth0", "up")
        self.boot()

    def run(self, command, code=0, typed=""):
        """Runs a command in the shell of the machine's user, who may use sudo. `typed` is its input."""
        script = "\n".join(["set -eo pipefail", *self.exports, command])
        enter = ["nsenter", "--target", self.init, "--all", "runuser", "--login", USER]
        return run(*enter, "--command", script, code=code, typed=typed)

    def unit(self, name, unit="billingd"):
        """One property of a service."""
        return self.run(f"systemctl show --value --property {name} {unit}")
