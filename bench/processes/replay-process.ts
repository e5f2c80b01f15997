import { argv } from "node:process";
import { connect } from "../../src/clients/node/index.ts";
import { answerParent } from "./answer-parent.ts";

/** Reads a range of a topic, so that the reads do not delay the process that measures. */
const client = connect(`ipv4:${argv[2]}`);

/** Reads the range once, and returns the bytes. */
async function read([from, to]: readonly [number, number]): Promise<number> {
  let bytes = 0;
  for await (const batches of client.topic(argv[3] ?? "").batches({ from, limit: to - from })) {
    for (const { length } of batches) bytes += length;
  }
  return bytes;
}

answerParent({ read }, () => client.close());
