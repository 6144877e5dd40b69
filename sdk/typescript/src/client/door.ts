/** Asks a node for any of its verbs. It signs in when it must, and asks again where that is safe. */
import { QuorateError } from "../error.js";
import { InvalidField, MalformedBytes, NoNetwork, NotSignedIn, TooFast } from "../generated/errors.js";
import type { JobView, Verbs } from "../generated/values.js";
import { type Bytes, MIB, joined } from "../model/bytes.js";
import { DESCRIPTION, type VerbForm } from "../model/forms.js";
import type { Question, Transport } from "./transport.js";
import { answerOf, errorOf, eventsIn, questionOf, viewOf } from "./wire.js";

type Stream = "events" | "changes";
const SILENCE_MS_MAX = 90_000;
const ANSWER_BYTES_MAX = 128 * MIB;
/** These change nothing when they come twice. */
const REPEATABLE_POSTS: (keyof Verbs)[] = [
  "quote",
  "missing_blobs",
  "submit",
  "draws",
  "wrap",
  "wait",
  "cancel",
  "contract",
  "open_channel",
  "case",
  "visit_service",
];

export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const end = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      if (signal?.aborted) reject(signal.reason);
      else resolve();
    };
    const timer = setTimeout(end, ms);
    signal?.addEventListener("abort", end);
  });
}

async function whole(pieces: AsyncIterable<Bytes>): Promise<Bytes> {
  const parts = [];
  let size = 0;
  for await (const piece of pieces) {
    size += piece.length;
    if (size > ANSWER_BYTES_MAX)
      throw new MalformedBytes("an answer without an end", { field: "door", limit: "128 MiB" });
    parts.push(piece);
  }
  return joined(parts);
}

export class Door {
  readonly #transport: Transport;
  readonly #retryMs: number;
  /** A token, or how to get that of a session. The owner of the socket needs neither. */
  readonly #credentials: string | (() => Promise<string>);
  #session?: Promise<string>;
  #hasAnswered = false;

  constructor(transport: Transport, credentials: string | (() => Promise<string>), retryMs: number) {
    this.#transport = transport;
    this.#credentials = credentials;
    this.#retryMs = retryMs;
  }

  async ask<N extends Exclude<keyof Verbs, Stream>>(
    name: N,
    asked: Verbs[N]["takes"],
    signal?: AbortSignal,
  ): Promise<Verbs[N]["gives"]> {
    if (!Object.hasOwn(DESCRIPTION.verbs, name))
      throw new InvalidField(`there is no verb ${name}`, { field: "verb", fix: "see /docs at the door" });
    const verb = DESCRIPTION.verbs[name];
    const question = questionOf(verb, asked ?? {});
    const recover = this.#recovery(
      ["GET", "HEAD", "PUT"].includes(verb.method) || REPEATABLE_POSTS.includes(name),
      signal,
    );
    for (;;) {
      try {
        const data = await whole(this.#exchange(verb, question, signal));
        return (verb.gives?.as === "status" ? data[0] === 1 : answerOf(verb.gives, data)) as never;
      } catch (fault) {
        // A challenge holds once. A second try with it would only hide why the first was refused.
        if (fault instanceof NotSignedIn && verb.scope === "public") throw fault;
        await recover(fault);
      }
    }
  }

  /** Goes on after the last event if the stream ends or the node restarts. Leave the loop to end it. */
  async *follow<N extends Stream>(name: N, asked: Verbs[N]["takes"], signal?: AbortSignal): AsyncGenerator<JobView> {
    const verb = DESCRIPTION.verbs[name];
    let [after, recover] = [asked.after, this.#recovery(true, signal)];
    for (;;) {
      try {
        for await (const { id, data } of eventsIn(
          this.#exchange(verb, questionOf(verb, { ...asked, after }), signal),
        )) {
          [after, recover] = [id ?? after, this.#recovery(true, signal)];
          if (data) yield viewOf({ form: "map", type: "JobView" }, data) as JobView;
        }
        await pause(500, signal);
      } catch (fault) {
        await recover(fault);
      }
    }
  }

  /** The function waits until the next try is due, or throws the fault. A wrong address fails at once. */
  #recovery(repeatable: boolean, signal?: AbortSignal): (fault: unknown) => Promise<void> {
    let [until, backoffMs, maySignIn] = [0, 50, typeof this.#credentials === "function"];
    return async (fault) => {
      if (fault instanceof NotSignedIn && maySignIn) {
        maySignIn = false;
        return;
      }
      if (!(fault instanceof TooFast || (fault instanceof NoNetwork && repeatable && this.#hasAnswered))) throw fault;
      until ||= performance.now() + this.#retryMs;
      backoffMs = Math.min(2 * backoffMs, 2000);
      const waitMs = 1000 * fault.retryAfterS + backoffMs * Math.random();
      if (performance.now() + waitMs > until) throw fault;
      maySignIn = typeof this.#credentials === "function"; // a node that restarts forgets its sessions
      await pause(waitMs, signal);
    };
  }

  /** The pieces of one answer. If the status is the answer, it comes as one byte. */
  async *#exchange(verb: VerbForm, question: Question, signal?: AbortSignal): AsyncIterable<Bytes> {
    signal?.throwIfAborted();
    const credentials = verb.scope === "public" ? "" : this.#credentials;
    const session = typeof credentials === "string" ? credentials : (this.#session ??= credentials());
    const line = new AbortController();
    const hangUp = () => line.abort();
    // An upload gets time for 100 kB a second.
    let [clock, token] = [setTimeout(hangUp, SILENCE_MS_MAX + (question.body?.length ?? 0) / 100), ""];
    signal?.addEventListener("abort", hangUp);
    try {
      token = await session;
      const headers = { ...question.headers, ...(token && { authorization: `Bearer ${token}` }) };
      const { status, body } = await this.#transport.send({ ...question, headers }, line.signal);
      this.#hasAnswered = true;
      if (verb.gives?.as === "status" && (status === 200 || status === 404))
        yield Uint8Array.of(Number(status === 200));
      else if (status >= 300) throw errorOf(status, await whole(body));
      for await (const piece of body) {
        clearTimeout(clock);
        yield piece;
        clock = setTimeout(hangUp, SILENCE_MS_MAX);
      }
    } catch (fault) {
      if (this.#session === session && (!token || fault instanceof NotSignedIn)) this.#session = undefined;
      signal?.throwIfAborted();
      if (fault instanceof QuorateError) throw fault;
      const detail = `no node answers at ${this.#transport.address} (${(fault as Error).message})`;
      throw new NoNetwork(detail, { field: "door", fix: "start it; a page also needs its --door-origin" });
    } finally {
      clearTimeout(clock);
      signal?.removeEventListener("abort", hangUp);
      hangUp();
    }
  }
}
