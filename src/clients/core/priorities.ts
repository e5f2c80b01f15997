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
import { RecheckBudget } from "./recheck-budget.ts";
import type { PriorityOptions } from "./worker/consumer-types.ts";
import { type PrioritizedOutput, unshared } from "./worker/delivery.ts";

/**
 * Another client can recreate a topic with or without priorities. An answer is outdated as soon as a response shows
 * that. In addition, it is refreshed in the background once it has the first age, and is not used beyond the second.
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

interface Known {
  readonly has: boolean;
  /** When `has` was looked up, or -Infinity if it is outdated. */
  atMs: number;
  /** From the latest response about the topic that had one. */
  topicEpoch?: number;
  readonly rechecks: RecheckBudget;
}

interface Call extends PriorityOptions {
  readonly signal?: AbortSignal | undefined;
  /** Lets the call use an answer of any age, unless it is known to be outdated. */
  readonly ignoresAge?: boolean;
}

type Waiter = (answer: boolean | ProglogError) => void;

export class PriorityTopics {
  readonly #ports: PriorityPorts;
  readonly #known = new Map<string, Known>();
  readonly #asking = new Map<string, Waiter[]>();

  constructor(ports: PriorityPorts) {
    this.#ports = ports;
  }

  /** Stores an answer that the caller has just received. */
  learn(topic: string, has: boolean): void {
    this.#followReset();
    this.#store(topic, has);
  }

  /** The latest answer, even if it is outdated. */
  latest(topic: string): boolean | undefined {
    return this.#known.get(topic)?.has;
  }

  forget(topic: string): void {
    this.#outdate(topic);
    this.#asking.delete(topic);
  }

  /** Takes the topic epoch of a response. Returns true, and starts a lookup, if the topic may have been recreated. */
  sawEpoch(topic: string, topicEpoch = 0): boolean {
    const known = this.#known.get(topic);
    if (known === undefined || topicEpoch === 0 || known.topicEpoch === topicEpoch) return false;
    const isSame = known.topicEpoch === undefined && performance.now() - known.atMs < REFRESH_MS;
    known.topicEpoch = topicEpoch;
    if (isSame) return false;
    this.#outdate(topic);
    this.#ask(topic);
    return true;
  }

  /** Returns true, and outdates the answer, if the error says that a topic or the partition of a priority is missing. */
  sawError(error: unknown): boolean {
    if (!hasCode(error, "UNKNOWN_LOG")) return false;
    const { topic = "" } = error.details;
    const known = this.#known.get(topic);
    this.#outdate(topic);
    return known?.has === true;
  }

  /** Makes the next call look the topic up again if it would ignore this priority. */
  recheck(topic: string, priority: unknown): void {
    const known = this.#known.get(topic);
    // A record without a partition has the normal priority in any case.
    if (known?.has !== false || !isPriority(priority) || priority === "normal") return;
    if (known.atMs > -Infinity && known.rechecks.take()) this.#outdate(topic);
  }

  /** Runs `append` again if it has appended nothing because a topic has lost its priorities. */
  async repeatIfOutdated<T>(append: () => Promise<T>): Promise<T> {
    try {
      return await append();
    } catch (error) {
      if (!this.sawError(error) || !(error as ProglogError).notAppended) throw error;
      return append();
    }
  }

  /**
   * Calls `use` with whether the priority applies in the topic. That happens synchronously if the answer is `known`, and
   * otherwise in the order of the calls. It happens again if the answer turns out to be outdated.
   */
  withAnswer<T>(
    topic: string,
    { priority, signal, ignoresAge }: Call,
    use: (applies: boolean) => T | Promise<T>,
  ): Promise<T> {
    const place = async (answer: boolean | ProglogError): Promise<T> => {
      checkSignal(signal);
      if (answer instanceof ProglogError) throw answer;
      return use(answer);
    };
    const attempt = (): Promise<T> => {
      const has = this.known(topic, priority, ignoresAge === true ? Infinity : KNOWN_MS);
      if (has !== undefined) return this.inOrder(topic, signal, () => place(has));
      const placed = new Promise<T>((resolve) =>
        this.#ask(topic).push((answer) => resolve(place(answer))),
      );
      return unlessAborted(placed, signal);
    };
    this.recheck(topic, priority);
    return isPriority(priority) ? this.repeatIfOutdated(attempt) : attempt();
  }

  /** Like `withAnswer`, with the partition for the priority, or with undefined if the priority is ignored. */
  withPartition<T>(
    target: Target,
    { priority, signal }: Omit<Call, "ignoresAge">,
    use: (partition: number | undefined) => T | Promise<T>,
  ): Promise<T> {
    return this.withAnswer(target.topic, { priority, signal }, (applies) =>
      use(this.partitionOf(target, priority, applies)),
    );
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
  known(topic: string, priority: unknown, ageMsMax: number = KNOWN_MS): boolean | undefined {
    if (!isPriority(priority) || topic === DEFAULT_TOPIC) return false;
    this.#followReset();
    const known = this.#known.get(topic);
    const ageMs = performance.now() - (known?.atMs ?? -Infinity);
    if (ageMs >= REFRESH_MS) this.#ask(topic);
    return ageMs < ageMsMax ? known?.has : undefined;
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
    // The caller may reuse its buffers while this call waits for a lookup.
    const record = isPriority(priority) || this.hasWaiters(target.topic) ? copyOf(input) : input;
    const append = async (partition: number | undefined): Promise<Result> => {
      const result = await topicAt(partition).produce(record, rest);
      // A duplicate already has the partition of its job, whose priority can differ.
      return partition !== undefined && "offset" in result ? { partition, ...result } : result;
    };
    return this.withPartition(target, options, append).catch(throwToCaller);
  }

  /** Gives the outputs of handlers their partitions, and calls `send`. `record.produce` cannot wait for a lookup. */
  async work(
    request: WorkRequest,
    signal: AbortSignal,
    send: (request: WorkRequest) => Promise<WorkResponse>,
  ): Promise<WorkResponse> {
    const isPlaced = !request.results.some(({ outputs }) => outputs?.some(isPrioritized));
    const response = await send(isPlaced ? request : await this.#placed(request, signal));
    for (const { error } of response.refused) this.sawError(error);
    // A queue derives the priority of a leased job from its partition.
    if (response.leases.length > 0 && this.sawEpoch(request.topic, response.topicEpoch)) {
      const asked = new Promise((resolve) => this.#ask(request.topic).push(resolve));
      await unlessAborted(asked, signal).catch(() => undefined);
    }
    return response;
  }

  async #placed(request: WorkRequest, signal: AbortSignal): Promise<WorkRequest> {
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
    return withFields(request, { results: await Promise.all(placed) });
  }

  #followReset(): void {
    if (!this.#ports.takeReset()) return;
    this.#known.clear();
    this.#asking.clear();
  }

  #outdate(topic: string): void {
    const known = this.#known.get(topic);
    if (known !== undefined) known.atMs = -Infinity;
  }

  #store(topic: string, has: boolean): void {
    const known = this.#known.get(topic) ?? { rechecks: new RecheckBudget() };
    if (this.#known.size >= KNOWN_TOPICS_MAX) this.#known.clear();
    this.#known.set(topic, { ...known, has, atMs: performance.now() });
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
        if (isLasting) this.#store(topic, answer === true);
        else if (typeof answer === "boolean") this.#outdate(topic);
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
