/** Reads DER, as far as certificates need it. It takes exactly what `attestation/der.py` takes. */
import { MalformedEvidence } from "../generated/errors.js";
import type { Bytes } from "../model/bytes.js";

export const [BOOLEAN, INTEGER, BITS, OCTETS, OID, SEQUENCE] = [1, 2, 3, 4, 6, 0x30];
const [UTC_TIME, LONG_TIME] = [0x17, 0x18];

export function readable(holds: unknown): asserts holds {
  if (!holds) throw new MalformedEvidence("a certificate or a list of revocations cannot be read");
}

const numberOf = (digits: Bytes): number => digits.reduce((sum, byte) => sum * 256 + byte, 0);

export class Item {
  private constructor(
    readonly tag: number,
    readonly body: Bytes,
    readonly whole: Bytes,
  ) {}

  /** The one item that fills `data`. */
  static of(data: Bytes): Item {
    const item = Item.first(data);
    readable(item.whole.length === data.length);
    return item;
  }

  private static first(data: Bytes): Item {
    readable(data.length >= 2 && (data[0] & 0x1f) !== 0x1f);
    let [size, start] = [data[1], 2];
    if (size & 0x80) {
      start += size & 0x7f;
      size = numberOf(data.subarray(2, start));
      readable((start === 3 && size >= 0x80) || (start === 4 && size >= 0x100));
    }
    readable(start + size <= data.length);
    return new Item(data[0], data.subarray(start, start + size), data.subarray(0, start + size));
  }

  content(tag: number): Bytes {
    readable(this.tag === tag);
    return this.body;
  }

  items(least = 0, most = Infinity, tag = SEQUENCE): Item[] {
    const found: Item[] = [];
    for (let rest = this.content(tag); rest.length; rest = rest.subarray(found.at(-1)!.whole.length))
      found.push(Item.first(rest));
    readable(least <= found.length && found.length <= most);
    return found;
  }

  number(): number {
    const body = this.content(INTEGER);
    readable(body.length >= 1 && body.length <= 4 && body[0] < 0x80);
    return numberOf(body);
  }

  timeMs(): number {
    readable([UTC_TIME, LONG_TIME].includes(this.tag) && this.body.length <= 15);
    const text = String.fromCharCode(...this.body);
    const long = this.tag === LONG_TIME ? text : (text < "50" ? "20" : "19") + text;
    const iso = long.replace(/^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)(\d\d)Z$/, "$1-$2-$3T$4:$5:$6.000Z");
    readable(iso !== long && !iso.startsWith("0000") && new Date(iso).toJSON() === iso);
    return Date.parse(iso);
  }
}
