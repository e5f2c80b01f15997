/** The `priority` option. It travels as a partition number, so a client must know which topics have priorities. */
import {
  type ALL_PARTITIONS,
  checkSignal,
  DEFAULT_TOPIC,
  encodeTexts,
  hasCode,
  isPriority,
  lacksPrioritiesWarning,
  PRIORITY_PARTITIONS,
  PRIORITY_WITH_PARTITION,
  ProglogError,
  rejected,
  throwToCaller,
  UNKNOWN_PRIORITY_WARNING,
  unlessAborted,
  withFields,
} from "#base";
import type {
  Priority,
  ProducerRecord,
  Warnings,
  WorkOutput,
  WorkRequest,
  WorkResponse,
} from "#base";
import type { PriorityOptions } from "./worker/consumer-types.ts";
import { type PrioritizedOutput, unshared } from "./worker/delivery.ts";

/**
 * Another client can recreate a topic with or without priorities. An answer is therefore refreshed in the background
 * once it has the first age, and is not used beyond the second.
 */
const REFRESH_MS = 1_000;
const KNOWN_MS = 10_000;
const KNOWN_TOPICS_MAX = 10_000;

interface PriorityPorts {
  readonly warnings: Warnings;
  hasPriorities(topic: string): Promise<boolean>;
  /** Whether a test server has been reset since the previous call. */
  takeReset(): boolean;
}

interface Target {
  readonly topic: string;
  readonly partition?: number | typeof ALL_PARTITIONS | undefined;
}

type Waiter = (answer: boolean | ProglogError) => void;

export class PriorityTopics {
  readonly #ports: PriorityPorts;
  readonly #known = new Map<string, { readonly has: boolean; readonly atMs: number }>();
  readonly #asking = new Map<string, Waiter[]>();

  constructor(ports: PriorityPorts) {
    this.#ports = ports;
  }

  forget(topic: string): void {
    this.#known.delete(topic);
    this.#asking.delete(topic);
  }

  /**
   * Calls `use` with the partition for a priority, or with undefined if the priority is ignored. That happens
   * synchronously if the answer is `known`, and otherwise in the order of the calls.
   */
  withPartition<T>(
    target: Target,
    { priority, signal }: PriorityOptions & { readonly signal?: AbortSignal | undefined },
    use: (partition: number | undefined) => T | Promise<T>,
  ): Promise<T> {
    const place = async (answer: boolean | ProglogError): Promise<T> => {
      checkSignal(signal);
      if (answer instanceof ProglogError) throw answer;
      return use(this.partitionOf(target, priority, answer));
    };
    const has = this.known(target.topic, priority);
    if (has !== undefined) return this.inOrder(target.topic, signal, () => place(has));
    const placed = new Promise<T>((resolve) =>
      this.#ask(target.topic).push((answer) => resolve(place(answer))),
    );
    return unlessAborted(placed, signal);
  }

  /** Whether calls for the topic are waiting for a lookup. Later ones must then go through `produce` or `inOrder`. */
  hasWaiters(topic: string): boolean {
    return this.#asking.size > 0 && (this.#asking.get(topic)?.length ?? 0) > 0;
  }

  /** Starts `call` after the earlier calls that are waiting for a lookup, or at once if there are none. */
  inOrder<T>(topic: string, signal: AbortSignal | undefined, call: () => Promise<T>): Promise<T> {
    if (!this.hasWaiters(topic)) return call();
    const start = async (): Promise<T> => await call();
    const started = new Promise<T>((resolve) => this.#ask(topic).push(() => resolve(start())));
    return unlessAborted(started, signal);
  }

  /** Whether the priority applies in the topic. If that is not known yet, starts to find out, and returns undefined. */
  known(topic: string, priority: unknown): boolean | undefined {
    if (!isPriority(priority) || topic === DEFAULT_TOPIC) return false;
    if (this.#ports.takeReset()) {
      this.#known.clear();
      this.#asking.clear();
    }
    const known = this.#known.get(topic);
    const ageMs = performance.now() - (known?.atMs ?? -Infinity);
    if (ageMs >= REFRESH_MS) this.#ask(topic);
    return ageMs < KNOWN_MS ? known?.has : undefined;
  }

  /** Warns and returns undefined unless the priority `applies`. */
  partitionOf(
    { topic, partition }: Target,
    priority: Priority | undefined,
    applies: boolean,
  ): number | undefined {
    if (priority === undefined) return undefined;
    if (!applies) {
      this.#ports.warnings.once(
        isPriority(priority) ? lacksPrioritiesWarning(topic) : UNKNOWN_PRIORITY_WARNING,
      );
      return undefined;
    }
    const chosen = PRIORITY_PARTITIONS[priority];
    if (typeof partition === "number" && partition !== chosen) {
      throw rejected(PRIORITY_WITH_PARTITION);
    }
    return chosen;
  }

