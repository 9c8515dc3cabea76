#!/usr/bin/env python3
"""Follows docs/stripe/install.md on empty machines, with the commands of that page.

It also follows the checklist and the first run of go-live.md, and the restore of backup.md. Where
those pages have no section of their own, it follows the one in docs/operate.
A sandbox stands in for live Stripe. During the first run it cuts the power of the first machine,
replaces that machine, upgrades another, and watches the web UI in Chromium. At the end it compares
the ledger with the provider's books. Then it loses all voters during a second run, restores from
the standby, and compares with the books and with a clerk's transfers. The old voters then come
back, and must stop. Needs root.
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
import textwrap
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from machines import TIMEOUT_S, Failed, Machine, add_switch, make_base, run, wait_for

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
HOSTS = {
    "node1": 1, "node2": 2, "node3": 3, "node4": 4, "worker5": 5, "standby": 9,
    "single": 50, "plain": 51, "desk": 100,
}
# From the loss of a cluster until its worker runs again, with the revocation of the key.
RESTORE_STEPS_MAX = 8
# The invoices of the run during which all voters are lost, and those of the clerk. Each is 50.00 EUR,
# and the clerk records a transfer of 20.00 EUR.
LOST_RUN_INVOICES, CLERK_INVOICES = 600, 200
# A standby copies the log without holding up a commit, so it may lack the last moments.
STANDBY_LAG_MAX_S = 5
# Both packages have the same programs. `make test-upgrade` tests a change of the release.
OLD, NEW = "0.0.1", "0.0.2"
# Stands in for Stripe, in live mode, on the desk.
PROVIDER_PORT = 7302
LIVE_KEY = "sk_live_invented"
# The invoices of december.csv on three machines, and their sum on the page.
INVOICES, FILE_TOTAL_MINOR = 2400, 120_000
ORDER = {"amount_minor": 4900, "currency": "EUR", "customer": "cus_NffrFeUfNV2Hib"}
# Follows the page's example of a fail-over. Charges one invoice after another until stdin is closed.
APPLICATION = f"""
import itertools, select, sys
for number in itertools.count(1):
    print(f"api-{{number}}", charge(f"api-{{number}}", {ORDER})["status"], WORKERS[0], flush=True)
    if select.select([sys.stdin], [], [], 0)[0]:
        break
"""
# Programs, and their Debian packages.
TOOLS = {
    "debootstrap": "debootstrap",
    "systemd-nspawn": "systemd-container",
    "dpkg-shlibdeps": "dpkg-dev",
    "ip": "iproute2",
    "pgrep": "procps",
}
BROWSER_TOOLS = {"chromium": "chromium", "certutil": "libnss3-tools", "node": "nodejs"}
# The section of docs/operate/install.md that own_charge.py follows.
OWN_INSTALL = "Start the cluster"
STOP_SIGNALS = signal.SIGINT, signal.SIGTERM, signal.SIGHUP


def expect(what, found, expected):
    if found != expected:
        raise Failed(f"{what}: expected {expected!r}, found {found!r}")


def expect_words(text, words):
    if words not in text:
        raise Failed(f"expected {words!r} in:\n{text}")


def read_page(name):
    return (REPOSITORY / "docs" / name).read_text()


def read_python(name, words):
    """The page's example in Python that has these words."""
    blocks = re.findall(r"^ *```python\n(.*?)^ *```", read_page(name), re.M | re.S)
    return textwrap.dedent(next(block for block in blocks if words in block))


def read_commands(name):
    """For each heading of a page, its commands as (prompt, command). Leaves out the prompt `$`."""
    sections = {}
    for section in re.split(r"\n###? ", read_page(name)):
        blocks = re.findall(r"^ *```console\n(.*?)^ *```", section, re.M | re.S)
        parts = re.split(r"^(\w+)\$ ", "".join(map(textwrap.dedent, blocks)), flags=re.M)
        if commands := list(zip(parts[1::2], parts[2::2])):
            sections[section.partition("\n")[0]] = commands
    return sections


