import {
  batchBaseOffset,
  CONSUMERS_TOPIC,
  decodeBatch,
  encodeBatch,
  isInternalName,
  ProglogError,
} from "#base";
import type { AppendedBatch, RecordHeader, RecordInput, TargetedBatch } from "#base";
import { Dispatcher, replay } from "#groups/consumers/core";
import type { StateRecord, StoredGroups } from "#groups/consumers/core";
import { scanTopic, StateGrowth } from "#server/service";
import * as limits from "./limits.ts";
import { nextTurn } from "./options.ts";
import type { Dependencies } from "./options.ts";

const POLICIES_HEADER = "policies";
const OUTCOMES_HEADER = "outcomes";
/** Skips validation: outputs were checked when their call arrived, and dead letters are kept whatever they contain. */
const CHECKED = { isChecked: true, isOfServer: true };
const DAMAGE: readonly string[] = ["DATA_LOSS", "CORRUPT_BATCH", "UNSUPPORTED_FORMAT"];

/**
 * The state of all groups, as records of a topic. Only the leader writes to it, and specifies the expected offset of
 * each record. If another server has written since, the append is rejected.
 */
export class StateLog {
  readonly #deps: Dependencies;
  /** The topic is created with the first record, so that a cluster without consumers does not have it. */
  exists = false;
  /** The offset of the next record. */
  next = 0;
  /** The bytes appended since the last rewrite. Until the first rewrite, the loaded bytes count too. */
  readonly growth: StateGrowth;
  /**
   * Used while loading the state: the timestamp of the last record read, and the total by which timestamps have jumped
   * backward. Such a jump means that a clock was wrong. Stored times are adjusted by it, so that a retry delay that
   * began before the jump does not become longer.
   */
  #latestMs = 0;
  #setBackMs = 0;

  constructor(deps: Dependencies) {
    this.#deps = deps;
    this.growth = new StateGrowth(deps.clock, limits.stateRewriteEveryBytes);
  }

  /** Reads everything that earlier leaders have committed. */
  async load(signal: AbortSignal): Promise<Dispatcher> {
    const { topics, clock } = this.#deps;
    await topics.readBarrier(signal);
    const stored = await this.#read(signal).catch((caught: unknown) => {
      throw isDamage(caught) ? damaged(caught) : caught;
    });
    const dispatcher = new Dispatcher(this.#deps.laneLimits);
    const steps = dispatcher.restore(stored, -this.#setBackUntil(Math.floor(clock.now())));
    for (;;) {
      signal.throwIfAborted();
      dispatcher.begin({
        nowMs: clock.monotonic(),
        wallMs: clock.now(),
        offset: this.next,
        skippedMs: clock.skippedMs?.(),
      });
      if (steps.next().done === true) return dispatcher;
      await nextTurn(this.#deps);
    }
  }

  /**
   * Commits a state record and its error records together with `attached`, and returns the results for `attached`.
   * After a failure, the state must be reloaded.
   */
  async append(
    record: StateRecord,
    errors: readonly RecordInput[],
    attached: readonly TargetedBatch[],
  ): Promise<readonly AppendedBatch[]> {
    const { topics, clock } = this.#deps;
    // Never recreate a deleted topic here, because it would then hold only part of the state.
    const to = { topic: CONSUMERS_TOPIC, partition: 0, create: !this.exists };
    const batch = encodeBatch([recordOfState(record), ...errors], {
      nowMs: Math.floor(clock.now()),
    });
    const appended = await topics.appendAll(
      [{ to, batch, expectedOffset: this.next }, ...attached],
      CHECKED,
    );
    this.exists = true;
    this.next += 1 + errors.length;
    this.growth.add(batch.length);
    return appended.slice(1);
  }

  async #read(signal: AbortSignal): Promise<StoredGroups> {
    const stored: StoredGroups = new Map();
    const log = this.#deps.topics.partition({ topic: CONSUMERS_TOPIC, partition: 0 });
    // A user-created topic with this name holds no consumer state. While it exists, worker calls are rejected before
    // they reach this driver.
    if (log === undefined || !isInternalName(CONSUMERS_TOPIC, this.#deps.topics)) return stored;
    this.exists = true;
    const turn = (): Promise<void> => nextTurn(this.#deps);
    this.next = await scanTopic(log, signal, turn, (batch, from) => {
      for (const { offset, value, headers, timestampMs } of decodeBatch(batch)) {
        // After a point-in-time restore, the state can contain error records that were erased.
        const isErasedError = value === null && offset > batchBaseOffset(batch);
        if (offset < from || isErasedError) continue;
        replay(stored, value ?? new Uint8Array(0), offset, {
          policies: headers.find(({ key }) => key === POLICIES_HEADER)?.value,
          outcomes: headers.find(({ key }) => key === OUTCOMES_HEADER)?.value,
          isError: offset > batchBaseOffset(batch),
          shiftMs: this.#setBackUntil(timestampMs),
        });
      }
      this.growth.add(batch.length);
    });
    return stored;
  }

  #setBackUntil(atMs: number): number {
    this.#setBackMs += Math.max(0, this.#latestMs - atMs);
    this.#latestMs = atMs;
    return this.#setBackMs;
  }
}

export function recordOfState({ record: value, policies, outcomes }: StateRecord): RecordInput {
  const headers: RecordHeader[] = [];
  if (policies !== undefined) headers.push({ key: POLICIES_HEADER, value: policies });
  if (outcomes !== undefined) headers.push({ key: OUTCOMES_HEADER, value: outcomes });
  return { value, headers };
}

/** Whether the error is permanent: reloading cannot help until the state is repaired or deleted. */
export function isDamage(error: unknown): error is ProglogError {
  return error instanceof ProglogError && DAMAGE.includes(error.code);
}

/**
 * Workers get this error in responses about their own topics, so it says that the damage is in the consumers' state.
 */
function damaged(cause: ProglogError): ProglogError {
  const remedy =
    cause.code === "UNSUPPORTED_FORMAT"
      ? "If a newer version wrote the state, upgrade this server"
      : "cold" in cause.details
        ? "Servers that joined before the data was lost still have the state: make one of them the leader with proglog cluster transfer-leader"
        : "The state will be repaired automatically if another server has a copy";
  return new ProglogError(
    cause.code,
    `the consumer state in the topic ${CONSUMERS_TOPIC} cannot be read: ${cause.message}. ${remedy}. Otherwise restore a backup, or run proglog topic delete ${CONSUMERS_TOPIC} --force. If you delete the topic, all consumers will start as new groups, and the dead letters of groups that are not recreated may expire. Before you do so, remove the retention limits of topics with retention.unfinished=keep, because the deleted groups will no longer hold back retention`,
    { cause, details: { topic: CONSUMERS_TOPIC } },
  );
}
