/**
 * Judges one group from outside: by its handlers, the calls of its workers, and the committed records.
 *
 * - W1: a record starts only after the earlier ones of its lane were handled, are dead letters, or are
 *   gone. In the order `key`, it does not start after a later one, unless the group has `perKey`. In a
 *   batch, the earlier ones can also precede it in the same call.
 * - W2: a lane has at most one lease that a worker may consider valid.
 * - W3: a record is finished once, with its output or its dead letter, and is not leased after that.
 * - W4: a dead letter has a cause and an error. A poison record ends few processes, and without other faults no
 *   other record becomes a dead letter with it.
 * - W5: all records finish once the faults have ended. An election alone lets no lease expire, and work
 *   continues within 2 s. A late `done` counts.
 * - W6: the stored state stays within its limits; see `state-checker.ts`.
 * - W7: a call that is sent during a pause gets no lease, and a retried record does not wait again, also after
 *   an election.
 * - W8: a dead letter starts only if it was redriven, and not discarded, and after the records that the lane
 *   of its origin had then. It runs before the later records of that lane.
 * - W9: the leases of a group stay within its rate and its concurrency, also across elections.
 */
import type { ConsumerOrder, WorkRequest, WorkResponse } from "../../src/base/index.ts";

/** Two expiries, and two probes. */
const CRASHES_MAX = 4;
/** In runs, the progress before a poison record begins the count again. */
const RUN_CRASHES_MAX = 10;
const BURST_MS = 250;

export interface GroupPlan {
  readonly name: string;
  readonly order: ConsumerOrder;
  readonly attempts: number;
  readonly leaseMs: number;
  /** With it, the workers use `runBatch`. */
  readonly size?: number | undefined;
  readonly perKey?: number | undefined;
  readonly ratePerSecond?: number | undefined;
  readonly groupConcurrency?: number | undefined;
}

export interface Place {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

/** What the run promises beyond safety. */
export interface Promises {
  readonly hasOnlyPoison: boolean;
  readonly hasNoExpiries: boolean;
  /** An operator redrives single letters, so they have no order among themselves. */
  readonly choosesLetters?: boolean;
  /** A redriven job can wait for room in the table, and later records can pass it meanwhile. */
  readonly hasSmallTable?: boolean;
}

/** A record or a dead letter, and what the group has done with it. */
export class Item {
  readonly name: string;
  /** The value of the record. */
  readonly id: number;
  readonly lane: string;
  readonly isLetter: boolean;
  previous: Item | undefined;
  /** The group must finish it. A dead letter is due after a redrive. */
  isDue: boolean;
  isGone = false;
  isHandled = false;
  needsOutput = false;
  hasOutput = false;
  isDead = false;
  isRejected = false;
  /** The skips that were not rejected: of this record, and of the next one in its lane. */
  skips = 0;
  nextSkips = 0;
  /** A worker has ended a lease for it with another outcome than `done`. */
  isGivenBack = false;
  isOvertaken = false;
  /** For a letter: a redrive was asked for, a discard was asked for, or a discard has certainly come first. */
  isChosen = false;
  mayBeDiscarded = false;
  isDiscarded = false;
  /** For a letter: the last record of the lane of its origin, at its first redrive. */
  follows: Item | undefined;
  /** For a record: the unfinished letters of its lane whose redrive was answered before it was appended. */
  awaits: readonly Item[] = [];
  retriedAtStarts: number | undefined;
  starts = 0;
  failures = 0;
  crashes = 0;
  confirmedAtMs: number = Infinity;

  constructor(name: string, id: number, lane: string, isLetter: boolean) {
    this.name = name;
    this.id = id;
    this.lane = lane;
    this.isLetter = isLetter;
    this.isDue = !isLetter;
  }

