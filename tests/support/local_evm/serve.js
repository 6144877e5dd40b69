// Compiles one Solidity file with solc, and runs it in the EVM of EthereumJS. Each line of the input is a message in
// JSON, and gets one line back. A message without `to` deploys the contract, with `data` as its arguments.
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { createEVM } from "@ethereumjs/evm";
import { bytesToHex, createAddressFromString, hexToBytes } from "@ethereumjs/util";
import solc from "solc";

const settings = {
  evmVersion: "paris",
  optimizer: { enabled: true },
  outputSelection: { "*": { "*": ["evm.bytecode"] } },
};
const sources = { file: { content: readFileSync(process.argv[2], "utf8") } };
const { errors, contracts } = JSON.parse(solc.compile(JSON.stringify({ language: "Solidity", sources, settings })));
if (errors) throw new Error(errors.map((one) => one.formattedMessage).join("\n")); // warnings too
const code = Object.values(contracts.file)[0].evm.bytecode.object;

const evm = await createEVM();
for await (const line of createInterface({ input: process.stdin })) {
  const { to, data } = JSON.parse(line);
  await evm.journal.cleanup(); // each message is a transaction: storage is cold, precompiles are warm
  for (const address of evm.precompiles.keys()) evm.journal.addAlwaysWarmAddress(address);
  const { createdAddress, execResult } = await evm.runCall({
    to: to ? createAddressFromString(to) : undefined,
    data: hexToBytes(`0x${to ? "" : code}${data}`),
    gasLimit: 10_000_000n,
  });
  const { exceptionError, returnValue, executionGasUsed } = execResult;
  const returned = createdAddress?.toString() ?? bytesToHex(returnValue);
  console.log(JSON.stringify({ returned: exceptionError ? null : returned, gas: Number(executionGasUsed) }));
}
