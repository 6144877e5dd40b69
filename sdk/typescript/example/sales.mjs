import { readFile, writeFile } from "node:fs/promises";
import { connect, python, verify } from "quorate";

const q = await connect();
const script = python(await readFile("sales.py"), "python-small");
const id = await q.submit(script.files({ "sales.csv": await readFile("sales.csv") }));
const result = await q.wait(id);
if (!result.ok) throw new Error(`${result.status}: ${await q.logs(id)}`);
console.log(result.text() + result.vote);
const table = result.files().get("by_region.csv");
if (table) await writeFile("by_region.csv", table);
console.log(verify(await q.receipt(id), { network: q.network }).line);