class Test:
    # A later page's section takes the place of an earlier one with the same heading.
    PAGES = ("operate/install.md", "operate/backup.md", "stripe/install.md", "stripe/go-live.md",
             "stripe/backup.md")

    def __init__(self, stack, args):
        self.stack, self.args = stack, args
        self.began = time.monotonic()
        self.sections = {}
        for page in self.PAGES:
            self.sections |= read_commands(page)
        self.followed = set()
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="billingd-")))
        self.transcript = stack.enter_context((args.out / "transcript.txt").open("w"))
        self.report = stack.enter_context((args.out / "report.txt").open("w"))
        self.machines = {}
        # The site that the test works on: the operator's computer, and the machines of its cluster.
        self.desk, self.each, self.standbys = None, [], []
        # The key that an operator types when a script asks for one.
        self.key = LIVE_KEY
        # The commands of the manual so far. One on three machines counts three times.
        self.typed = 0
        # The status of each invoice that was charged over HTTP during the run.
        self.called = {}

    def say(self, line):
        for to in sys.stdout, self.report:
            print(f"{time.monotonic() - self.began:4.0f} s  {line}", file=to, flush=True)

    def follow(self, heading, before=None, replace=None):
        """Runs the commands under a heading. Returns what each printed on its last machine.

        `before` maps a part of a command to a function, which is called before that command.
        `replace` maps parts of the prompts and commands to what this site has in their place.
        """
        self.followed.add(heading)
        first, *others = self.each
        groups = {
            "desk": [self.desk], "each": self.each + self.standbys, "any": self.each[-1:],
            "voters": self.each, "first": [first], "others": others + self.standbys,
            "other_voters": others,
        }
        outputs = []
        for prompt, command in self.sections[heading]:
            for old, new in (replace or {}).items():
                prompt, command = prompt.replace(old, new), command.replace(old, new)
            for words, function in (before or {}).items():
                if words in command:
                    function()
            printed = ""
            for machine in groups[prompt] if prompt in groups else [self.machines[prompt]]:
                asks_for_key = "billingd-go-live" in command or " restore" in command
                # An operator sees the warnings of the package's scripts too.
                merge = "exec 2>&1\n" if "sudo billingd-" in command else ""
                printed = machine.run(merge + command, typed=f"{self.key}\n" if asks_for_key else "")
                self.typed += 1
                print(f"{machine.name}$ {command}{printed}\n", file=self.transcript, flush=True)
                if "billingd-go-live" in command and "Warning" in printed:
                    raise Failed(f"{command}warned:\n{printed}")
                if command.startswith((". ", "export ")):
                    machine.exports.append(command)
            outputs.append(printed)
        return outputs

    def give_each(self, name):
        """Copies a file from the desk to the machines of the cluster."""
        for machine in self.each + self.standbys:
            if machine is not self.desk:
                self.desk.run(f"scp {name} {machine.address}:")

    def provider(self, path, options=""):
        """Calls the stand-in for Stripe."""
        url = f"https://{self.desk.address}:{PROVIDER_PORT}{path}"
        return self.desk.run(f"curl --fail --cacert provider/ca.crt {url} {options}")

    def stand_in_for_stripe(self):
        """Starts a sandbox that takes live keys, and names it as each worker's provider."""
        address = f"{self.desk.address}:{PROVIDER_PORT}"
        self.desk.run(f"""
            billingctl cluster init-tls --dir provider --node 1={self.desk.address}
            sudo systemd-run billing-sandbox --listen {address} --live \\
                --tls-cert $PWD/provider/node-1.crt --tls-key $PWD/provider/node-1.key
            cp provider/ca.crt provider.crt
        """)
        self.provider("/_config/books", "--retry 6 --retry-connrefused")
        self.give_each("provider.crt")
        for machine in self.each + self.standbys:
            # The low concurrency makes the run outlast the changes to the cluster.
            machine.run(f"""
                sudo install -m 644 provider.crt /etc/billing-worker
                printf 'BILLING_WORKER_%s\\n' PROVIDER_URL=https://{address} CONCURRENCY=10 \\
                    PROVIDER_CA=/etc/billing-worker/provider.crt |
                    sudo tee --append /etc/billing-worker/worker.env
            """)

    def checklist(self):
        self.desk.run(f"""printf '%s\\n' customer_id,provider_customer,payment_method \\
            cus-1,{ORDER["customer"]}, >payers.csv""")
        self.give_each("payers.csv")
        self.follow("Install the payers")
        self.follow("Make a backup")
        self.give_each("ledger.backup")
        restore = "sudo -u billingd billingd restore --config /etc/billingd/billingd.toml"
        expect_words(self.each[0].run(f"{restore} ledger.backup", code=2), "Only its owner")
        expect_words(self.follow("From a backup")[-1], "The cluster is ready")
        paid = "billingctl invoice list --status PAID -o name | grep -x inv-1"
        wait_for("the restored ledger", lambda: self.desk.run(paid))
        each, standbys = self.each, self.standbys
        self.each, self.standbys = each[:1], []
        self.follow("Before you allow charges")
        self.each, self.standbys = each, standbys
        if len(each) > 1:
            self.follow("With the old machines")
        self.follow("Strike the rehearsal's transfers")
        self.say("checklist: installed the payers, and restored a backup of the rehearsal")

    def go_live(self, heading, rehearsed):
        """Follows the checklist and the section. `rehearsed` is the API's answer in the rehearsal."""
        self.checklist()
        self.stand_in_for_stripe()
        # A restored cluster grants no lease for this time.
        short_ttl = {"billingd-go-live": "billingd-go-live --ttl-max 30s"}
        switched, charged = self.follow(heading, replace=short_ttl)
        expect_words(switched, "The cluster is ready")
        for answer in map(json.loads, (rehearsed, charged)):
            expect("the API's answer", (answer["status"], answer["replayed"]), ("paid", False))
        expect("live charges", self.charges(), {"inv-1": [4900]})
        for machine in self.each:
            expect("the rehearsal's sandbox", machine.unit("ActiveState", "billingd-sandbox"), "inactive")
        self.say(f"{len(self.each)} machine(s): a rehearsal, the checklist and a live charge")

    def first_run(self, invoices, faults):
        """Starts the run with a december.csv of so many invoices, and these faults at the provider."""
        self.desk.run(f"""(echo invoice_id,customer_id,amount_minor,currency
            seq -f 'inv-%g,cus-1,{FILE_TOTAL_MINOR // invoices},EUR' {invoices + 1} -1 2) >december.csv""")

        def before_the_total():
            expect("charges before the total is compared", sorted(self.charges()), ["inv-1", "inv-2"])
            self.each[0].run("sudo billingd-go-live --total '124,900.00 EUR'", code=2)
            self.provider("/_config/faults", f"-d '{faults}'")

        self.follow("The first run", before={"--total": before_the_total})

    def application(self, token, then=""):
        """Starts the page's example of a fail-over in the desk's network, followed by `then`."""
        example = read_python("stripe/install.md", "WORKERS")
        program = example.replace("api-test.token", token) + then
        with (self.args.out / "application.txt").open("w") as output:
            process = self.stack.enter_context(subprocess.Popen(
                ["ip", "netns", "exec", self.desk.namespace, sys.executable, "-c", program],
                stdin=subprocess.PIPE, stdout=output, cwd=self.desk.home, env={"PATH": os.environ["PATH"]},
            ))
        self.stack.callback(process.terminate)
        return process

    def answers(self):
        """The lines that the application has printed, as lists of words."""
        lines = (self.args.out / "application.txt").read_text().splitlines()
        return [line.split() for line in lines]

    def ask(self, command):
        return json.loads(self.desk.run(f"billingctl {command} -o json"))

    def wait_until_ready(self, name):
        url = f"https://{self.machines[name].address}:8101/readyz"
        wait_for(url, lambda: self.desk.run(f"curl --fail --cacert setup/ca.crt {url}"))

    def charges(self):
        """The amounts that the provider has charged, by invoice."""
        books = json.loads(self.provider("/_config/books"))
        return {
            invoice: [amount for _, amount, _, status in rows if status == "succeeded"]
            for invoice, rows in books["invoices"].items()
        }

    def wait_for_more_charges(self):
        """Fails if the run is stuck or over. 50 are more than the workers have in flight."""
        before = len(self.charges())
        wait_for("the run to go on", lambda: len(self.charges()) >= before + 50)
        return f"{len(self.charges())} charged so far"

    def save_journal(self, machine):
        journal = run("journalctl", "--directory", machine.root / "var/log/journal")
        (self.args.out / f"{machine.name}.log").write_text(journal)

    def add_machine(self, name, host):
        machine = Machine(self.stack, self.args.base, self.folder, self.switch, name, f"10.0.0.{host}")
        self.stack.callback(self.save_journal, machine)
        self.machines[name] = machine
        return machine

    def prepare(self, names):
        if not self.args.base.exists():
            self.say(f"installing Debian into {self.args.base}, once")
            make_base(self.args.base)
        self.switch = add_switch(self.stack)
        for name in names:
            self.add_machine(name, HOSTS[name])
        script = REPOSITORY / "crates/billing-server/packaging/deb/build"
        build = ["env", "DPKG_DEB_COMPRESSOR_TYPE=none", script, self.args.programs]
        package = run(*build, OLD, self.folder)
        for name in {"desk", "single", "plain"}.intersection(names):
            shutil.copy(package, self.machines[name].home / "billingd.deb")
        if "desk" in names:
            shutil.move(run(*build, NEW, self.folder), self.machines["desk"].home / "billingd-new.deb")
        systemd = self.machines[names[0]].run("systemctl --version").splitlines()[0]
        self.say(f"{len(names)} empty machines run {systemd}, each in a network namespace")

    def install(self):
        self.desk = self.machines["desk"]
        self.each = [self.machines[name] for name in ("node1", "node2", "node3")]
        self.standbys = [self.machines["standby"]]
        self.follow("1. Write the bundles")
        expect_words(self.follow("2. Start the machines")[-1], "The cluster is ready")
        for machine in self.each:
            self.wait_until_ready(machine.name)
        rehearsed = self.follow("3. Rehearse")[0]
        self.check_sandbox()
        self.go_live("4. Go live", rehearsed)

    def check_sandbox(self):
        sandboxes = [machine.unit("ActiveState", "billingd-sandbox") for machine in self.each]
        expect("the sandboxes", sandboxes, ["active", "inactive", "inactive"])
        # The second worker has charged. The third finds that payment only at the same sandbox.
        expect_words(self.each[2].run("sudo billingd-run reconcile --since today"), "1 charged")
        books = "curl -o /dev/null -w '%{http_code}' --cacert setup/ca.crt https://10.0.0.1:7301/_config/books"
        for options in "", "--user sk_test_sandbox:":
            expect("the books without the bundles' key", self.desk.run(f"{books} {options}"), "401")
        expect_words(self.each[1].run("sudo billingd-run export-settings", code=2), "rehearses")
        self.each[0].run("sudo systemctl stop billing-worker")
        expect("the example's exit code", self.application("api-test.token").wait(TIMEOUT_S), 0)
        expect("the example's output", self.answers(), [["paid"]])
        self.each[0].run("sudo systemctl start billing-worker")
        self.say("three workers rehearse at one sandbox, which needs its key; the example fails over")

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
        self.first_run(INVOICES, "lose_reply_every=40&delay_ms=500..1500")
        progress = self.wait_for_more_charges()
        self.say(f"submitted {INVOICES} invoices; every 40th reply gets lost; {progress}")

    def lose_first_machine(self):
        self.make_leader(1)
        application = self.application("api-live.token", then=APPLICATION)
        wait_for("a charge over HTTP", lambda: self.answers()[1:])
        expect("the application's worker", self.answers()[-1][2], "10.0.0.1:7300")
        self.each.pop(0).cut_power()
        self.say("cut the power of 10.0.0.1: the leader, and the worker that the application calls")

        def served_by_others():
            return [answer for answer in self.answers()[1:] if answer[2] != "10.0.0.1:7300"]

        wait_for("three charges at the other workers", lambda: len(served_by_others()) >= 3)
        application.stdin.close()
        expect("the application's exit code", application.wait(TIMEOUT_S), 0)
        self.called = {invoice: status for invoice, status, _ in self.answers()[1:]}
        expect("the answers over HTTP", set(self.called.values()), {"paid"})
        progress = self.wait_for_more_charges()
        self.say(f"{len(served_by_others())} calls went to other workers, and the run goes on; {progress}")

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

    def lose_disk(self):
        lost = self.machines["node2"]
        # systemd restarts the killed node, which had been started with --bootstrap.
        lost.run("sudo systemctl kill --signal STOP billingd")
        lost.run("sudo rm -r /var/lib/billingd && sudo systemctl kill --signal KILL billingd")
        wait_for("node 2 to stay down", lambda: lost.unit("ActiveState") == "failed")
        expect("exit code with an empty disk", lost.unit("ExecMainStatus"), "3")
        rejoin = "sudo billingd-first-start join --cluster 10.0.0.3:7101 --voter"
        expect_words(lost.run(rejoin, code=9), "node 2 is a voter")
        expect("files of node 2", lost.run("sudo ls /var/lib/billingd"), "")
        self.say("node 2 lost its disk: it stays down, and cannot rejoin as node 2")

    def replace(self):
        new = self.machines["node4"]
        self.each.append(new)
        self.follow("Replace a machine")
        members = self.ask("cluster members")["members"]
        voters = [member["node_id"] for member in members if member["voter"]]
        expect("voters", voters, [2, 3, 4])
        new.power_off()
        new.boot()
        self.wait_until_ready("node4")
        self.charge_at(new, "api-node4")
        self.say(f"10.0.0.4 replaced it, and came back from a reboot; {self.wait_for_more_charges()}")

    def charge_at(self, machine, invoice):
        url = f"https://{machine.address}:7300/v1/invoices/{invoice}/charge"
        answer = self.desk.run(f"curl -K setup/api-live.curl {url} --json '{json.dumps(ORDER)}'")
        self.called[invoice] = json.loads(answer.splitlines()[-1])["status"]
        expect(f"the charges of {invoice}", self.charges()[invoice], [4900])

    def upgrade(self):
        machine = self.machines["node2"]
        self.make_leader(2)
        worker = machine.unit("MainPID", "billing-worker")
        self.follow("Upgrade a machine")
        expect("package", machine.run("dpkg-query --show billingd"), f"billingd\t{NEW}")
        # The link of the old process would end in "(deleted)".
        program = machine.run(f"sudo readlink /proc/{machine.unit('MainPID')}/exe")
        expect("the node's program", program, "/usr/bin/billingd")
        expect("the worker's process", machine.unit("MainPID", "billing-worker"), worker)
        self.wait_until_ready("node2")
        progress = self.wait_for_more_charges()
        self.say(f"the leader, node 2, went from package {OLD} to {NEW}; {progress}")

    def finish_run(self):
        self.look("running")
        self.look("nodes 10.0.0.4")
        self.provider("/_config/faults", "-d delay_ms=0")
        # The first live charge came before the run.
        self.paid = INVOICES + len(self.called) + 1
        collected_minor = FILE_TOTAL_MINOR + (self.paid - INVOICES) * ORDER["amount_minor"]
        self.look(f"finished {collected_minor / 100:,.2f}")
        paid = self.ask("invoice list --status PAID --limit 0")["invoices"]
        ledger = {row["invoice"]["invoice_id"]: [row["invoice"]["amount_minor"]] for row in paid}
        expect("paid invoices", len(ledger), self.paid)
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
        machine.run(f"sudo gzip --test /var/backups/billingd/{backups[-1]}")
        verified = machine.run(f"sudo billingctl cluster verify /var/backups/billingd/{backups[-1]}")
        expect_words(verified, f"{self.paid} PAID")
        self.run_task(machine, "reconcile")
        self.run_task(self.standbys[0], "backup")
        self.run_task(self.standbys[0], "reconcile")
        self.provider("/v1/charges", f"""--user {LIVE_KEY}: \\
            -d amount=5 -d currency=eur -d source=tok_visa -d 'metadata[invoice_id]=stray'""")
        self.run_task(machine, "reconcile", failed=1)
        expect("its exit code", machine.unit("ExecMainStatus", "billingd-reconcile"), "1")
        self.say("the daily backup keeps seven; the daily reconcile reports a stray charge")

    def add_worker(self):
        machine = self.machines["worker5"]

        def start_without_settings():
            refusal = machine.run("sudo billingd-first-start --bundle bundle", code=2)
            expect_words(refusal, "stdin must be the output")

        self.follow("Add a worker", before={"export-settings": start_without_settings})
        self.charge_at(machine, "api-worker5")
        expect("its certificates", machine.run("sudo find /etc/billing-worker -name 'worker-*.key'"),
               "/etc/billing-worker/worker-6.key")
        self.say("a worker with another one's settings charges for the same token")

    def one_machine(self):
        machine = self.desk = self.machines["single"]
        self.each = [machine]
        *_, started, rehearsed = self.follow("Rehearse on one machine")
        expect_words(started, "The cluster is ready")
        self.go_live("Go live on one machine", rehearsed)
        expect_words(machine.run("sudo billingd-run recover", code=2), "no recent restore")
        expect_words(machine.run("sudo billingd-run charge-one"), "charged=0 ")
        unknown = machine.run("sudo billingd-run charge-one no-such-invoice 2>&1 || echo exit=$?")
        expect_words(unknown, "no invoice with the id")
        expect_words(unknown, "exit=1")
        self.first_run(3, "delay_ms=0")
        paid = "billingctl invoice list --status PAID -o name"
        wait_for("the run", lambda: len(machine.run(paid).split()) == 4)
        machine.power_off()
        machine.boot()
        doctor = "billingctl doctor --go-live --total '1,249.00 EUR'"
        wait_for("the live ledger", lambda: machine.run(doctor))
        units = [machine.unit("ActiveState", it) for it in ("billing-worker", "billingd-sandbox")]
        expect("worker and sandbox after a reboot", units, ["active", "inactive"])
        self.run_task(machine, "backup")
        self.say("one machine: the run needs the right total; a reboot keeps the live ledger")

    def check_members(self, voters, standbys):
        """The standbys must also be current, and their workers must wait."""
        members = self.ask("cluster members")["members"]
        found = [[member["node_id"] for member in members if member["voter"] == votes] for votes in (True, False)]
        expect("voters and standbys", found, [voters, standbys])
        wait_for("the standby's lag", lambda: self.desk.run("(billingctl doctor || true) | grep '^ok *standby'"))
        for machine in self.standbys:
            expect("a standby's worker", machine.unit("ActiveState", "billing-worker"), "inactive")

    def add_standby(self, host, cluster):
        """Adds node 8 on a new machine, with the settings of the machine at the address `cluster`."""
        self.standbys = [self.add_machine(f"node{host}", host)]
        site = {"10.0.0.2": cluster, "10.0.0.8": f"10.0.0.{host}", "node8": f"node{host}"}
        self.follow("Add a standby", replace=site)

    def standby_for_one_machine(self):
        self.follow("From 127.0.0.1", replace={"10.0.0.2": self.desk.address})
        self.add_standby(58, self.desk.address)
        self.check_members([1], [8])
        self.standbys.pop().power_off()
        self.desk.run("billingctl cluster pause-charges --reason 'a commit without the standby'")
        self.say("one machine has left 127.0.0.1 and got a standby, without which it goes on")

    def submit(self, prefix, count, due):
        self.desk.run(f"""(echo invoice_id,customer_id,amount_minor,currency,due_at
            seq -f '{prefix}-%g,cus-1,5000,EUR,{due}T00:00:00Z' {count}) |
            billingctl invoice submit - --correct-attempted""")

    def record_transfers(self, acknowledged):
        """Is a clerk until a transfer fails. Notes when each one was acknowledged."""
        for number in range(1, CLERK_INVOICES + 1):
            try:
                self.desk.run(f"billingctl invoice paid clerk-{number} --amount 20.00 --reference t-{number}")
            except Failed:
                return
            acknowledged[f"clerk-{number}"] = time.monotonic()
        raise Failed("the clerk has finished before the voters were lost")

    def lose_all_voters(self):
        """Returns for each of the clerk's transfers how many seconds before the loss it was acknowledged."""
        self.check_members([2, 3, 4], [9])
        refusal = self.standbys[0].run("sudo billingd-first-start restore --keep-key", code=7)
        expect_words(refusal, "is in a running cluster")
        self.check_members([2, 3, 4], [9])
        self.submit("clerk", CLERK_INVOICES, "2099-01-01")
        self.submit("lost", LOST_RUN_INVOICES, "2020-01-01")
        # Each worker first lists the customer's 2,400 payments, which takes minutes with the delay.
        self.wait_for_more_charges()
        self.provider("/_config/faults", "-d 'lose_reply_every=40&delay_ms=2000..3000'")
        acknowledged = {}
        with ThreadPoolExecutor() as pool:
            clerk = pool.submit(self.record_transfers, acknowledged)
            try:
                wait_for("40 transfers", lambda: len(acknowledged) >= 40 or clerk.done())
            finally:
                lost_at = time.monotonic()
                for machine in *self.each, self.machines["worker5"]:
                    machine.cut_power()
            clerk.result()
        charged = sum(invoice.startswith("lost-") for invoice in self.charges())
        expect("the run was under way", 0 < charged < LOST_RUN_INVOICES, True)
        self.provider("/_config/faults", "-d delay_ms=0")
        self.say(f"cut the power of all voters after {charged} charges and {len(acknowledged)} transfers")
        return {invoice: lost_at - at for invoice, at in acknowledged.items()}

    def restore(self, heading, machine, replace=None):
        """Restores a lost cluster on `machine`, and counts the steps. Returns the restore's output."""
        self.each, self.standbys = [machine], []
        self.key += "_new"
        # The first step is the revocation of the old key.
        self.typed = 1
        printed = "\n".join(self.follow(heading))
        self.follow("Before you allow charges", replace=replace)
        expect(f"{self.typed} steps are few enough", self.typed <= RESTORE_STEPS_MAX, True)
        expect("the worker's key", machine.run("sudo cat /etc/billing-worker/provider.key"), self.key)
        self.say(f"{heading}: {self.typed} steps until the worker runs")
        return printed

    def restore_standby(self, transfers):
        """`transfers` says how many seconds before the loss the clerk's entries were acknowledged."""
        standby = self.standbys[0]
        doctor = self.desk.run(f"! billingctl doctor --endpoints {standby.address}:7101")
        expect_words(doctor, "if those machines are gone for good")
        expect_words(self.restore("From the standby, or the last voter", standby), "could not ask node 3")
        standby.run("sudo sh -c 'ls /var/lib/billingd-old-*/data/identity'")
        self.submit("clerk", CLERK_INVOICES, "2020-01-01")
        paid = "billingctl invoice list --status PAID --limit 0 -o name | grep -cE '^(lost|clerk)-'"
        count = LOST_RUN_INVOICES + CLERK_INVOICES
        wait_for("the rest of the run", lambda: int(self.desk.run(paid)) == count, TIMEOUT_S)
        charges = self.charges()
        wrong = [n for n in range(1, LOST_RUN_INVOICES + 1) if charges.get(f"lost-{n}") != [5000]]
        expect("invoices of the run that were not charged once", wrong, [])
        kept = {invoice for invoice in transfers if charges[invoice] == [3000]}
        lost = [invoice for invoice in transfers.keys() - kept if transfers[invoice] > STANDBY_LAG_MAX_S]
        expect("transfers that the standby has lost", lost, [])
        for number in range(1, CLERK_INVOICES + 1):
            # The transfer after the last acknowledged one has an unknown outcome.
            allowed = [[3000], [5000]] if number <= len(transfers) + 1 else [[5000]]
            expect(f"clerk-{number} was charged its rest", charges[f"clerk-{number}"] in allowed, True)
        self.say(f"the standby had {len(kept)} of {len(transfers)} transfers; "
                 f"{LOST_RUN_INVOICES + CLERK_INVOICES} invoices were charged once each")

    def bring_back(self, old_voters):
        """Their ledger has unpaid invoices that the restored one has charged, and their key works."""
        charges = self.charges()
        for machine in old_voters:
            machine.restore_power()
        ctl = "billingctl --endpoints " + ",".join(f"{machine.address}:7101" for machine in old_voters)
        wait_for("the old cluster's leader", lambda: self.desk.run(f"{ctl} invoice list --limit 1"))
        expect_words(self.desk.run(f"! {ctl} doctor"), "FAIL  replaced")
        for command in "lease acquire nightly", "invoice cancel clerk-1 --reason test":
            expect_words(self.desk.run(f"! {ctl} {command} 2>&1"), "this cluster has stopped")
        self.desk.run("billingctl lease acquire nightly -- true")
        expect("the charges beside the old cluster", self.charges(), charges)
        for machine in old_voters:
            machine.cut_power()
        self.say("the old voters came back, found the restore, and stopped")

    def grow_back(self):
        self.each += [self.add_machine(f"node{host}", host) for host in (6, 7)]
        self.follow("With new machines")
        self.add_standby(8, "10.0.0.6")
        self.check_members([6, 7, 9], [8])
        self.charge_at(self.machines["node7"], "api-node7")
        self.say("three voters and a standby again")

    def restore_on_new_machine(self):
        self.desk.run("rm ledger.backup; ssh 10.0.0.6 sudo billingd-run export-settings >worker-settings.tar")
        self.follow("Make a backup")
        self.charge_at(self.machines["node7"], "api-after-backup")
        for machine in self.each + self.standbys:
            machine.cut_power()
        new = self.add_machine("node10", 10)
        endpoints = {"billingctl ": f"billingctl --endpoints {new.address}:7101 "}
        self.restore("From a backup, on a new machine", new, replace=endpoints)
        leases = f"(billingctl doctor --endpoints {new.address}:7101 || true) | grep '^ok *leases'"
        wait_for("the first lease", lambda: self.desk.run(leases))
        for invoice in "api-after-backup", "api-node10":
            self.charge_at(new, invoice)
        self.say("the new machine charges, and does not repeat a charge that the backup lacks")

    def without_bundle(self):
        machine = self.machines["plain"]
        machine.run("""
            sudo apt-get install --yes ./billingd.deb
            sudo billingd-first-start --bootstrap --no-prior-charges
            sudo systemctl enable --now billingd-backup.timer
        """)
        ctl = "billingctl --endpoints 127.0.0.1:7101"
        expect_words(machine.run(f"sudo {ctl} whoami"), "operator")
        wait_for("the ledger", lambda: machine.run(f"sudo {ctl} invoice generate 1 --submit"))
        expect_words(machine.run(f"! {ctl} invoice list 2>&1"), "serves only the Unix user")
        pause = f"! sudo -u billing-worker {ctl} cluster pause-charges --reason test 2>&1"
        expect_words(machine.run(pause), "needs the role operator")
        machine.run("curl --fail http://127.0.0.1:8101/metrics")
        # The unit's sandbox must let the node use netlink.
        log = machine.run("sudo journalctl --unit billingd")
        expect("the node reads /proc/net/tcp", "sock_diag is missing" in log, False)
        machine.run("""
            sudo systemd-run billing-sandbox
            echo sk_test_sandbox | sudo tee /etc/billing-worker/provider.key
            sudo systemctl start billing-worker
        """)
        paid = f"sudo {ctl} invoice list --status PAID | grep inv-"
        wait_for("a charge", lambda: machine.run(paid))
        self.run_task(machine, "backup")
        machine.run("sudo apt-get purge --yes billingd")
        expect("the purged node", machine.unit("ActiveState"), "inactive")
        expect("links to units", machine.run("find /etc/systemd -name 'billing*'"), "")
        machine.run("sudo apt-get install --yes ./billingd.deb && sudo systemctl start billingd")
        wait_for("the old ledger", lambda: machine.run(paid))
        self.say("no bundle: only sudo and the worker get in; a paid invoice outlasts purge and reinstall")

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
        expect_words(machine.run(other, code=2), "this machine has a worker")
        machine.run("rm -r bundle/billing-worker")
        expect_words(machine.run(other, code=2), "other settings than the bundle's")

        machine.run("""
            sudo mount -t tmpfs -o uid=billingd tmpfs /var/lib/billingd
            sudo -u billingd billingd restore /tmp/backup --config /etc/billingd/billingd.toml
            sudo systemctl enable --now billingd
        """)
        paid = "sudo billingctl --endpoints 127.0.0.1:7101 invoice list --status PAID | grep inv-"
        wait_for("the restored ledger", lambda: machine.run(paid))

        machine.run("sudo systemctl stop billingd && sudo mount -o remount,ro /var/lib/billingd")
        machine.run("sudo systemctl start billingd", code=1)
        ended = machine.unit("ExecMainStatus"), machine.unit("ActiveState")
        expect("the node on a read-only disk", ended, ("6", "failed"))
        self.say("a second founding is refused; a backup is restored; no restart on a failed disk")

    def run(self):
        self.prepare(["single"] if self.args.one_machine else list(HOSTS))
        self.one_machine()
        self.standby_for_one_machine()
        if not self.args.one_machine:
            self.cluster()
        self.say(f"passed; screenshots, transcript and logs are in {self.args.out}")

    def cluster(self):
        self.install()
        self.check_access()
        self.open_page()
        self.start_run()
        self.lose_first_machine()
        self.replace()
        self.upgrade()
        self.finish_run()
        self.daily_tasks()
        self.add_worker()
        self.lose_disk()
        old_voters = list(self.each)
        self.restore_standby(self.lose_all_voters())
        self.bring_back(old_voters)
        self.grow_back()
        self.restore_on_new_machine()
        self.without_bundle()
        self.mishaps()
        self.worker_alone()
        expect("sections that did not run", set(self.sections) - self.followed, {OWN_INSTALL})


