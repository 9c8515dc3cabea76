"""Follows the manual's path for an application that charges by itself, on empty machines.

It installs a cluster without workers for application.py. Then it loses that cluster twice, and
restores it from a standby that lags and from an old backup. Needs root, and a Python with the
packages of our client.
"""

import re
import sys

from machines import Failed, run, wait_for
from run import (
    HERE,
    OWN_INSTALL,
    REPOSITORY,
    RESTORE_STEPS_MAX,
    TOOLS,
    Test,
    argument_parser,
    check_machine,
    expect,
    read_python,
    run_test,
)

RESTORE_PAGE = "operate/backup.md"
OWN_RESTORE = "Before you allow charges"


class OwnChargeTest(Test):
    """A cluster without workers. The books of application.py's provider judge."""

    PAGES = ("operate/install.md", RESTORE_PAGE)

    def __init__(self, stack, args):
        super().__init__(stack, args)
        # What the package has printed for the application.
        self.endpoints = self.ledger = ""

    def follow(self, heading, before=None, replace=None):
        outputs = super().follow(heading, before, replace)
        for (_, command), printed in zip(self.sections[heading], outputs, strict=True):
            if "apt-get" not in command and re.search(
                "worker|stripe|sandbox", printed, re.IGNORECASE
            ):
                raise Failed(f"{command}speaks of what this user lacks:\n{printed}")
        return outputs

    def application(self, step):
        """Runs a step of application.py, after the manual's code for the client and for a restore."""
        client = read_python("operate/install.md", "ledger=")
        client = client.replace("application/", "setup/application/")
        client = re.sub(r'ledger="[^"]*"', f'ledger="{self.ledger}"', client)
        client = re.sub(r'"10\.0\.0\.1:7101[^"]*"', f'"{self.endpoints}"', client)
        (self.desk.home / "manual.py").write_text(client + read_python(RESTORE_PAGE, "def state"))
        path = f"PYTHONPATH={self.desk.home}:{REPOSITORY}/proto/python"
        in_desk = [
            "ip",
            "netns",
            "exec",
            self.desk.namespace,
            "env",
            "--chdir",
            self.desk.home,
            path,
        ]
        return run(*in_desk, sys.executable, "-B", HERE / "application.py", step)

    def read_settings(self, printed):
        self.endpoints = re.search(r"endpoints +(\S+)", printed)[1]
        self.ledger = re.search(r"ledger +(shop\.\w+)", printed)[1]

    def restore(self, heading, machine):
        self.each, self.standbys, self.typed = [machine], [], 0
        ledger = self.ledger
        self.read_settings("\n".join(self.follow(heading)))
        expect(
            "the restored ledger",
            (self.ledger, self.endpoints),
            (ledger, f"{machine.address}:7101"),
        )

    def catch_up(self):
        self.application("state")
        at_restored = f"billingctl --endpoints {self.endpoints} "
        typed = {
            "billingctl ": at_restored,
            "export.csv": "export.csv --yes",
            "--unpaid": "--unpaid -o name",
        }
        _, unpaid, _, _ = self.follow(OWN_RESTORE, replace=typed)
        expect("the unpaid invoices", sorted(unpaid.split()), self.application("unpaid").split())
        expect(f"{self.typed} commands are few enough", self.typed <= RESTORE_STEPS_MAX, True)
        self.say(f"{self.typed} commands until charges are allowed; {self.application('collect')}")

    def run(self):
        self.prepare(["desk", "node1", "node2", "node3", "standby"])
        self.desk = self.machines["desk"]
        self.each = [self.machines[name] for name in ("node1", "node2", "node3")]
        self.standbys = [self.machines["standby"]]
        # A restored cluster grants no lease for this time.
        outputs = self.follow(OWN_INSTALL, replace={"--bootstrap": "--bootstrap --ttl-max 30s"})
        self.read_settings(outputs[4])
        self.say(f"no worker: {self.application('bill')}")
        self.run_task(self.each[0], "backup")
        self.run_task(self.standbys[0], "backup")
        self.follow("Make a backup")

        self.standbys[0].cut_power()
        self.say(f"without the standby: {self.application('bill')}")
        for machine in self.each:
            machine.cut_power()
        self.standbys[0].restore_power()
        self.restore("From the standby, or the last voter", self.standbys[0])
        self.catch_up()

        self.say(f"at the former standby: {self.application('bill')}")
        self.each[0].cut_power()
        new = self.add_machine("node10", 10)
        self.restore("From a backup, on a new machine", new)
        new.run("sudo mv /etc/billingd/tokens.unchecked /etc/billingd/tokens")
        wait_for("the node to reload its token file", lambda: self.application("read"))
        self.catch_up()
        self.say(f"passed; the transcript and the logs are in {self.args.out}")


def main():
    parser = argument_parser(__doc__, "target/install/own-charge")
    args = parser.parse_args()
    check_machine(parser, args, TOOLS)
    run_test(OwnChargeTest, args)


main()
