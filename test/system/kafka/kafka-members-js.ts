/** Members of consumer groups with the clients for Node, in this process. */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { Consumer as PlatformaticConsumer } from "@platformatic/kafka";
import type { MessagesStream } from "@platformatic/kafka";
import kafkajs from "kafkajs";
import type { Consumer } from "kafkajs";
import { GroupMember, HEARTBEAT_MS } from "./kafka-members.ts";
import type { Changed, Membership } from "./kafka-members.ts";

const FETCH_MS = 100;

export class KafkajsMember extends GroupMember {
  readonly #consumer: Consumer;

  private constructor({ servers, group, sessionTimeoutMs }: Membership, changed: Changed) {
    super(changed);
    const { Kafka, logLevel } = kafkajs;
    const client = new Kafka({ brokers: servers.split(","), logLevel: logLevel.NOTHING });
    this.#consumer = client.consumer({
      groupId: group,
      sessionTimeout: sessionTimeoutMs,
      heartbeatInterval: HEARTBEAT_MS,
      maxWaitTimeInMs: FETCH_MS,
    });
  }

  static async join(membership: Membership, changed: Changed): Promise<KafkajsMember> {
    const member = new KafkajsMember(membership, changed);
    await member.#run(membership.topic);
    return member;
  }

  async leave(): Promise<void> {
    await this.#consumer.disconnect();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.leave();
  }

  async #run(topic: string): Promise<void> {
    const consumer = this.#consumer;
    consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => {
      this.replace(payload.memberAssignment[topic] ?? []);
    });
    consumer.on(consumer.events.CRASH, ({ payload }) => this.fail(payload.error));
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    await consumer.run({
      eachMessage: ({ partition, message }) => {
        const record = [partition, Number(message.offset), Number(message.value)] as const;
        this.take({ event: "processed", records: [record] });
        return Promise.resolve();
      },
    });
  }
}

export class PlatformaticMember extends GroupMember {
  readonly #consumer: PlatformaticConsumer;
  #stream: MessagesStream<Buffer, Buffer, Buffer, Buffer> | undefined;
  #processing: Promise<void> | undefined;

  private constructor({ servers, group, sessionTimeoutMs }: Membership, changed: Changed) {
    super(changed);
    this.#consumer = new PlatformaticConsumer({
      clientId: "member",
      groupId: group,
      bootstrapBrokers: servers.split(","),
      sessionTimeout: sessionTimeoutMs,
      rebalanceTimeout: sessionTimeoutMs,
      heartbeatInterval: HEARTBEAT_MS,
      maxWaitTime: FETCH_MS,
      autocommit: false,
    });
  }

  static async join(membership: Membership, changed: Changed): Promise<PlatformaticMember> {
    const member = new PlatformaticMember(membership, changed);
    await member.#run(membership.topic);
    return member;
  }

  async leave(): Promise<void> {
    await this.#stream?.close();
    await this.#processing;
    await this.#consumer.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.leave();
  }

  async #run(topic: string): Promise<void> {
    this.#consumer.on("consumer:group:join", ({ assignments }) => {
      this.replace(assignments?.find((each) => each.topic === topic)?.partitions ?? []);
    });
    this.#stream = await this.#consumer.consume({
      topics: [topic],
      mode: "committed",
      fallbackMode: "earliest",
    });
    this.#processing = this.#process(this.#stream).catch((error: unknown) => {
      this.fail(error as Error);
    });
  }

  async #process(stream: MessagesStream<Buffer, Buffer, Buffer, Buffer>): Promise<void> {
    for await (const message of stream) {
      const { partition, offset, value } = message;
      // It may have asked for more of a partition that it then gave back.
      if (!this.partitions.has(partition)) continue;
      const record = [partition, Number(offset), Number(value)] as const;
      this.take({ event: "processed", records: [record] });
      // After a failed commit, the next owner of the partition processes the record again.
      await Promise.resolve(message.commit()).catch(() => undefined);
    }
  }
}

/**
 * With `group.protocol=consumer`. A consumer of version 1.35 looks for its coordinator only once, so this
 * member replaces it after an error.
 */
export class ModernPlatformaticMember extends GroupMember {
  readonly #leaving = new AbortController();
  readonly #running: Promise<void>;
  #committing: Promise<unknown> | undefined;

  constructor(membership: Membership, changed: Changed) {
    super(changed);
    this.#running = this.#run(membership);
  }

  async leave(): Promise<void> {
    this.#leaving.abort();
    await this.#running;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.leave();
  }

  async #run({ servers, group, topic }: Membership): Promise<void> {
    const { signal } = this.#leaving;
    while (!signal.aborted) {
      const consumer = new PlatformaticConsumer({
        clientId: "member",
        groupId: group,
        groupProtocol: "consumer",
        bootstrapBrokers: servers.split(","),
        maxWaitTime: FETCH_MS,
        autocommit: false,
      });
      consumer.on("consumer:heartbeat:start", () => {
        const partitions = consumer.assignments?.[0]?.partitions ?? [];
        if (partitions.join() !== [...this.partitions].join()) this.replace(partitions);
      });
      const failed = once(consumer, "consumer:heartbeat:error", { signal });
      await Promise.race([failed, this.#process(consumer, topic)]).catch(() => undefined);
      consumer.removeAllListeners("consumer:heartbeat:start");
      this.replace([]);
      await this.#committing;
      await new Promise((resolve) => consumer.close(true, resolve));
      await sleep(FETCH_MS);
    }
  }

  async #process(consumer: PlatformaticConsumer, topic: string): Promise<void> {
    const from = { mode: "committed", fallbackMode: "earliest" } as const;
    for await (const message of await consumer.consume({ topics: [topic], ...from })) {
      const { partition, offset, value } = message;
      if (!this.partitions.has(partition)) continue;
      this.#committing = Promise.resolve(message.commit()).catch(() => undefined);
      this.take({ event: "processed", records: [[partition, Number(offset), Number(value)]] });
      await this.#committing;
    }
  }
}