  get isFinished(): boolean {
    return this.isGone || this.isDead || (this.isHandled && this.hasOutput === this.needsOutput);
  }
}

interface Held {
  /** The same for the leases that share a handler. */
  readonly slot: string;
  readonly items: readonly Item[];
  readonly lastOffset: number;
  readonly place: Place;
  untilMs: number;
  isEnded: boolean;
}

export class LeaseChecker {
  readonly plan: GroupPlan;
  readonly #promises: Promises;
  readonly #report: (rule: string, message: string) => void;
  readonly #items = new Map<string, Item>();
  /** By id: the record, or its latest dead letter. */
  readonly #latest = new Map<number, Item>();
  readonly #lastOfLane = new Map<string, Item>();
  readonly #unfinished = new Set<Item>();
  readonly #erasedIds = new Set<number>();
  readonly #leases = new Map<string, Held>();
  readonly #leasesOfLane = new Map<string, Held[]>();
  readonly #firstSentMs = new Map<string, number>();
  /** By id: the key in `#lastOfLane` of the record itself. */
  readonly #queues = new Map<number, string>();
  /** The records of each lease, which was not given before `sinceMs`. */
  readonly #leased: { readonly sinceMs: number; readonly records: number }[] = [];
  readonly letters: Item[] = [];
  /** When a pause was answered; Infinity once a resume is asked for. */
  pausedAtMs: number = Infinity;
  /** The redrives of all letters that have no answer yet. They can include new letters. */
  openRedrives = 0;

  constructor(plan: GroupPlan, promises: Promises, report: (rule: string, text: string) => void) {
    this.plan = plan;
    this.#promises = promises;
    this.#report = (rule, text) => report(rule, `${plan.name} (order ${plan.order}): ${text}`);
  }

  /** A record that the group has yet to finish. */
  get unfinished(): Item | undefined {
    for (const item of this.#unfinished) {
      if (item.isFinished) this.#unfinished.delete(item);
      else if (item.isDue) return item;
    }
    return undefined;
  }

  get #hasRuns(): boolean {
    return this.plan.order === "partition" || (this.plan.perKey ?? 1) > 1;
  }

  at(place: Place): Item {
    const item = this.#items.get(nameOf(place));
    if (item === undefined) throw new Error(`${nameOf(place)} is not in the log`);
    return item;
  }

  produced(place: Place, id: number, key: string | undefined, isLetter = false): Item {
    const { order } = this.plan;
    const name = nameOf(place);
    const byKey = order === "key" ? key : undefined;
    const ofPartition = isLetter ? this.#latest.get(id)?.lane : `${place.topic}/${place.partition}`;
    const lane = (order === "partition" ? ofPartition : byKey) ?? name;
    const item = new Item(name, id, lane, isLetter);
    // Dead letters exclude the other records of their key or partition. W8 checks their order with those.
    const queue = `${place.topic} ${lane}`;
    if (!isLetter) this.#queues.set(id, queue);
    if (!isLetter && this.#promises.hasSmallTable !== true) {
      item.awaits = this.letters.filter(
        (letter) => letter.lane === lane && letter.isDue && !letter.isFinished,
      );
    }
    if (!isLetter || this.#promises.choosesLetters !== true) {
      item.previous = this.#lastOfLane.get(queue);
    }
    this.#lastOfLane.set(queue, item);
    this.#items.set(name, item);
    this.#latest.set(id, item);
    this.#unfinished.add(item);
    return item;
  }

  deadLetter(place: Place, id: number, key: string | undefined, error: string): void {
    const item = this.#latest.get(id) as Item;
    if (item.hasOutput) this.#report("W3", `${item.name} has an output and a dead letter`);
    const mayExpire = item.crashes > 0 || !this.#promises.hasOnlyPoison;
    const hasCause =
      item.skips > 0 ||
      item.isRejected ||
      item.failures >= this.plan.attempts ||
      (error.startsWith("the lease expired") && mayExpire && this.plan.attempts < Infinity);
    if (!hasCause) this.#report("W4", `${item.name} became a dead letter without cause: ${error}`);
    if (error === "" && !item.isGone) this.#report("W4", `the letter of ${item.name} has no error`);
    item.isDead = true;
    const letter = this.produced(place, id, key, true);
    letter.isGone = this.#erasedIds.has(id);
    this.letters.push(letter);
    if (this.openRedrives > 0) this.chosen(letter);
  }

