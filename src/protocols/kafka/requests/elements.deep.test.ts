/** Requests with as many elements as a client may send, on a log that counts what it is asked for. */
import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { describe, test } from "node:test";
import { silentObserver } from "#base";
import type { KafkaApiName } from "#server/service";
import { ClientTable } from "../../../server/service/clients/client-table.ts";
import { Meter } from "../../../server/service/memory/meter.ts";
import type { Api, ApiTable } from "../api.ts";
import { KafkaCall } from "../call.ts";
import type { KafkaServices } from "../call.ts";
import type { Decoded } from "../fields.ts";
import * as limits from "../limits.ts";
import {
  ADD_PARTITIONS_TO_TXN,
  ALTER_CONFIGS,
  ALTER_PARTITION_REASSIGNMENTS,
  CREATE_PARTITIONS,
  CREATE_TOPICS,
  DELETE_GROUPS,
  DELETE_RECORDS,
  DESCRIBE_CONFIGS,
  DESCRIBE_GROUPS,
  DESCRIBE_LOG_DIRS,
  DESCRIBE_PRODUCERS,
  ELECT_LEADERS,
  FETCH,
  FIND_COORDINATOR,
  INCREMENTAL_ALTER_CONFIGS,
  LIST_OFFSETS,
  METADATA,
  OFFSET_COMMIT,
  OFFSET_DELETE,
  OFFSET_FETCH,
  OFFSET_FOR_LEADER_EPOCH,
} from "../messages/index.ts";
import { ReadAhead } from "../fetch/read-ahead.ts";
import { Redirects } from "../fetch/redirects.ts";
import { FetchSession } from "../fetch/session.ts";
import { KnownClients } from "../known-clients.ts";
import { RequestMemory, KafkaMemory } from "../request-memory.ts";
import { WireReader, WireWriter } from "../wire.ts";
import { RESPONSE_ELEMENTS_MAX } from "./elements.ts";
import { HANDLERS } from "./index.ts";

const COUNT: number = 10 * limits.kafkaElementsPerTurn;
/** A request may look a topic up more than once. */
const LOOKUPS_MAX: number = 4 * limits.kafkaElementsPerTurn;
const TOPIC = 2;
/** The last versions that have the names of topics. */
const NAMED_MAX: ReadonlyMap<Api, number> = new Map<Api, number>([
  [FETCH, 12],
  [OFFSET_COMMIT, 9],
  [OFFSET_FETCH, 9],
]);

/** Counts the lookups in each turn of the event loop. */
class CountedLog {
  readonly #isKnown: boolean;
  #lookups = 0;
  /** The most lookups in one turn. */
  busiest = 0;
  readonly isLeading = true;
  readonly term = 1;
  readonly clusterId = "c";

  constructor(isKnown: boolean) {
    this.#isKnown = isKnown;
  }

  servers(): object {
    const self = { id: "a", isLeader: true, isVoter: true };
    return { clusterId: "c", term: 1, leader: "a", servers: [self] };
  }

  partition(): object | undefined {
    this.#count(1);
    return this.#isKnown ? { topicId: 7 } : undefined;
  }

  named(): object | undefined {
    this.#count(1);
    return this.#isKnown ? this.withId(7) : undefined;
  }

  withId(id: number): object {
    return { id, name: "known", settings: {}, partitionCount: 1, partitions: [{}] };
  }

