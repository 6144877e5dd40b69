/** How one request reaches a door. This file has the way of browsers, and `node/` has that of Node. */
import { InvalidField } from "../generated/errors.js";
import type { Bytes } from "../model/bytes.js";

export interface Question {
  readonly method: string;
  readonly path: string;
  readonly headers: Record<string, string>;
  readonly body?: Bytes;
}

export interface Transport {
  readonly address: string;
  send(question: Question, signal: AbortSignal): Promise<{ status: number; body: AsyncIterable<Bytes> }>;
}

export function originOf(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : null;
  const isLocal = url?.protocol === "http:" && /^(localhost|127(\.\d+){3}|\[::1\])$/.test(url.hostname);
  if (url && (isLocal || url.protocol === "https:") && url.href === `${url.origin}/`) return url.origin;
  const limit = "https://HOST:PORT, or http on this machine";
  throw new InvalidField("not the address of a door", { field: "url", limit, fix: "start the node with --door" });
}

export function overFetch(url: string): Transport {
  const address = originOf(url);
  return {
    address,
    async send({ method, path, headers, body }, signal) {
      const answer = await fetch(address + path, {
        method,
        headers,
        body: body as BodyInit,
        signal,
        redirect: "error",
        credentials: "omit",
      });
      return { status: answer.status, body: piecesOf(answer) };
    },
  };
}

async function* piecesOf(answer: Response): AsyncIterable<Bytes> {
  const reader = answer.body?.getReader();
  for (let piece; (piece = (await reader?.read())?.value);) yield piece;
}
