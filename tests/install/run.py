#!/usr/bin/env python3
"""Follows docs/operate/install.md on empty machines, with the commands of that page.

It counts the commands up to a charge in live mode, at a sandbox. During the first run it replaces
one node, upgrades another, and watches the page in Chromium. At the end it compares the ledger
with the provider's books. Needs root.
"""

import argparse
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from machines import Failed, Machine, add_switch, make_base, run, wait_for

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
HOSTS = {"node1": 1, "node2": 2, "node3": 3, "node4": 4, "single": 50, "plain": 51, "desk": 100}
FOUNDERS = ["node1", "node2", "node3"]
# Both packages have the same programs. `make test-upgrade` tests a change of the release.
OLD, NEW = "0.0.1", "0.0.2"
# The most commands from the package to a live charge. One that runs on each node counts once.
COMMANDS_MAX = {"one machine": 6, "three machines": 12}
# Stands in for Stripe, in live mode.
PROVIDER = "https://127.0.0.1:7302"
CURL_PROVIDER = f"curl --fail --cacert /opt/provider/ca.crt {PROVIDER}"
LIVE_KEY = "sk_live_invented"
INVOICES = 3000
# Programs, and their Debian packages.
TOOLS = {
    "debootstrap": "debootstrap",
    "systemd-nspawn": "systemd-container",
    "dpkg-shlibdeps": "dpkg-dev",
    "ip": "iproute2",
    "pgrep": "procps",
}
BROWSER_TOOLS = {"chromium": "chromium", "certutil": "libnss3-tools", "node": "nodejs"}
STOP_SIGNALS = signal.SIGINT, signal.SIGTERM, signal.SIGHUP


def expect(what, found, expected):
    if found != expected:
        raise Failed(f"{what}: expected {expected!r}, found {found!r}")


def expect_words(text, words):
    if words not in text:
        raise Failed(f"expected {words!r} in:\n{text}")


def read_page():
    """For each heading of the install page, its commands as (prompt, command)."""
    page = (REPOSITORY / "docs/operate/install.md").read_text()
    sections = {}
    for section in re.split(r"\n###? ", page):
        blocks = "".join(re.findall(r"^```console\n(.*?)^```", section, re.M | re.S))
        parts = re.split(r"^(\w+)\$ ", blocks, flags=re.M)
        if commands := list(zip(parts[1::2], parts[2::2])):
            sections[section.partition("\n")[0]] = commands
    return sections


