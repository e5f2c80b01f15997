import { below, equalBytes, type Random } from "#base";
import type { Suspicion } from "./lifeguard.ts";
import * as limits from "./limits.ts";
import type { Address, MemberRow, MemberState, Versions } from "./message.ts";
import type { Task } from "./schedule.ts";

/** The state of a member in SWIM. */
export interface SwimMember {
  readonly name: string;
  address: Address;
  meta: Uint8Array;
  versions: Versions;
  incarnation: number;
  state: MemberState;
  /** When the current state began. */
  stateTick: number;
  suspicion: Suspicion | undefined;
  suspicionTask: Task | undefined;
  /** Another address that claims the name while the member is considered alive. */
  claimant: Address | undefined;
  /**
   * If this member returns with too low an incarnation, it is sent a reminder of the incarnation that it must exceed.
   * Reminders are rate-limited, and this is the earliest tick for the next one.
   */
  reminderTick: number;
}

/**
 * The position of the IPv4 address in a mapped address of 16 bytes: ten zeros and two 0xff precede
 * it.
 */
const MAPPED_AT = 12;

/** Compares addresses regardless of their encoding, because Go sends an IPv4 address as either 4 or 16 bytes. */
export function sameAddress(a: Address, b: Address): boolean {
  return a.port === b.port && equalBytes(shortest(a.ip), shortest(b.ip));
}

function shortest(ip: Uint8Array): Uint8Array {
  const isMapped =
    ip.length === 16 &&
    ip.subarray(0, MAPPED_AT).every((byte, at) => byte === (at < MAPPED_AT - 2 ? 0 : 0xff));
  return isMapped ? ip.subarray(MAPPED_AT) : ip;
}

/** A copy of the member for a push/pull. */
export function rowOf({ name, address, meta, incarnation, state, versions }: MemberRow): MemberRow {
  return { name, address, meta, incarnation, state, versions };
}

export function isAddress({ ip, port }: Address): boolean {
  return (ip.length === 4 || ip.length === 16) && port > 0 && port < 65_536;
}

/** Serf allows up to 128 characters. */
export function isMemberName(name: string): boolean {
  return name !== "" && name.length <= limits.gossipNameCharsMax;
}

/**
 * The members, in a ring that defines the order of probes. It is shuffled, so that each member is
 * probed once per round, and not by all others at the same time (SWIM, section 4.3).
 */
export class MemberList {
  readonly #byName = new Map<string, SwimMember>();
  readonly #ring: SwimMember[] = [];
  readonly #random: Random;
  #next = 0;
  #deck: SwimMember[] = [];

  constructor(random: Random) {
    this.#random = random;
  }

  get size(): number {
    return this.#byName.size;
  }

  get(name: string): SwimMember | undefined {
    return this.#byName.get(name);
  }

  values(): readonly SwimMember[] {
    return this.#ring;
  }

  /** Adds a member at a random position, so that a new one is not always probed last. */
  add(member: SwimMember): void {
    this.#byName.set(member.name, member);
    for (const list of [this.#ring, this.#deck]) {
      list.push(member);
      swap(list, below(this.#random, list.length), list.length - 1);
    }
  }

  /**
   * Returns the next member in the ring for which `isProbed` is true. After each full pass over the ring, this removes
   * the members for which `isForgotten` is true and shuffles the rest.
   */
  nextToProbe(
    isProbed: (member: SwimMember) => boolean,
    isForgotten: (member: SwimMember) => boolean,
  ): SwimMember | undefined {
    for (let tried = 0; tried < this.#ring.length; tried++) {
      if (this.#next >= this.#ring.length) {
        this.#beginRound(isForgotten);
        if (this.#ring.length === 0) return undefined;
      }
      const member = this.#ring[this.#next++] as SwimMember;
      if (isProbed(member)) return member;
    }
    return undefined;
  }

  /**
   * Returns up to `count` members that satisfy `fits`. Successive calls work through a shuffled copy of the member list
   * before repeating any member, so that consecutive messages reach different members.
   */
  deal(count: number, fits: (member: SwimMember) => boolean): SwimMember[] {
    const dealt: SwimMember[] = [];
    for (let decks = 0; decks < 2 && dealt.length < count; decks++) {
      for (let member = this.#deck.pop(); member !== undefined; member = this.#deck.pop()) {
        const known = this.#byName.get(member.name) === member;
        if (known && fits(member) && !dealt.includes(member)) dealt.push(member);
        if (dealt.length === count) return dealt;
      }
      this.#deck = [...this.#ring];
      shuffle(this.#deck, this.#random);
    }
    return dealt;
  }

  /** Up to `count` different matching members, chosen at random. */
  pick(count: number, fits: (member: SwimMember) => boolean): SwimMember[] {
    const picked: SwimMember[] = [];
    const ring = this.#ring;
    // Random sampling is cheaper than filtering the whole list, but may find fewer than `count` members even if enough
    // of them match.
    for (let tries = 0; tries < 3 * ring.length && picked.length < count; tries++) {
      const member = ring[below(this.#random, ring.length)] as SwimMember;
      if (fits(member) && !picked.includes(member)) picked.push(member);
    }
    return picked;
  }

  #beginRound(isForgotten: (member: SwimMember) => boolean): void {
    const kept = this.#ring.filter((member) => {
      if (!isForgotten(member)) return true;
      this.#byName.delete(member.name);
      return false;
    });
    this.#ring.splice(0, this.#ring.length, ...kept);
    shuffle(this.#ring, this.#random);
    this.#next = 0;
  }
}

function shuffle(members: SwimMember[], random: Random): void {
  for (let at = members.length - 1; at > 0; at--) swap(members, below(random, at + 1), at);
}

function swap(members: SwimMember[], a: number, b: number): void {
  const member = members[a] as SwimMember;
  members[a] = members[b] as SwimMember;
  members[b] = member;
}