def run_test(test, args):
    os.umask(0o022)
    args.out.mkdir(parents=True, exist_ok=True)
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    with ExitStack() as stack:
        try:
            test(stack, args).run()
        except (Failed, subprocess.TimeoutExpired) as failed:
            sys.exit(f"FAILED: {failed}\nThe transcript and the logs are in {args.out}")
        except KeyboardInterrupt:
            print("interrupted; removing the machines", file=sys.stderr)
            sys.exit(130)
        finally:
            # A second Ctrl-C must not interrupt the clean-up.
            for number in STOP_SIGNALS:
                signal.signal(number, signal.SIG_IGN)


def folder(text):
    return Path(text).resolve()


def argument_parser(description, out):
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("programs", type=folder, help="folder of billingd and the other programs")
    parser.add_argument("--out", type=folder, default=out,
                        help="folder for the report, screenshots and logs")
    parser.add_argument("--base", type=folder, default="target/install/base",
                        help="folder of the empty machine; created by the first run, then reused")
    return parser


def check_machine(parser, args, tools):
    if os.geteuid() != 0:
        parser.error("run it as root")
    if not (args.programs / "billingd").exists():
        parser.error(f"{args.programs} has no billingd")
    if missing := [package for tool, package in tools.items() if not shutil.which(tool)]:
        parser.error(f"first run: apt-get install {' '.join(missing)}")


def main():
    parser = argument_parser(__doc__, "target/install/report")
    parser.add_argument("--one-machine", action="store_true",
                        help="follow only the section on one machine; needs no browser")
    args = parser.parse_args()
    check_machine(parser, args, TOOLS if args.one_machine else TOOLS | BROWSER_TOOLS)
    playwright = ["node", "-e", "require('playwright-core')"]
    if not args.one_machine and subprocess.run(playwright, capture_output=True).returncode:
        parser.error("first install playwright-core with npm, and set NODE_PATH to node_modules")
    run_test(Test, args)


if __name__ == "__main__":
    main()
