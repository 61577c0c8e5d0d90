// The common part of the Node.js drivers. ../README.md has their commands.
const { once } = require("node:events");
const { createInterface } = require("node:readline");

const encode = (text) => (text === null ? null : Buffer.from(text));
const decode = (bytes) => bytes?.toString() ?? null;

// Yields the records of standard input that have arrived since the previous batch.
async function* batches() {
  let rest = "";
  for await (const chunk of process.stdin.setEncoding("utf8")) {
    const lines = (rest + chunk).split("\n");
    rest = lines.pop();
    if (lines.length > 0) yield lines.map((line) => JSON.parse(line));
  }
}

function printOffsets(first, count) {
  for (let index = 0; index < count; index++) {
    console.log(JSON.stringify({ offset: Number(first) + index }));
  }
}

function printRecord({ offset, key, value, timestamp }, headers) {
  const record = {
    offset: Number(offset),
    key: decode(key),
    value: decode(value),
    headers: headers.map((header) => header.map(decode)),
    timestamp: Number(timestamp),
  };
  console.log(JSON.stringify(record));
}

const endOfInput = () => once(process.stdin.resume(), "end");

let outcomes;

// Prints the value in the open transaction, and waits for its outcome: "commit" or "abort".
async function outcome(value) {
  outcomes ??= createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  console.log(decode(value));
  return (await outcomes.next()).value;
}

async function main(commands) {
  const [command, ...args] = process.argv.slice(2);
  await commands[command](...args.map((arg) => (/^\d+$/.test(arg) ? Number(arg) : arg)));
  process.stdout.write("", () => process.exit());
}

module.exports = { encode, decode, batches, printOffsets, printRecord, endOfInput, outcome, main };
