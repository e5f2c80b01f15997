import {
  API_VERSIONS,
  decodeResponseHeader,
  DESCRIBE_CLUSTER,
  encodeRequestHeader,
  FIND_COORDINATOR,
  METADATA,
  SASL_AUTHENTICATE,
  SASL_HANDSHAKE,
} from "../../../src/protocols/kafka/messages/index.ts";
import { WireReader, WireWriter } from "../../../src/protocols/kafka/wire.ts";
import type { Interview } from "./interview.ts";
import { createTopic, topicIdOf, UNKNOWN_TOPIC_ID } from "./prepared.ts";

/** Above those of Kafka and proglog. */
const VERSION_TOO_HIGH = 99;
const UNKNOWN_API = 999;

export async function askAboutConnections(interview: Interview): Promise<void> {
  const software = { clientSoftwareName: "test", clientSoftwareVersion: "1" };
  await interview.askInAll("ApiVersions", API_VERSIONS, software);
  const anonymous = { clientSoftwareName: "", clientSoftwareVersion: "" };
  await interview.ask("ApiVersions without a name of the client", API_VERSIONS, 3, anonymous);
  const tooHigh = headerOf(API_VERSIONS.key, VERSION_TOO_HIGH);
  await interview.keep("ApiVersions in a version that is too high", async (client) => {
    // The client does not know the versions yet, so it gets the first one.
    const target = { apiKey: API_VERSIONS.key, apiVersion: 0 };
    const reader = new WireReader(await client.askBare(tooHigh));
    decodeResponseHeader(reader, target);
    const { errorCode, apiKeys } = API_VERSIONS.decodeResponse(reader, target.apiVersion);
    // The client needs only the versions of this API.
    return { errorCode, isListed: apiKeys.some(({ apiKey }) => apiKey === API_VERSIONS.key) };
  });
  for (const [title, bytes] of Object.entries({
    "Metadata in a version that is too high": headerOf(METADATA.key, VERSION_TOO_HIGH),
    "an unknown API": headerOf(UNKNOWN_API, 0),
    "Metadata without a body": headerOf(METADATA.key, 9),
    "an empty request": Buffer.alloc(0),
  })) {
    await interview.keep(title, async (client) => ({
      bytes: (await client.askBare(bytes)).length,
    }));
  }
  await interview.askInAll("SaslHandshake without SASL", SASL_HANDSHAKE, { mechanism: "PLAIN" });
  const authBytes = Buffer.from("\0user\0password");
  await interview.askInAll("SaslAuthenticate without SASL", SASL_AUTHENTICATE, { authBytes });
}

function headerOf(apiKey: number, apiVersion: number): Buffer {
  const writer = new WireWriter();
  encodeRequestHeader(writer, { apiKey, apiVersion, correlationId: 1, clientId: "t" });
  return Buffer.concat(writer.finish());
}

/** The servers, the leaders of partitions, and the coordinators of groups. */
export async function askAboutCluster(interview: Interview): Promise<void> {
  await createTopic(interview, "seen", 2);
  const topic = (name: string): object => ({ topics: [{ name }], allowAutoTopicCreation: false });
  await interview.askInAll("Metadata of a topic", METADATA, topic("seen"));
  for (const topicId of [await topicIdOf(interview, "seen"), UNKNOWN_TOPIC_ID]) {
    const title = `Metadata of ${topicId === UNKNOWN_TOPIC_ID ? "an unknown" : "a"} topic id`;
    const request = { topics: [{ topicId, name: null }], allowAutoTopicCreation: false };
    await interview.ask(title, METADATA, 12, request);
  }
  const askOnce = (title: string, request: object, version = 9): Promise<unknown> =>
    interview.ask(`Metadata ${title}`, METADATA, version, request);
  await askOnce("of an unknown topic", topic("unknown"));
  await askOnce("of a topic with an invalid name", topic("a b"));
  await askOnce("of a topic with an empty name", topic(""));
  await askOnce("of a topic twice", { topics: [{ name: "seen" }, { name: "seen" }] });
  await askOnce("of no topic", { topics: [] });
  await askOnce("with permissions", {
    ...topic("seen"),
    includeClusterAuthorizedOperations: true,
    includeTopicAuthorizedOperations: true,
  });
  const cluster = { includeClusterAuthorizedOperations: false };
  await interview.askInAll("DescribeCluster", DESCRIBE_CLUSTER, cluster);
  for (const [title, rest] of Object.entries({
    "with permissions": { includeClusterAuthorizedOperations: true, includeFencedBrokers: true },
    "of controllers": { endpointType: 2 },
    "of an unknown kind": { endpointType: 9 },
  })) {
    await interview.ask(`DescribeCluster ${title}`, DESCRIBE_CLUSTER, 2, { ...cluster, ...rest });
  }
  const { clusterId, controllerId: nodeId } = await interview.prepare(DESCRIBE_CLUSTER, 2, cluster);
  for (const [title, expected] of Object.entries({
    "this server": { clusterId, nodeId },
    "another cluster": { clusterId: "other", nodeId },
    "another server": { clusterId, nodeId: nodeId + 1 },
    "only a cluster": { clusterId },
    "only a server": { nodeId },
  })) {
    const request = { clientSoftwareName: "test", clientSoftwareVersion: "1", ...expected };
    await interview.keep(`ApiVersions that expects ${title}`, async (client) => {
      const { errorCode, apiKeys } = await client.ask(API_VERSIONS, 5, request);
      return { errorCode, isListed: apiKeys.length > 0 };
    });
  }

  const group = { key: "group", keyType: 0, coordinatorKeys: ["group", ""] };
  // Kafka creates the topic of committed offsets now.
  await interview.until(FIND_COORDINATOR, 3, group, ({ errorCode }) => errorCode === 0);
  await interview.askInAll("FindCoordinator", FIND_COORDINATOR, group);
  for (const version of [3, 4]) {
    const unknown = { ...group, keyType: 9 };
    const title = `FindCoordinator of an unknown kind (version ${version})`;
    await interview.ask(title, FIND_COORDINATOR, version, unknown);
  }
  const none = { keyType: 0, coordinatorKeys: [] };
  await interview.ask("FindCoordinator without a group", FIND_COORDINATOR, 4, none);
}

/** Last, because Kafka creates the topic some time after its answer. */
export async function askToCreateOnFirstUse(interview: Interview): Promise<void> {
  const request = { topics: [{ name: "used" }], allowAutoTopicCreation: true };
  await interview.ask("Metadata of a topic to create", METADATA, 9, request);
}
