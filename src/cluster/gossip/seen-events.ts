import { equalBytes } from "#base";
import type { GossipContext } from "./context.ts";
import { LamportClock } from "./lamport.ts";
import * as limits from "./limits.ts";
import type { EventSlot, UserEvent } from "./message.ts";
import type { CountName } from "./ready.ts";

/** Stores recent events or queries to detect duplicates. It is a ring buffer with one slot per Lamport time. */
export class SeenTimes<T> {
  readonly clock: LamportClock;
  /** Events or queries with a lower Lamport time are dropped, because they predate this member's restart or join. */
  timeMin: number;
  readonly #countTooOld: () => void;
  readonly #slots: ({ time: number; readonly items: T[] } | undefined)[] = [];

  constructor(context: GossipContext, tooOld: CountName, time: number) {
    this.clock = new LamportClock(time);
    this.timeMin = time > 1 ? time : 0;
    this.#countTooOld = () => context.outbox.count(tooOld);
  }

  /**
   * Advances the clock, and returns the items seen at `time`, to which the caller may add. Returns undefined if `time`
   * is too old.
   */
  witness(time: number): T[] | undefined {
    this.clock.witness(time);
    if (time < this.timeMin) return undefined;
    if (time + limits.gossipEventTimes < this.clock.time) {
      this.#countTooOld();
      return undefined;
    }
    const index = time % limits.gossipEventTimes;
    const slot = this.#slots[index];
    if (slot?.time === time) return slot.items;
    const items: T[] = [];
    this.#slots[index] = { time, items };
    return items;
  }

  /** Sorted by time. */
  all(): { readonly time: number; readonly items: readonly T[] }[] {
    return this.#slots.filter((slot) => slot !== undefined).toSorted((a, b) => a.time - b.time);
  }
}

function eventBytes({ name, payload }: Pick<UserEvent, "name" | "payload">): number {
  return name.length + payload.length;
}

/** User events. Each is delivered once, even if it arrives several times. */
export class EventLog {
  readonly #context: GossipContext;
  readonly #seen: SeenTimes<{ readonly name: string; readonly payload: Uint8Array }>;

  constructor(context: GossipContext, time: number) {
    this.#context = context;
    this.#seen = new SeenTimes(context, "event_too_old", time);
  }

  get clock(): LamportClock {
    return this.#seen.clock;
  }

  ignoreBefore(time: number): void {
    this.#seen.timeMin = Math.max(this.#seen.timeMin, time);
  }

  /** Returns true if the event is new and must be forwarded. */
  take(event: UserEvent): boolean {
    const { outbox } = this.#context;
    const seen = this.#seen.witness(event.time);
    if (seen === undefined) return false;
    const { name, payload } = event;
    if (seen.some((each) => each.name === name && equalBytes(each.payload, payload))) return false;
    const bytes = seen.reduce((sum, each) => sum + eventBytes(each), eventBytes(event));
    const isTooLarge = bytes > limits.gossipEventBytesPerTimeMax;
    if (seen.length >= limits.gossipEventsPerTimeMax || isTooLarge) {
      outbox.count("event_limit");
      return false;
    }
    seen.push({ name, payload });
    outbox.event({ kind: "user", event });
    return true;
  }

  slots(): EventSlot[] {
    return this.#seen.all().map(({ time, items }) => ({ time, events: items }));
  }
}