class Test:
    def __init__(self, stack, args):
        self.stack, self.args = stack, args
        self.began = time.monotonic()
        self.sections = read_page()
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="billingd-")))
        self.transcript = stack.enter_context((args.out / "transcript.txt").open("w"))
        self.report = stack.enter_context((args.out / "report.txt").open("w"))
        self.machines = {}
        self.commands = 0

    def say(self, line):
        for to in sys.stdout, self.report:
            print(f"{time.monotonic() - self.began:4.0f} s  {line}", file=to, flush=True)

    def follow(self, heading):
        """Runs the commands under a heading of the page. Returns their outputs."""
        outputs = []
        for prompt, command in self.sections.pop(heading):
            self.commands += 1 + command.count("&&")
            for name in FOUNDERS if prompt == "nodes" else [prompt]:
                typed = ""
                if "billingd-go-live" in command:
                    if self.machines[name].unit("UnitFileState", "billing-worker") == "enabled":
                        self.stand_in_for_stripe(self.machines[name])
                    typed = f"{LIVE_KEY}\n"
                printed = self.machines[name].run(command, typed=typed)
                print(f"{name}$ {command}{printed}\n", file=self.transcript, flush=True)
                if command.startswith(". "):
                    self.machines[name].exports.append(command)
            outputs.append(printed)
        return outputs

    def stand_in_for_stripe(self, machine):
        """Gives the machine's worker a sandbox that takes live keys."""
        machine.run(f"""
            sudo billingctl cluster init-tls --dir /opt/provider --node 1=127.0.0.1
            sudo chmod 755 /opt/provider
            sudo systemd-run billing-sandbox --listen 127.0.0.1:7302 --live \\
                --tls-cert /opt/provider/node-1.crt --tls-key /opt/provider/node-1.key
            printf 'BILLING_WORKER_PROVIDER_%s\\n' URL={PROVIDER} CA=/opt/provider/ca.crt |
                sudo tee --append /etc/billing-worker/worker.env
            {CURL_PROVIDER}/_config/books --retry 6 --retry-connrefused
        """)

    def expect_live_charge(self, path, machine, rehearsed, charged):
        """Ends the count of commands. `rehearsed` and `charged` are the answers of the API."""
        for answer in map(json.loads, (rehearsed, charged)):
            expect("the API's answer", (answer["status"], answer["replayed"]), ("paid", False))
        expect("live charges", self.charges(machine), {"inv-1": [4900]})
        sandbox = machine.unit("ActiveState", "billingd-sandbox")
        expect("the sandbox of the rehearsal", sandbox, "inactive")
        if self.commands > COMMANDS_MAX[path]:
            raise Failed(f"{path}: {self.commands} commands, at most {COMMANDS_MAX[path]}")
        self.say(f"{path}: a rehearsal and a live charge in {self.commands} commands")

    def ask(self, command):
        return json.loads(self.desk.run(f"billingctl {command} -o json"))

    def wait_until_ready(self, name):
        url = f"https://{self.machines[name].address}:8101/readyz"
        wait_for(url, lambda: self.desk.run(f"curl --fail --cacert setup/ca.crt {url}"))

    def charges(self, machine=None):
        """The amounts that the provider has charged, by invoice."""
        machine = machine or self.machines["node1"]
        books = json.loads(machine.run(f"{CURL_PROVIDER}/_config/books"))
        return {
            invoice: [amount for _, amount, _, status in rows if status == "succeeded"]
            for invoice, rows in books["invoices"].items()
        }

    def wait_for_more_charges(self):
        """Fails if the run is stuck or over. 50 are more than the worker has in flight."""
        before = len(self.charges())
        wait_for("the run to go on", lambda: len(self.charges()) >= before + 50)
        return f"{len(self.charges())} charged so far"

    def save_journal(self, machine):
        journal = run("journalctl", "--directory", machine.root / "var/log/journal")
        (self.args.out / f"{machine.name}.log").write_text(journal)

    def prepare(self, names):
        if not self.args.base.exists():
            self.say(f"installing Debian into {self.args.base}, once")
            make_base(self.args.base)
        switch = add_switch(self.stack)
        for name in names:
            address = f"10.0.0.{HOSTS[name]}"
            machine = Machine(self.stack, self.args.base, self.folder, switch, name, address)
            self.stack.callback(self.save_journal, machine)
            self.machines[name] = machine
        self.desk = self.machines.get("desk") or self.machines["single"]
        script = REPOSITORY / "crates/billing-server/packaging/deb/build"
        build = ["env", "DPKG_DEB_COMPRESSOR_TYPE=none", script, self.args.programs]
        package = run(*build, OLD, self.folder)
        for name in {"desk", "single", "plain"}.intersection(names):
            shutil.copy(package, self.machines[name].home / "billingd.deb")
        if "desk" in names:
            shutil.move(run(*build, NEW, self.folder), self.desk.home / "billingd-new.deb")
        systemd = self.desk.run("systemctl --version").splitlines()[0]
        self.say(f"{len(names)} empty machines run {systemd}, each in a network namespace")

    def install(self):
        self.commands = 0
        self.follow("1. Write the bundles")
        self.follow("2. Start the machines")
        for name in FOUNDERS:
            self.wait_until_ready(name)
        rehearsed = self.follow("3. Rehearse")[0]
        charged = self.follow("4. Go live")[-1]
        self.expect_live_charge("three machines", self.machines["node1"], rehearsed, charged)
        self.say("founded: " + "; ".join(self.machines[n].unit("StatusText") for n in FOUNDERS))

    def check_access(self):
        pause = "billingctl cluster pause-charges --reason test"
        for name in "billing-worker/worker-1", "billingd/backup-1":
            files = f"--cert setup/10.0.0.1/{name}.crt --key setup/10.0.0.1/{name}.key"
            expect_words(self.desk.run(f"! {pause} {files} 2>&1"), "needs the role operator")
        expect("keys in the home folder", self.machines["node1"].run("find -name '*.key'"), "")
        anonymous = "! env -u BILLINGCTL_CERT -u BILLINGCTL_KEY billingctl invoice list 2>&1"
        expect_words(self.desk.run(anonymous), "token")
        for user, path in [
            ("billingd", "/etc/billing-worker/provider.key"),
            ("billing-worker", "/etc/billingd/node-1.key"),
            ("billing-worker", "/var/lib/billingd/identity"),
        ]:
            refusal = self.machines["node1"].run(f"sudo -u {user} cat {path}", code=1)
            expect_words(refusal, "Permission denied")
        self.say("refused: a worker as operator, a client without a name, each other's key files")

    def start_run(self):
        machine = self.machines["node1"]
        self.desk.run(f"""(echo invoice_id,customer_id,amount_minor,currency
            seq -f 'run-%g,cus-1,1000,EUR' {INVOICES}) | billingctl invoice submit - --timeout 2m""")
        self.submitted = INVOICES + 1
        expect_words(machine.run("sudo billingd-run charge-one"), "charged=1 ")
        machine.run(f"{CURL_PROVIDER}/_config/faults -d lose_reply_every=40 -d delay_ms=500..1500")
        expect("charges before the total is compared", len(self.charges()), 2)
        machine.run(f"sudo billingd-go-live --total '{10 * INVOICES + 49}.00 EUR'")
        progress = self.wait_for_more_charges()
        self.say(f"submitted {self.submitted} invoices; every 40th reply gets lost; {progress}")

    def open_page(self):
        """Starts Chromium in the desk's network. It trusts the cluster's authority."""
        home = self.folder / "browser"
        (home / ".pki/nssdb").mkdir(parents=True)
        certutil = ["certutil", "-d", f"sql:{home}/.pki/nssdb"]
        run(*certutil, "-N", "--empty-password")
        run(*certutil, "-A", "-t", "C,,", "-n", "billingd", "-i", self.desk.home / "setup/ca.crt")
        self.browser = self.stack.enter_context(subprocess.Popen(
            ["ip", "netns", "exec", self.desk.namespace, "node", HERE / "watch.js",
             shutil.which("chromium"), "https://10.0.0.3:8101", self.desk.home / "setup/ana.token",
             self.args.out],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
            env={**os.environ, "HOME": str(home)},
        ))
        self.stack.callback(self.browser.terminate)
        self.look("signIn")

    def look(self, step):
        """Runs a step of watch.js."""
        print(step, file=self.browser.stdin, flush=True)
        seen = self.browser.stdout.readline().strip()
        if not seen:
            raise Failed(f"the browser failed at `{step}`")
        self.say(f"page: {seen}")

    def make_leader(self, node):
        def leads():
            if "is the leader" in self.machines[f"node{node}"].unit("StatusText"):
                return True
            self.desk.run(f"billingctl cluster transfer-leader {node}")
            return False

        wait_for(f"node {node} to lead", leads)

    def replace(self):
        lost, new = self.machines["node2"], self.machines["node4"]
        self.make_leader(2)
        # systemd restarts the killed node, which had been started with --bootstrap.
        lost.run("sudo systemctl kill --signal STOP billingd")
        lost.run("sudo rm -r /var/lib/billingd && sudo systemctl kill --signal KILL billingd")
        wait_for("node 2 to stay down", lambda: lost.unit("ActiveState") == "failed")
        expect("exit code with an empty disk", lost.unit("ExecMainStatus"), "3")
        rejoin = "sudo billingd-first-start join --cluster 10.0.0.1:7101 --voter"
        expect_words(lost.run(rejoin, code=9), "node 2 is a voter")
        expect("files of node 2", lost.run("sudo ls /var/lib/billingd"), "")
        self.say("the leader, node 2, lost its disk: it stays down, and cannot rejoin as node 2")

        self.follow("Replace a machine")
        members = self.ask("cluster members")["members"]
        voters = [member["node_id"] for member in members if member["voter"]]
        expect("voters", voters, [1, 3, 4])
        new.power_off()
        new.boot()
        self.wait_until_ready("node4")
        self.say(f"node 4 replaced it, and came back from a reboot; {self.wait_for_more_charges()}")

    def upgrade(self):
        machine = self.machines["node1"]
        self.make_leader(1)
        worker = machine.unit("MainPID", "billing-worker")
        self.follow("Upgrade a machine")
        expect("package", machine.run("dpkg-query --show billingd"), f"billingd\t{NEW}")
        # The link of the old process would end in "(deleted)".
        program = machine.run(f"sudo readlink /proc/{machine.unit('MainPID')}/exe")
        expect("the node's program", program, "/usr/bin/billingd")
        expect("the worker's process", machine.unit("MainPID", "billing-worker"), worker)
        self.wait_until_ready("node1")
        progress = self.wait_for_more_charges()
        self.say(f"the leader, node 1, went from package {OLD} to {NEW}; {progress}")

    def finish_run(self):
        self.look("running")
        self.look("nodes 10.0.0.4")
        self.machines["node1"].run(f"{CURL_PROVIDER}/_config/faults -d delay_ms=0")
        # The first live charge came before the run.
        self.look(f"finished {INVOICES}")
        paid = self.ask("invoice list --status PAID --limit 0")["invoices"]
        ledger = {row["invoice"]["invoice_id"]: [row["invoice"]["amount_minor"]] for row in paid}
        expect("paid invoices", len(ledger), self.submitted)
        self.look(f"invoice {min(ledger)}")
        charges = self.charges()
        twice = sum(len(amounts) > 1 for amounts in charges.values())
        missing = sum(not charges.get(invoice) for invoice in ledger)
        self.say(f"ledger paid={len(ledger)}; provider charges={sum(map(len, charges.values()))} "
                 f"charged_twice={twice} missing={missing}")
        differing = [key for key in ledger | charges if ledger.get(key) != charges.get(key)]
        expect("invoices that differ from the books", differing, [])

    def run_task(self, machine, task, failed=0):
        """Runs a daily task now, and checks its metrics."""
        expect(f"{task}'s timer", machine.unit("ActiveState", f"billingd-{task}.timer"), "active")
        machine.run(f"sudo systemctl start billingd-{task}", code=failed)
        metrics = machine.run(f"cat /var/lib/prometheus/node-exporter/billingd-{task}.prom")
        expect_words(metrics, f'billingd_task_failed{{task="{task}"}} {failed}')
        expect("a success in the last hour", time.time() - int(metrics.split()[-1]) < 3600, True)

    def daily_tasks(self):
        machine = self.machines["node4"]
        machine.run("sudo touch /var/backups/billingd/acme-live-2020010{1..7}T020000Z.backup")
        self.run_task(machine, "backup")
        backups = machine.run("sudo ls /var/backups/billingd").split()
        expect("backups", (len(backups), backups[0]), (7, "acme-live-20200102T020000Z.backup"))
        verified = machine.run(f"sudo billingctl cluster verify /var/backups/billingd/{backups[-1]}")
        expect_words(verified, f"{self.submitted} PAID")
        machine = self.machines["node1"]
        self.run_task(machine, "reconcile")
        machine.run(f"""{CURL_PROVIDER}/v1/charges --user {LIVE_KEY}: \\
            -d amount=5 -d currency=eur -d source=tok_visa -d 'metadata[invoice_id]=stray'""")
        self.run_task(machine, "reconcile", failed=1)
        expect("its exit code", machine.unit("ExecMainStatus", "billingd-reconcile"), "1")
        self.say("the daily backup keeps seven; the daily reconcile reports a stray charge")

    def add_worker(self):
        machine = self.machines["node4"]
        # Each machine has a sandbox of its own, so the first worker must not take the charge.
        self.machines["node1"].run("sudo systemctl stop billing-worker")
        self.stand_in_for_stripe(machine)
        self.follow("Add a worker")
        order = {"amount_minor": 4900, "currency": "EUR", "customer": "cus_NffrFeUfNV2Hib"}
        url = f"https://{machine.address}:7300/v1/invoices/inv-2/charge"
        self.desk.run(f"curl -K setup/api-live.curl {url} --json '{json.dumps(order)}'")
        expect("the new worker's charges", self.charges(machine), {"inv-2": [4900]})
        self.say("a worker with the first one's settings charges for the same token")

    def one_machine(self):
        machine, self.commands = self.machines["single"], 0
        *_, rehearsed, _, charged = self.follow("One machine")
        self.expect_live_charge("one machine", machine, rehearsed, charged)
        machine.run("sudo billingd-run reconcile --since today")
        expect_words(machine.run("sudo billingd-run recover", code=2), "no recent restore")
        expect_words(machine.run("sudo billingd-run charge-one"), "charged=0 ")
        machine.run("sudo billingd-go-live --total '4900.00 EUR'", code=2)
        machine.run("sudo billingd-go-live --total '49.00 EUR'")
        machine.power_off()
        machine.boot()
        doctor = ". setup/billingctl.env && billingctl doctor --go-live --total '49.00 EUR'"
        wait_for("the live ledger", lambda: machine.run(doctor))
        units = [machine.unit("ActiveState", it) for it in ("billing-worker", "billingd-sandbox")]
        expect("worker and sandbox after a reboot", units, ["active", "inactive"])
        self.run_task(machine, "backup")
        self.say("one machine: the run needs the right total; a reboot keeps the live ledger")

    def without_bundle(self):
        machine = self.machines["plain"]
        machine.run("""
            sudo apt-get install --yes ./billingd.deb
            sudo billingd-first-start --bootstrap --no-prior-charges
            sudo systemctl enable --now billingd-backup.timer
        """)
        ctl = "billingctl --endpoints 127.0.0.1:7101"
        expect_words(machine.run(f"sudo {ctl} whoami"), "operator")
        expect_words(machine.run(f"! {ctl} cluster pause-charges --reason test 2>&1"), "operator")
        wait_for("the ledger", lambda: machine.run(f"sudo {ctl} invoice generate 1 --submit"))
        machine.run("""
            sudo systemd-run billing-sandbox
            echo sk_test_sandbox | sudo tee /etc/billing-worker/provider.key
            sudo systemctl start billing-worker
        """)
        paid = f"{ctl} invoice list --status PAID | grep inv-"
        wait_for("a charge", lambda: machine.run(paid))
        self.run_task(machine, "backup")
        machine.run("sudo apt-get purge --yes billingd")
        expect("the purged node", machine.unit("ActiveState"), "inactive")
        expect("links to units", machine.run("find /etc/systemd -name 'billing*'"), "")
        machine.run("sudo apt-get install --yes ./billingd.deb && sudo systemctl start billingd")
        wait_for("the old ledger", lambda: machine.run(paid))
        self.say("no bundle: only sudo is operator; a paid invoice outlasts purge and reinstall")

    def worker_alone(self):
        self.desk.run(f"""billingctl cluster setup --dir other --ledger-id other --operator ana \\
            --node 1=10.0.0.1 --worker {self.desk.address}""")
        first_start = f"sudo billingd-first-start --bundle other/{self.desk.address}"
        expect_words(self.desk.run(f"{first_start} --bootstrap", code=2), "has no node")
        self.desk.run(first_start)
        for unit in "billing-worker", "billingd-reconcile.timer", "billingd":
            enabled = self.desk.unit("UnitFileState", unit)
            expect(unit, enabled, "disabled" if unit == "billingd" else "enabled")
        self.say("a bundle with only a worker enables no node")

    def mishaps(self):
        machine = self.machines["plain"]
        first_start = "sudo billingd-first-start --bootstrap"
        expect_words(machine.run(first_start, code=2), "the node is active")
        machine.run("""
            sudo billingctl --endpoints 127.0.0.1:7101 cluster backup --out /tmp/backup
            sudo chown billingd /tmp/backup && sudo systemctl stop billingd
        """)
        expect_words(machine.run(f"{first_start} --typo", code=2), "unexpected argument")
        expect_words(machine.run(first_start, code=3), "creates a new cluster, once")
        self.desk.run(f"scp -r setup/10.0.0.3 {machine.address}:bundle")
        other = "sudo billingd-first-start --bundle bundle --bootstrap"
        expect_words(machine.run(other, code=2), "other settings than the bundle's")

        machine.run("""
            sudo mount -t tmpfs -o uid=billingd tmpfs /var/lib/billingd
            sudo -u billingd billingd restore /tmp/backup --config /etc/billingd/billingd.toml
            sudo systemctl enable --now billingd
        """)
        paid = "billingctl --endpoints 127.0.0.1:7101 invoice list --status PAID | grep inv-"
        wait_for("the restored ledger", lambda: machine.run(paid))

        machine.run("sudo systemctl stop billingd && sudo mount -o remount,ro /var/lib/billingd")
        machine.run("sudo systemctl start billingd", code=1)
        ended = machine.unit("ExecMainStatus"), machine.unit("ActiveState")
        expect("the node on a read-only disk", ended, ("6", "failed"))
        self.say("a second founding is refused; a backup is restored; no restart on a failed disk")

    def run(self):
        self.prepare(["single"] if self.args.one_machine else list(HOSTS))
        self.one_machine()
        if not self.args.one_machine:
            self.cluster()
        self.say(f"passed; screenshots, transcript and logs are in {self.args.out}")

    def cluster(self):
        self.install()
        self.check_access()
        self.open_page()
        self.start_run()
        self.replace()
        self.upgrade()
        self.finish_run()
        self.daily_tasks()
        self.add_worker()
        self.without_bundle()
        self.mishaps()
        self.worker_alone()
        expect("sections of the page that did not run", list(self.sections), [])