  /** An erasure ends the job, even if it runs from a dead letter. The real eraser also erases those letters. */
  erased(place: Place): void {
    const item = this.at(place);
    this.#erasedIds.add(item.id);
    item.isGone = true;
    for (const letter of this.letters) letter.isGone ||= letter.id === item.id;
  }

  chosen(letter: Item): void {
    letter.isChosen = true;
    letter.follows ??= this.#lastOfLane.get(this.#queues.get(letter.id) ?? "");
  }

  /** A skip ends the lease of its lane. After a late result, that lease is still for the previous record. */
  skipped(place: Place): { readonly rejected: () => void } {
    const item = this.at(place);
    const { previous } = item;
    const count = (change: number): void => {
      item.skips += change;
      if (previous !== undefined) previous.nextSkips += change;
    };
    count(1);
    return { rejected: () => count(-1) };
  }

  /** The leader shows a long wait for this record. */
  asleep(place: Place): Item {
    const item = this.at(place);
    if (item.retriedAtStarts === item.starts) {
      this.#report("W7", `${item.name} waits after its retry`);
    }
    return item;
  }

  /** `name` is that of the item whose handler made the output. */
  output(name: string): void {
    const item = this.#items.get(name) as Item;
    if (item.hasOutput || item.isDead) this.#report("W3", `${name} was finished twice`);
    item.hasOutput = true;
  }

