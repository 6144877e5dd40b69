/** Reaches a door over a Unix socket, TCP or TLS. `fetch` can use neither a socket nor a network's own authority. */
import http from "node:http";
import https from "node:https";
import { type Transport, originOf } from "../client/transport.js";

/** The content of `door.json`. */
export interface Address {
  readonly url: string;
  readonly node?: string;
  readonly authority?: string;
  readonly server_name?: string;
}

export function overHttp({ url, authority, server_name }: Address): Transport {
  const socketPath = url.startsWith("unix:") ? url.slice("unix:".length) : undefined;
  const origin = socketPath ? "http://localhost" : originOf(url);
  const protocol = origin.startsWith("https:") ? https : http;
  const tls = { ...(authority && { ca: authority }), ...(server_name && { servername: server_name }) };
  // An idle connection is dropped here before the door drops it, so that no request meets a closing one.
  const agent = new protocol.Agent({ keepAlive: true, timeout: 2000, ...tls });
  return {
    address: socketPath ? url : origin,
    send: ({ method, path, headers, body }, signal) =>
      new Promise((resolve, reject) => {
        signal.throwIfAborted();
        let answer: http.IncomingMessage | undefined;
        const request = protocol.request(origin + path, { method, headers, agent, socketPath });
        request
          .on("error", reject)
          .on("response", (response) => resolve({ status: response.statusCode!, body: (answer = response) }));
        signal.addEventListener(
          "abort",
          () => (answer?.readableEnded && request.writableFinished) || request.destroy(),
        );
        request.end(body);
      }),
  };
}