def main():
    def folder(text):
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=folder, help="folder of billingd and the other programs")
    parser.add_argument("--out", type=folder, default="target/install/report",
                        help="folder for the report, screenshots and logs")
    parser.add_argument("--base", type=folder, default="target/install/base",
                        help="folder of the empty machine; created by the first run, then reused")
    parser.add_argument("--one-machine", action="store_true",
                        help="follow only the section on one machine; needs no browser")
    args = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("run it as root")
    if not (args.programs / "billingd").exists():
        parser.error(f"{args.programs} has no billingd")
    tools = TOOLS if args.one_machine else TOOLS | BROWSER_TOOLS
    if missing := [package for tool, package in tools.items() if not shutil.which(tool)]:
        parser.error(f"first run: apt-get install {' '.join(missing)}")
    playwright = ["node", "-e", "require('playwright-core')"]
    if not args.one_machine and subprocess.run(playwright, capture_output=True).returncode:
        parser.error("first install playwright-core with npm, and set NODE_PATH to node_modules")
    os.umask(0o022)
    args.out.mkdir(parents=True, exist_ok=True)

    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    with ExitStack() as stack:
        try:
            Test(stack, args).run()
        except (Failed, subprocess.TimeoutExpired) as failed:
            sys.exit(f"FAILED: {failed}\nThe transcript and the logs are in {args.out}")
        except KeyboardInterrupt:
            print("interrupted; removing the machines", file=sys.stderr)
            sys.exit(130)
        finally:
            # A second Ctrl-C must not interrupt the clean-up.
            for number in STOP_SIGNALS:
                signal.signal(number, signal.SIG_IGN)


if __name__ == "__main__":
    main()
