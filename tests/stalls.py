#!/usr/bin/env python3
"""Runs a command, and stops one random thread of its descendants after another for a moment.

A test that fails only here depends on the machine's speed. Linux only: it uses ptrace.
"""

import argparse
import ctypes
import os
import random
import subprocess
import sys
import time
from pathlib import Path

PTRACE_DETACH = 17
PTRACE_SEIZE = 0x4206
PTRACE_INTERRUPT = 0x4207
# __WALL: waitpid also reports threads.
WAIT_FOR_THREADS = 0x40000000
# Between two stalls, so that stalls of one thread do not add up.
PAUSE_SECONDS = 0.2

LIBC = ctypes.CDLL(None)
LIBC.ptrace.argtypes = [ctypes.c_long] * 4


def threads(process: int) -> list[int]:
    """Returns the thread ids of a process. Empty if it has ended."""
    try:
        return [int(name) for name in os.listdir(f"/proc/{process}/task")]
    except OSError:
        return []


def descendants(process: int) -> list[int]:
    """Returns the ids of the children of a process, of their children, and so on."""
    found = []
    for thread in threads(process):
        try:
            children = Path(f"/proc/{process}/task/{thread}/children").read_text()
        except OSError:
            continue
        for child in map(int, children.split()):
            found += [child, *descendants(child)]
    return found


def stall(thread: int, seconds: float) -> bool:
    """Stops a thread for this long. Returns False if it has ended, or may not be traced."""
    if LIBC.ptrace(PTRACE_SEIZE, thread, 0, 0) != 0:
        return False
    LIBC.ptrace(PTRACE_INTERRUPT, thread, 0, 0)
    _, status = os.waitpid(thread, WAIT_FOR_THREADS)
    if not os.WIFSTOPPED(status):
        return False
    time.sleep(seconds)
    # A signal that came before the interrupt has stopped the thread instead, and must reach it.
    is_interrupt = status >> 16 != 0
    signal = 0 if is_interrupt else os.WSTOPSIG(status)
    if LIBC.ptrace(PTRACE_DETACH, thread, 0, signal) != 0:
        # The thread was killed meanwhile. Its parent learns that only after the tracer.
        os.waitpid(thread, WAIT_FOR_THREADS)
    return True


def main() -> int:
    """Returns the command's exit code, or 2 if no thread was stalled."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=1.0, help="length of a stall (default: 1)")
    parser.add_argument("command", nargs="+", help="the command and its arguments, after --")
    args = parser.parse_args()
    if not 0 < args.seconds <= 60:
        parser.error("--seconds must be above 0, and at most 60")
    try:
        command = subprocess.Popen(args.command)
    except OSError as error:
        parser.error(f"cannot run {args.command[0]}: {error.strerror}")
    stalls = 0
    while command.poll() is None:
        processes = descendants(command.pid)
        if processes and (candidates := threads(random.choice(processes))):
            stalls += stall(random.choice(candidates), args.seconds)
        time.sleep(PAUSE_SECONDS)
    print(f"{stalls} stalls of {args.seconds:g} s", file=sys.stderr)
    if stalls == 0 and command.returncode == 0:
        print(
            "no thread was stalled: the command started no process, or ptrace is forbidden",
            file=sys.stderr,
        )
        return 2
    return command.returncode


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