  /** Repeats a `produce()` call without its `priority`, on the handle that `topicAt` returns for the partition. */
  async produce<Result extends object>(
    target: Target,
    input: ProducerRecord,
    options: PriorityOptions,
    topicAt: (partition: number | undefined) => {
      produce(record: ProducerRecord, options: object): Promise<Result>;
    },
  ): Promise<Result> {
    const { priority, ...rest } = options;
    const has = this.known(target.topic, priority);
    // The caller may reuse its buffers while this call waits for a lookup.
    const record = has === false && !this.hasWaiters(target.topic) ? input : copyOf(input);
    const append = async (partition: number | undefined): Promise<Result> => {
      const result = await topicAt(partition).produce(record, rest);
      // A duplicate already has the partition of its job, whose priority can differ.
      return partition !== undefined && "offset" in result ? { partition, ...result } : result;
    };
    try {
      return await this.withPartition(target, options, append);
    } catch (error) {
      if (has !== true || !hasCode(error, "UNKNOWN_LOG") || !error.notAppended) {
        throwToCaller(error);
      }
      this.#known.delete(target.topic);
      return this.withPartition(target, options, append).catch(throwToCaller);
    }
  }

  /** Gives the outputs of handlers their partitions, and calls `send`. `record.produce` cannot wait for a lookup. */
  work(
    request: WorkRequest,
    signal: AbortSignal,
    send: (request: WorkRequest) => Promise<WorkResponse>,
  ): Promise<WorkResponse> {
    if (!request.results.some(({ outputs }) => outputs?.some(isPrioritized))) return send(request);
    const place = async (output: WorkOutput): Promise<WorkOutput> => {
      if (!isPrioritized(output)) return output;
      return this.withPartition(
        output,
        { priority: output.priority, signal },
        (partition = output.partition) => withFields(output, { partition }),
      );
    };
    const placed = request.results.map(async (result) =>
      result.outputs === undefined
        ? result
        : withFields(result, { outputs: await Promise.all(result.outputs.map(place)) }),
    );
    return Promise.all(placed).then((results) => send(withFields(request, { results })));
  }

  /** Starts a lookup unless one is running. Its waiters are called synchronously, so no later call overtakes them. */
  #ask(topic: string): Waiter[] {
    const running = this.#asking.get(topic);
    if (running !== undefined) return running;
    const waiters: Waiter[] = [];
    this.#asking.set(topic, waiters);
    const settle = (answer: boolean | ProglogError, isLasting: boolean): void => {
      if (this.#asking.get(topic) === waiters) {
        this.#asking.delete(topic);
        if (typeof answer === "boolean") this.#known.delete(topic);
        if (this.#known.size >= KNOWN_TOPICS_MAX) this.#known.clear();
        if (isLasting) this.#known.set(topic, { has: answer === true, atMs: performance.now() });
      }
      for (const waiter of waiters) waiter(answer);
    };
    this.#ports.hasPriorities(topic).then(
      (has) => settle(has, true),
      (cause: unknown) => {
        const { code, message, details, retryable } = ProglogError.from(cause);
        // If the topic is missing or forbidden, the append itself creates it or reports that.
        const isOpen = retryable || code === "DEADLINE_EXCEEDED" || code === "CLOSED";
        settle(
          isOpen && new ProglogError(code, message, { cause, details, notAppended: true }),
          false,
        );
      },
    );
    return waiters;
  }
}

function isPrioritized(
  output: PrioritizedOutput,
): output is WorkOutput & { readonly priority: Priority } {
  return output.priority !== undefined;
}

/** Keeps unknown fields, so that `produce()` still reports them. */
function copyOf(record: ProducerRecord): ProducerRecord {
  const { value, key = "", headers } = (record as ProducerRecord | null) ?? {};
  if (typeof value === "string" && typeof key === "string" && headers === undefined) {
    return { ...record };
  }
  const bytes = encodeTexts(record, (text) => new TextEncoder().encode(text));
  return { ...record, ...unshared(bytes, record) };
}
