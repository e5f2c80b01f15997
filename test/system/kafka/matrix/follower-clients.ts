/** How each library of the matrix is set up for follower reads, and where it must then read. */
import { FOLLOWER, rackOf } from "./follower-cluster.ts";
import type { ReaderPlan } from "./follower-reader.ts";
import { installLibrary } from "./libraries.ts";
import type { LibraryName } from "./libraries.ts";

interface FollowerClient {
  readonly library: LibraryName;
  readonly version: string;
  /** The settings that name the rack. Undefined if the version has none. */
  readonly rack?: readonly string[];
  /** The manual's settings that shorten the stall after the follower has failed. */
  readonly recommended?: readonly string[];
  /** The manual warns against a rack, because no setting ends the stall after the follower has failed. */
  readonly hasWarning?: true;
  /** Whether `kafka-spread-reads` applies to it. */
  readonly isSpread?: true;
}

const RACK = rackOf(FOLLOWER);
const CLIENT_RACK = [`client.rack=${RACK}`];
const KAFKAJS_RACK = [`rackId=${RACK}`];
const KAFKAJS_SETTINGS = ["metadataMaxAge=30000", "requestTimeout=10000", "maxWaitTimeInMs=500"];
const LIBRDKAFKA = {
  rack: CLIENT_RACK,
  recommended: ["socket.timeout.ms=10000"],
  isSpread: true,
} as const;
/** sarama names its rack only if its `Version` is at least 2.3, which is not the default of older versions. */
const SARAMA_RACK = [`RackID=${RACK}`, "Version=2.8.0"];

const CLIENTS: readonly FollowerClient[] = [
  { library: "Java", version: "2.1.1" },
  { library: "Java", version: "3.4.0", rack: CLIENT_RACK, isSpread: true },
  { library: "Java", version: "4.4.0", rack: CLIENT_RACK, isSpread: true },
  { library: "librdkafka", version: "2.0.2", rack: CLIENT_RACK, hasWarning: true },
  { library: "librdkafka", version: "2.6.0", ...LIBRDKAFKA },
  { library: "librdkafka", version: "2.16.2", ...LIBRDKAFKA },
  {
    library: "kafkajs",
    version: "1.16.0",
    rack: KAFKAJS_RACK,
    recommended: [...KAFKAJS_SETTINGS, "enforceRequestTimeout=1"],
  },
  {
    library: "kafkajs",
    version: "2.2.4",
    rack: KAFKAJS_RACK,
    recommended: KAFKAJS_SETTINGS,
  },
  { library: "Platformatic", version: "1.35.0" },
  { library: "Platformatic", version: "2.15.0", rack: [`clientRack=${RACK}`] },
  { library: "franz-go", version: "1.18.1", rack: [`Rack=${RACK}`], hasWarning: true },
  { library: "franz-go", version: "1.22.5", rack: [`Rack=${RACK}`], isSpread: true },
  { library: "sarama", version: "1.41.2", rack: SARAMA_RACK, recommended: ["Net.ReadTimeout=10s"] },
  { library: "sarama", version: "1.62.0", rack: SARAMA_RACK, recommended: ["Net.ReadTimeout=10s"] },
  { library: "kafka-go", version: "0.4.42" },
  { library: "kafka-go", version: "0.4.51" },
  { library: "kafka-python", version: "2.0.2" },
  { library: "kafka-python", version: "3.0.13", rack: [`client_rack=${RACK}`] },
];

/** Installs the libraries. Each gets a consumer without a rack, one with a rack, and one with the manual's settings too. */
export async function installReaders(): Promise<ReaderPlan[]> {
  const plans: ReaderPlan[] = [];
  for (const { library, version, rack, recommended, hasWarning, isSpread } of CLIENTS) {
    const command = await installLibrary(library, version, "readers");
    const add = (
      kind: string,
      plan: Omit<ReaderPlan, "name" | "command" | "isRedirectedAgain">,
    ): void =>
      void plans.push({
        name: `${library}-${version}-${kind}`,
        command,
        isRedirectedAgain: isSpread === true,
        ...plan,
      });
    add("rackless", { settings: [], source: isSpread ? "spread" : "leader", mustResume: true });
    if (rack === undefined) continue;
    add("rack", {
      settings: rack,
      source: "rack",
      mustResume: recommended === undefined && !hasWarning,
    });
    if (recommended === undefined) continue;
    add("tuned", { settings: [...rack, ...recommended], source: "rack", mustResume: true });
  }
  return plans;
}