  /** `batch` has the records before it in the same call. */
  started(place: Place, id: number, attempt: number, batch: readonly Item[] = []): Item {
    const item = this.at(place);
    item.starts += 1;
    if (item.id !== id) this.#report("W1", `${item.name} was delivered with the value of ${id}`);
    if (item.isLetter && (!item.isChosen || item.isDiscarded)) {
      this.#report(
        "W8",
        `${item.name} started, although it is ${item.isDiscarded ? "discarded" : "not redriven"}`,
      );
    }
    if (item.follows?.isFinished === false) {
      this.#report("W8", `${item.name} started before ${item.follows.name} was finished`);
    }
    const passed = item.awaits.find((each) => !each.isHandled && !each.isFinished);
    if (passed !== undefined) this.#report("W8", `${item.name} started before ${passed.name}`);
    // A skip takes the lease from a worker that does not know it.
    if (item.isOvertaken && !this.#hasRuns && item.skips === 0) {
      this.#report("W1", `${item.name} started after a later record of its key`);
    }
    for (let each = item.previous; each?.isOvertaken === false; each = each.previous) {
      if (batch.includes(each)) break;
      each.isOvertaken = true;
      if (each.isHandled || each.isDead || each.isGone) continue;
      this.#report("W1", `${item.name} started before ${each.name} was handled`);
    }
    if (this.#promises.hasNoExpiries && attempt > 1 + item.failures) {
      this.#report("W5", `a lease of ${item.name} expired, although its worker lives`);
    }
    return item;
  }

  crashed(item: Item): void {
    item.crashes += 1;
    const inRuns = this.#promises.hasOnlyPoison ? RUN_CRASHES_MAX : Infinity;
    if (item.crashes > (this.#hasRuns ? inRuns : CRASHES_MAX)) {
      this.#report("W4", `${item.name} has ended ${item.crashes} processes`);
    }
  }

  /** Each attempt of a call. */
  sent({ requestId, results }: WorkRequest, nowMs: number): void {
    if (this.#firstSentMs.has(requestId)) return;
    this.#firstSentMs.set(requestId, nowMs);
    for (const { lease, offset, outcome } of results) {
      const held = this.#leases.get(lease) as Held;
      if (outcome === "extend") continue;
      if (outcome !== "done") this.#itemOf(held, offset).isGivenBack = true;
      if (outcome !== "done" || offset === held.lastOffset) held.isEnded = true;
    }
  }

  /** An answer that the worker has accepted, for the attempt that it sent at `sentMs`. */
  answered(request: WorkRequest, response: WorkResponse, sentMs: number, nowMs: number): void {
    const firstSentMs = this.#firstSentMs.get(request.requestId) as number;
    if (firstSentMs > this.pausedAtMs && response.leases.length > 0) {
      this.#report("W7", "a worker got a lease during a pause");
    }
    const untilMs = firstSentMs + this.plan.leaseMs;
    const refused = new Set(response.refused.map(({ lease }) => lease));
    for (const { lease, offset, outcome } of request.results) {
      const held = this.#leases.get(lease) as Held;
      const item = this.#itemOf(held, offset);
      if (refused.has(lease)) {
        held.isEnded = true;
        const isAlone = request.results.filter((each) => each.lease === lease).length === 1;
        const mustCount = !this.#hasRuns && !item.isGivenBack && item.skips === 0;
        if (outcome === "done" && isAlone && mustCount) {
          this.#report("W5", `the done of ${item.name} was refused`);
        }
      } else if (outcome === "extend") {
        this.#hold(held, untilMs, nowMs);
      } else if (outcome === "done") {
        item.confirmedAtMs = Math.min(item.confirmedAtMs, nowMs);
      }
    }
    for (const { lease, topic, partition, records } of response.leases) {
      const items = records.map(({ offset }) => this.at({ topic, partition, offset }));
      const finished = items.find(({ confirmedAtMs }) => confirmedAtMs < sentMs);
      if (finished !== undefined) this.#report("W3", `${finished.name} was leased after its done`);
      const lastOffset = records.at(-1)?.offset ?? 0;
      const place = { topic, partition, offset: lastOffset };
      if (!this.#leases.has(lease)) this.#checkRate(records.length, firstSentMs, nowMs);
      if (items.some(({ lane }) => lane !== items[0]?.lane)) {
        this.#report("W1", `the lease of ${items[0]?.name} has several lanes`);
      }
      if (items.length > 1 && !this.#hasRuns) {
        this.#report("W1", `${items[0]?.name} can be repeated after the rest of its lease`);
      }
      const slot = this.plan.size === undefined ? lease : request.requestId;
      // A worker that closes can repeat a call whose answer has just arrived.
      const held = this.#leases.get(lease) ?? {
        slot,
        items,
        lastOffset,
        place,
        untilMs,
        isEnded: false,
      };
      this.#leases.set(lease, held);
      this.#hold(held, untilMs, nowMs);
    }
  }

  #checkRate(records: number, sinceMs: number, nowMs: number): void {
    const { ratePerSecond } = this.plan;
    if (ratePerSecond === undefined) return;
    this.#leased.push({ sinceMs, records });
    let count = 0;
    for (const each of this.#leased.sort((a, b) => b.sinceMs - a.sinceMs)) {
      count += each.records;
      const ms = nowMs - each.sinceMs;
      if (count <= 1 + (ratePerSecond * (ms + BURST_MS)) / 1_000) continue;
      this.#report("W9", `${count} records were leased within ${ms} ms`);
      return;
    }
  }

  #itemOf({ place: { topic, partition } }: Held, offset: number): Item {
    return this.at({ topic, partition, offset });
  }

  #hold(held: Held, untilMs: number, nowMs: number): void {
    const isValid = (each: Held): boolean =>
      !each.isEnded &&
      each.untilMs > nowMs &&
      !each.items.some((item) => item.skips + item.nextSkips > 0);
    held.untilMs = untilMs;
    if (!isValid(held)) return;
    const { lane, name } = held.items[0] as Item;
    const others = (this.#leasesOfLane.get(lane) ?? []).filter((each) => each !== held);
    const other = others.find(isValid);
    if (other !== undefined) {
      this.#report("W2", `${name} and ${other.items[0]?.name} have valid leases in lane ${lane}`);
    }
    this.#leasesOfLane.set(lane, [held]);
    const { groupConcurrency } = this.plan;
    if (groupConcurrency === undefined) return;
    const valid = [...this.#leasesOfLane.values()].flat().filter(isValid);
    const { size } = new Set(valid.map(({ slot }) => slot));
    if (size > groupConcurrency) this.#report("W9", `${size} handlers have valid leases`);
  }
}

function nameOf({ topic, partition, offset }: Place): string {
  return `${topic}/${partition}/${offset}`;
}
