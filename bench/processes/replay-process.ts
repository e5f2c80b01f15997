import { argv } from "node:process";
import { connect } from "../../src/clients/node/index.ts";
import { answerParent } from "./answer-parent.ts";

/** Reads a range of a topic again and again, so that the reads do not delay the process that measures. */
const client = connect(`ipv4:${argv[2]}`);
const state = { isRunning: false, done: Promise.resolve() };

async function replay(from: number, to: number): Promise<void> {
  for (;;) {
    const batches = client.topic(argv[3] ?? "").batches({ from, limit: to - from });
    for await (const _ of batches) if (!state.isRunning) return;
  }
}

/** Reads the range once, and returns the bytes. */
async function read([from, to]: readonly [number, number]): Promise<number> {
  let bytes = 0;
  for await (const batches of client.topic(argv[3] ?? "").batches({ from, limit: to - from }))
    for (const { length } of batches) bytes += length;
  return bytes;
}

answerParent(
  {
    read,
    start: (range) => {
      state.isRunning = true;
      state.done = replay(...(range as [number, number]));
    },
    stop: () => {
      state.isRunning = false;
      return state.done;
    },
  },
  () => client.close(),
);
