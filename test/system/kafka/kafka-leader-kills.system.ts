/** Repeatedly kills the leader of three servers while Kafka's clients produce and consume. */
import { test } from "node:test";
import { makeFolder } from "../../support/program.ts";
import { SCALE } from "../../support/scale.ts";
import { needsClients } from "./kafka-clients.ts";
import { killKafkaLeaders, LOAD_CLIENTS } from "./kafka-leader-kills.ts";

const KILLS = 3 * SCALE;

test(
  `${KILLS} killed leaders lose, repeat and reorder no record of Kafka's clients`,
  needsClients(...LOAD_CLIENTS),
  async (t) => {
    const { acknowledged, gapsMs } = await killKafkaLeaders(makeFolder(t), KILLS);
    t.diagnostic(
      `${KILLS} kills; 0 lost of ${acknowledged.java} records of the Java client and ` +
        `${acknowledged.confluent} of librdkafka; ${(gapsMs.at(-1) ?? 0).toFixed(0)} ms at most until ` +
        "the next leader acknowledged records of both",
    );
  },
);
