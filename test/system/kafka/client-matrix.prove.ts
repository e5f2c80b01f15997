/** Also covers each row of `WORKAROUNDS`: without the row, the part that names it in a comment fails. */
import assert from "node:assert/strict";
import { inFolder } from "../../prove/folder.ts";
import { total } from "../../prove/proof.ts";
import type { Proof } from "../../prove/proof.ts";
import { installLibrary } from "./matrix/libraries.ts";
import type { LibraryName } from "./matrix/libraries.ts";
import {
  connectionLimit,
  deadLeader,
  erasedTail,
  leaderlessBootstrap,
  resolverSettles,
} from "./matrix/scenarios.ts";
import type { Scenario } from "./matrix/scenarios.ts";

interface Part {
  readonly library: LibraryName;
  readonly version: string;
  readonly scenarios: readonly Scenario[];
}

const USUAL = [erasedTail(), deadLeader];
/** Fetch 4 moves past a gap only from a visible record. */
const FETCH_4 = [erasedTail({ passesEmptyPartition: false }), deadLeader];

const PARTS: readonly Part[] = [
  { library: "Java", version: "2.1.1", scenarios: USUAL },
  { library: "Java", version: "4.4.0", scenarios: USUAL },
  { library: "librdkafka", version: "2.0.2", scenarios: USUAL },
  { library: "librdkafka", version: "2.16.2", scenarios: USUAL },
  { library: "kafkajs", version: "1.16.0", scenarios: USUAL },
  // rejectHandshakeWithoutLeader
  { library: "kafkajs", version: "2.2.4", scenarios: [...USUAL, leaderlessBootstrap] },
  // listDeadBrokers
  { library: "Platformatic", version: "1.35.0", scenarios: USUAL },
  // listDeadBrokersAfterFailover
  { library: "Platformatic", version: "2.15.0", scenarios: USUAL },
  { library: "franz-go", version: "1.18.1", scenarios: [...USUAL, connectionLimit] },
  { library: "franz-go", version: "1.22.5", scenarios: [...USUAL, connectionLimit] },
  { library: "sarama", version: "1.41.2", scenarios: USUAL },
  { library: "sarama", version: "1.62.0", scenarios: USUAL },
  // coverGapWithHiddenMarker
  { library: "kafka-go", version: "0.4.42", scenarios: USUAL },
  { library: "kafka-go", version: "0.4.51", scenarios: USUAL },
  // coverGapWithPreviousBatch
  { library: "kafka-python", version: "2.0.2", scenarios: FETCH_4 },
  { library: "kafka-python", version: "3.0.13", scenarios: USUAL },
  // omitDeadServers
  { library: "grpc-go", version: "1.32.0", scenarios: [resolverSettles(2)] },
  { library: "grpc-go", version: "1.35.0", scenarios: [resolverSettles(3)] },
];

export const proof: Proof = {
  name: "client-matrix",
  title:
    "The oldest and newest supported clients survive a dead leader, and read past erased records",
  parts: PARTS.length,
  async run(part) {
    const { library, version, scenarios } = PARTS[part] ?? assert.fail(`no part ${part}`);
    const command = await installLibrary(library, version);
    for (const scenario of scenarios) await inFolder((folder) => scenario(command, folder));
    return { [`${library} ${version}`]: scenarios.length };
  },
  summary(parts) {
    const clients = parts.flatMap((figures) => Object.keys(figures));
    const count = clients.reduce((sum, client) => sum + total(parts, client), 0);
    return `${count} scenarios passed with ${clients.join(", ")}`;
  },
};
