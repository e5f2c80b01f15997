import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { PeerAbsent } from "./programs.ts";

export const KAFKA_VERSION = "4.4.0";

/** The cache folder outside the repository that `bench/peers/fetch-kafka.ts` fills. */
export const KAFKA_FOLDER: string = join(
  process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"),
  "proglog-bench",
  `kafka-${KAFKA_VERSION}`,
);

export const JARS_FOLDER: string = join(KAFKA_FOLDER, "jars");

/** The class path of Kafka's server, client and tools. Throws `PeerAbsent` if it was not fetched. */
export function kafkaClassPath(): string {
  if (!existsSync(JARS_FOLDER)) {
    const how = "node --import tsx bench/peers/fetch-kafka.ts";
    throw new PeerAbsent(`Apache Kafka ${KAFKA_VERSION} was not fetched (run: ${how})`);
  }
  return join(JARS_FOLDER, "*");
}