  /** Reads all topics, of which there can be as many as elements in a request. */
  #all(): readonly object[] {
    this.#count(COUNT);
    return [];
  }

  get listed(): object {
    const all = { [Symbol.iterator]: () => this.#all().values() };
    return { all, names: all, named: () => this.named() };
  }

  readBarrier(): Promise<void> {
    return Promise.resolve();
  }

  #count(lookups: number): void {
    if (this.#lookups === 0) setImmediate(() => (this.#lookups = 0));
    this.#lookups += lookups;
    this.busiest = Math.max(this.busiest, this.#lookups);
  }
}

async function ask<T extends ApiTable>(
  log: CountedLog,
  api: Api<T>,
  request: object,
): Promise<Decoded<T["response"]>> {
  const version = Math.min(api.max, NAMED_MAX.get(api) ?? api.max);
  const offsetsOf = () => ({ at: () => undefined, all: () => [{ topicId: 7, partition: 0 }] });
  const handle = () => Promise.resolve({ errorCode: 0, errorCodes: [] });
  const describeGroup = (groupId: string) => ({ groupId, groupState: "Empty", members: [] });
  const readRejection = () => Promise.resolve(undefined);
  const coordinator = {
    table: {},
    knows: () => true,
    commitsOf: () => undefined,
    offsetsOf,
    handle,
    describe: describeGroup,
    readRejection,
  };
  const services = {
    topics: log,
    name: "a",
    addressOf: () => ({ host: "a", port: 1 }),
    coordinator,
    transactions: { producersOf: () => [] },
    newTopics: { partitions: 1, settings: {} },
    createsTopics: false,
    observer: silentObserver,
  } as unknown as KafkaServices;
  const meter = new Meter();
  const memory = new KafkaMemory(meter);
  const account = meter.open((reason) => assert.fail(reason));
  const ending = new AbortController().signal;
  const call = new KafkaCall(services, {} as never, {
    memory: new RequestMemory(memory, account),
    session: new ClientTable().connectionOf(new PassThrough()).session("", ""),
    frameBytes: 0,
    api: api.name as KafkaApiName,
    version,
    clientId: "",
    clientHost: "",
    connection: {
      knownClients: new KnownClients(),
      ahead: new ReadAhead(memory, account, ending),
      redirects: new Redirects(0),
      fetchSession: new FetchSession(memory, account, ending),
    } as KafkaCall["connection"],
    ending,
  });
  const sent = new WireWriter();
  api.encodeRequest(sent, request as never, version);
  const reader = new WireReader(Buffer.concat(sent.finish()));
  const write = await HANDLERS.get(api.key)?.decode(reader, version).respond(call);
  const answer = new WireWriter();
  Array.from(write?.(answer) ?? []);
  return api.decodeResponse(new WireReader(Buffer.concat(answer.finish())), version);
}

const names = Array.from({ length: COUNT }, (_, at) => `t${at}`);
const resources = names.map((resourceName) => ({ resourceType: TOPIC, resourceName }));
const named = (partition: object): object => ({
  topics: names.map((name) => ({ name, topic: name, partitions: [partition] })),
});

const LONG: readonly (readonly [api: Api, request: object])[] = [
  [METADATA, { topics: names.map((name) => ({ name })) }],
  [DESCRIBE_CONFIGS, { resources }],
  [ALTER_CONFIGS, { resources, validateOnly: true }],
  [INCREMENTAL_ALTER_CONFIGS, { resources, validateOnly: true }],
  [CREATE_TOPICS, { topics: names.map((name) => ({ name, numPartitions: 1 })) }],
  [CREATE_PARTITIONS, { topics: names.map((name) => ({ name, count: 1, assignments: null })) }],
  [ALTER_PARTITION_REASSIGNMENTS, named({ partitionIndex: 0, replicas: [1] })],
  [DELETE_RECORDS, named({ partitionIndex: 0, offset: 0 })],
  [DESCRIBE_LOG_DIRS, { topics: names.map((topic) => ({ topic, partitions: [0] })) }],
  [ADD_PARTITIONS_TO_TXN, { topics: [{ name: "t", partitions: [...names.keys()] }] }],
  [DESCRIBE_PRODUCERS, { topics: [{ name: "t", partitionIndexes: [...names.keys()] }] }],
  [ELECT_LEADERS, { topicPartitions: [{ topic: "t", partitions: [...names.keys()] }] }],
  [FETCH, named({ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 })],
  [LIST_OFFSETS, named({ partitionIndex: 0, timestamp: 0 })],
  [OFFSET_FOR_LEADER_EPOCH, named({ partition: 0, leaderEpoch: 0 })],
  [OFFSET_COMMIT, { groupId: "g", ...named({ partitionIndex: 0, committedOffset: 0 }) }],
  [OFFSET_DELETE, { groupId: "g", ...named({ partitionIndex: 0 }) }],
  [
    OFFSET_FETCH,
    { groups: [{ groupId: "g", topics: [{ name: "t", partitionIndexes: [...names.keys()] }] }] },
  ],
];

describe("a request with many elements", () => {
  for (const [api, request] of LONG) {
    test(`${api.name} is answered in several turns`, async () => {
      const log = new CountedLog(false);
      await ask(log, api, request);
      assert.ok(log.busiest > 0 && log.busiest <= LOOKUPS_MAX, `${log.busiest} lookups in a turn`);
    });
  }
});

describe("a short request does not get a long answer", () => {
  const log = new CountedLog(true);

  test("a repeated name is answered once", async () => {
    const twice = ["g", "g"];
    const { coordinators } = await ask(log, FIND_COORDINATOR, { coordinatorKeys: twice });
    assert.equal(coordinators.length, 1);
    assert.equal((await ask(log, DESCRIBE_GROUPS, { groups: twice })).groups.length, 1);
    assert.equal((await ask(log, DELETE_GROUPS, { groupsNames: twice })).results.length, 1);
    const groups = twice.map((groupId) => ({ groupId, topics: null }));
    assert.equal((await ask(log, OFFSET_FETCH, { groups })).groups.length, 1);
    const same = twice.map((resourceName) => ({ resourceType: TOPIC, resourceName }));
    assert.equal((await ask(log, DESCRIBE_CONFIGS, { resources: same })).results.length, 1);
  });

  test("changes of a repeated name are refused", async () => {
    const configs = [{ name: "retention.ms", value: "1" }];
    const same = [1, 2].map(() => ({ resourceType: TOPIC, resourceName: "t", configs }));
    const { responses } = await ask(log, ALTER_CONFIGS, { resources: same, validateOnly: true });
    assert.deepEqual(
      responses.map(({ resourceName, errorCode }) => [resourceName, errorCode]),
      [["t", 42]],
    );
  });

  test("the settings of many topics end with an error for the rest", async () => {
    const many = Array.from({ length: 1.2 * COUNT }, (_, at) => `t${at}`);
    const asked = many.map((resourceName) => ({ resourceType: TOPIC, resourceName }));
    const { results } = await ask(log, DESCRIBE_CONFIGS, { resources: asked });
    const first = results[0];
    const last = results.at(-1);
    assert.deepEqual([first?.errorCode, last?.errorCode, last?.configs.length], [0, 44, 0]);

    const topics = many.map((name) => ({ name, numPartitions: 1, replicationFactor: -1 }));
    const created = await ask(new CountedLog(false), CREATE_TOPICS, { topics, validateOnly: true });
    const end = created.topics.at(-1);
    assert.deepEqual([end?.errorCode, end?.topicConfigErrorCode, end?.configs], [0, 44, null]);
  });

  test("OffsetFetch of too many partitions is refused", async () => {
    const partitionIndexes = new Array<number>(RESPONSE_ELEMENTS_MAX + 1).fill(0);
    const groups = [{ groupId: "g", topics: [{ name: "t", partitionIndexes }] }];
    await assert.rejects(ask(log, OFFSET_FETCH, { groups }), /the limit is 300000/);
  });
});
