import { readFile } from "node:fs/promises";
import { connect, job, verify } from "quorate";

const program = await readFile("reverse.wasm");
const q = await connect();
const id = await q.submit(job(program).privateInput("terces a si siht").replicas(3));
console.log((await q.wait(id)).text());
console.log(verify(await q.receipt(id), { network: q.network }).line);
