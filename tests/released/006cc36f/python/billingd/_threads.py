"""Runs each job in a thread of its own, and reuses the threads, because a start is expensive.

A job never waits for another one, and an idle thread keeps no program from exiting. So this is no
`ThreadPoolExecutor`. A signal handler can interrupt any line here and charge, so there is no lock.
"""

import queue
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from ._runtime import THREAD_IDLE_S_MAX, may_reuse_threads

_Job = Callable[[], None]


class _Worker(NamedTuple):
    thread: threading.Thread
    inbox: "queue.SimpleQueue[_Job | None]"
    """Gets one entry from the caller that takes this worker off the idle list. `None`: exit."""


class Threads:
    def __init__(self) -> None:
        self._idle: list[_Worker] = []
        self._is_closed = False

    def run(self, name: str, job: _Job) -> None:
        """Returns at once. `RuntimeError`: no thread is idle, and none can start."""
        if may_reuse_threads() and (worker := self._take_idle()):
            worker.thread.name = name
            worker.inbox.put(job)
        else:
            inbox: queue.SimpleQueue[_Job | None] = queue.SimpleQueue()
            inbox.put(job)
            threading.Thread(target=self._work, args=[inbox], name=name, daemon=True).start()

    def close(self) -> None:
        """Lets each thread exit once it has no job."""
        self._is_closed = True
        while worker := self._take_idle():
            worker.inbox.put(None)

    def _take_idle(self) -> _Worker | None:
        """Takes the last one, so that the threads that are left from a burst exit."""
        with suppress(IndexError):
            while True:
                worker = self._idle.pop()
                if worker.thread.is_alive():  # A forked child has none of its parent's threads.
                    return worker
        return None

    def _work(self, inbox: "queue.SimpleQueue[_Job | None]") -> None:
        worker = _Worker(threading.current_thread(), inbox)
        job = inbox.get()
        while job:
            job()
            del job  # It would keep its client from being garbage collected.
            job = self._next_job(worker)

    def _next_job(self, worker: _Worker) -> _Job | None:
        if self._is_closed or not may_reuse_threads():
            return None
        self._idle.append(worker)
        try:
            return worker.inbox.get(timeout=THREAD_IDLE_S_MAX)
        except queue.Empty:
            try:
                self._idle.remove(worker)
            except ValueError:  # A caller has just taken this worker.
                return worker.inbox.get()
            return None
