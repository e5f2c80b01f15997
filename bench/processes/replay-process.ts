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

answerParent(
  {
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
