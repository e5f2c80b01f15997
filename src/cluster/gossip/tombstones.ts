import type { GossipContext } from "./context.ts";
import * as limits from "./limits.ts";
import { rowOf } from "./member.ts";
import type { SwimMember } from "./member.ts";
import type { Alive, MemberRow } from "./message.ts";
import type { Sender } from "./sender.ts";

interface Tombstone {
  readonly member: SwimMember;
  readonly tick: number;
  reminderTick: number;
}

/**
 * Keeps the last incarnation of each member that has left and been removed from the member list.
 *
 * memberlist drops all state about such a member after 30 seconds, so a peer that missed the leave can later announce
 * the member as alive again. A tombstone prevents this: an `alive` message is rejected unless it has a higher
 * incarnation. A member that really rejoins with a low incarnation receives the incarnation that it must exceed.
 */
export class MemberTombstones {
  readonly #byName = new Map<string, Tombstone>();
  readonly #context: GossipContext;
  readonly #sender: Sender;

  constructor(context: GossipContext, sender: Sender) {
    this.#context = context;
    this.#sender = sender;
  }

  add(member: SwimMember): void {
    // Only forged messages can push an incarnation this high. A tombstone with it would lock the real member out for a
    // day.
    const { incarnation } = member;
    if (incarnation > limits.gossipIncarnationMax) return;
    if (this.#byName.size >= limits.gossipMembersMax) return;
    const tick = this.#context.now;
    this.#byName.set(member.name, { member, tick, reminderTick: 0 });
  }

  /**
   * Returns true if an `alive` message must be ignored, because its incarnation does not exceed that of the member's
   * tombstone. The member is then sent the incarnation that it must exceed. A higher incarnation deletes the tombstone.
   */
  remember(claim: Alive): boolean {
    const tombstone = this.#byName.get(claim.name);
    if (tombstone === undefined) return false;
    if (claim.incarnation > tombstone.member.incarnation) {
      this.#byName.delete(claim.name);
      return false;
    }
    if (this.#context.now >= tombstone.reminderTick) {
      tombstone.reminderTick =
        this.#context.now + this.#context.ticks(limits.gossipReminderIntervalMs);
      const { name, incarnation } = tombstone.member;
      this.#sender.send(claim.address, name, { kind: "dead", name, incarnation, from: name });
    }
    return true;
  }

  rows(): MemberRow[] {
    return [...this.#byName.values()].map(({ member }) => ({ ...rowOf(member), state: "left" }));
  }

  sweep(): void {
    const keptTicks = this.#context.ticks(limits.gossipMemberKeptMs);
    for (const [name, { tick }] of this.#byName) {
      if (this.#context.now - tick > keptTicks) this.#byName.delete(name);
    }
  }
}
