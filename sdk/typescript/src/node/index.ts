/** Quorate for Node. Only this folder imports Node's modules. */
import { join } from "node:path";
import type { Client } from "../client/client.js";
import { type Options, connectOver } from "../client/connecting.js";
import { InvalidField } from "../generated/errors.js";
import { type Place, homeOf, readAddress, readIdentity } from "./home.js";
import { overHttp } from "./http.js";

export * from "../index.js";
export { type Place, readIdentity } from "./home.js";

/**
 * A client with the keys and the door of QUORATE_HOME, like the command line. With `url` and an `identity` or a
 * `token`, it reads no file.
 */
export async function connect({ home, as, ...options }: Options & Place = {}): Promise<Client> {
  const place = { home, as };
  const identity =
    options.identity ?? (options.url && options.token && !home && !as ? undefined : await readIdentity(place));
  if (options.url && (options.identity || options.token))
    return connectOver(overHttp({ url: options.url }), { ...options, identity });
  const address = await readAddress(place);
  if (options.url && options.url !== address?.url)
    throw new InvalidField("the keys of this home have not joined there", {
      field: "url",
      limit: "the address in door.json",
      fix: "leave it out, or give an identity or a token",
    });
  const transport = overHttp(address ?? { url: `unix:${join(homeOf(place), "node", "door.sock")}` });
  return connectOver(transport, { node: address?.node, ...options, identity }, !address);
}
