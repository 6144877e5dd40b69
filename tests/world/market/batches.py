"""Runs the product's own batch, whose code blocks, on the world's virtual time.

The batch has a thread, but never runs beside the world: each waits while the other works. So a seed still decides all.
"""

from __future__ import annotations

from queue import SimpleQueue
from threading import Thread
from types import SimpleNamespace

from quorate.client.blocking import Quorate
from quorate.client.blocking_methods import Blocking
from quorate.client.functions.map_progress import MapProgress
from quorate.client.functions.pacer import Pacer
from quorate.client.functions.part_window import Part, PartWindow, StartedPart


async def run_blocking(client, work):
    """Return `work(compute)`, where `compute` is the blocking form of the world's `client`."""
    requests, answers = SimpleQueue(), SimpleQueue()

    def run(coroutine):
        requests.put((coroutine, None))
        return _unwrap(*answers.get())

    def in_thread():
        try:
            requests.put((None, (work(compute), None)))
        except BaseException as error:
            requests.put((None, (None, error)))

    compute = Quorate.__new__(Quorate)
    Blocking.__init__(compute, client, SimpleNamespace(run=run))
    Thread(target=in_thread, daemon=True).start()
    while True:
        coroutine, ending = requests.get()
        if coroutine is None:
            return _unwrap(*ending)
        try:
            answers.put((await coroutine, None))
        except Exception as error:
            answers.put((None, error))


def _unwrap(value, error):
    if error:
        raise error
    return value


class DraftBatch(PartWindow):
    """A batch of ready drafts. `places` has the index of each job's draft, and `outputs` the result of each draft."""

    def __init__(self, drafts, quote):
        pacer = Pacer(drafts[0].proof, drafts[0].limits.run_ms, [offer.operator for offer in quote.offers])
        parts = [Part([place]) for place in range(len(drafts))]
        super().__init__(parts, MapProgress("batch", len(drafts), has_parts=True), pacer)
        self.places, self.outputs = {}, {}
        self._drafts = drafts
        self._waits_for_payment = True

    def _start(self, compute):
        part = self._waiting[0]
        draft = self._drafts[part.places[0]]
        self.pacer.observe_quote(compute.quote(draft))
        job = compute.submit(draft)
        self.places[job] = part.places[0]
        return StartedPart(part, draft, job)

    def _read(self, compute, started, result):
        return result.decrypt()

    def _accept(self, compute, started, runs):
        self.outputs[started.part.places[0]] = runs
        self.ended_calls += 1
        return []

    def feed(self, compute):
        while not self.is_over:
            self.advance_batch(compute)


async def feed_batch(client, drafts, quote):
    """Run the drafts as a batch, and return that."""
    batch = DraftBatch(drafts, quote)
    await run_blocking(client, batch.feed)
    return batch
