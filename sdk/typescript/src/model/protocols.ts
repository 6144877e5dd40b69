/** The protocols that this package speaks. */
import { OtherVersion } from "../generated/errors.js";
import { WORDS } from "../generated/words.js";

export function requireSpoken(version: number | bigint): void {
  const { protocol_oldest: oldest, protocol_version: newest } = WORDS;
  if (version >= oldest && version <= newest) return;
  const detail = `this network speaks version ${version}, this package versions ${oldest} to ${newest}`;
  throw new OtherVersion(detail, { field: "version", fix: `install a package quorate that speaks version ${version}` });
}
