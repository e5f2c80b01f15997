import { equalBytes } from "#base";
import type { GossipContext } from "./context.ts";
import { confirmationsExpected, Suspicion, suspicionMinMs, suspicionMs } from "./lifeguard.ts";
import * as limits from "./limits.ts";
import { isAddress, isMemberName, rowOf, sameAddress } from "./member.ts";
import type { SwimMember } from "./member.ts";
import type { Address, Alive, Dead, MemberRow, Suspect, Versions } from "./message.ts";
import type { CountName } from "./ready.ts";
import type { Roster } from "./roster.ts";
import type { Sender } from "./sender.ts";
import { MemberTombstones } from "./tombstones.ts";

/** Receives changes of member states; implemented by `Serf`. */
export interface StatesListener {
  readonly roster: Roster;
  /** Another address claims the member's name. */
  conflict(member: SwimMember, claim: Alive): void;
}

/**
 * SWIM's rules for the state of a member. Messages are ordered by incarnation, which only the
 * member itself increases; the higher one wins. Within an incarnation, dead overrides suspect, and
 * suspect overrides alive. A suspected member that is alive therefore increases its incarnation to
 * refute (SWIM, section 4.2).
 */
export class MemberStates {
  readonly self: Self;
  readonly tombstones: MemberTombstones;
  readonly countdown: Countdown;
  readonly #context: GossipContext;
  readonly #sender: Sender;
  readonly #listener: StatesListener;

  constructor(context: GossipContext, sender: Sender, listener: StatesListener, meta: Uint8Array) {
    this.#context = context;
    this.#sender = sender;
    this.#listener = listener;
    this.self = new Self(context, sender, meta);
    this.tombstones = new MemberTombstones(context, sender);
    this.countdown = new Countdown(context, ({ name, incarnation }) =>
      this.dead({ kind: "dead", name, incarnation, from: context.name }),
    );
  }

  /** Adds the local member to the member list, in the `alive` state. */
  start(): void {
    const claim = this.self.alive();
    this.#revive(this.#add(claim), claim);
  }

  /** Updates this member's tags. */
  setMeta(meta: Uint8Array): void {
    this.self.meta = meta;
    this.self.incarnation += 1;
    const self = this.#context.members.get(this.#context.name);
    if (self !== undefined) this.#revive(self, this.self.alive());
  }

  alive(claim: Alive): void {
    const { outbox, members, name, versions } = this.#context;
    if (this.self.leaving && claim.name === name) return;
    const flaw = flawOf(claim, versions);
    if (flaw !== undefined) {
      outbox.count(flaw);
      return;
    }
    const known = members.get(claim.name);
    if (!this.#acceptsIncarnation(claim.incarnation, known)) return;
    if (this.tombstones.remember(claim)) return;
    if (known === undefined && !this.#hasCapacityFor(claim.name)) {
      outbox.count("member_limit");
      return;
    }
    const member = known ?? this.#add(claim);
    if (!sameAddress(member.address, claim.address)) {
      if (this.#mayMove(member, claim)) this.#revive(member, claim);
      return;
    }
    if (claim.name === name) {
      this.self.receiveAlive(member, claim);
      return;
    }
    if (known !== undefined && claim.incarnation <= member.incarnation) return;
    this.#revive(member, claim);
  }

  suspect(accusation: Suspect): void {
    const member = this.#context.members.get(accusation.name);
    if (member === undefined || accusation.incarnation < member.incarnation) return;
    if (!this.#acceptsIncarnation(accusation.incarnation, member)) return;
    // If the accusation has a higher incarnation, treat it as a new suspicion. Only the member itself increases its
    // incarnation, so it must have refuted the earlier suspicion. (memberlist counts such an accusation as a
    // confirmation of the earlier suspicion, and can therefore remove responsive members.)
    const refuted = accusation.incarnation > member.incarnation && member.state === "suspect";
    if (member.suspicion !== undefined && !refuted) {
      if (!member.suspicion.confirm(accusation.from)) return;
      this.#sender.broadcastMember(accusation, accusation.name);
      this.countdown.set(member, member.suspicion);
      return;
    }
    if (member.state !== "alive" && !refuted) return;
    this.countdown.stop(member);
    if (member.name === this.#context.name) {
      this.self.refute(accusation.incarnation);
      return;
    }
    this.#sender.broadcastMember(accusation, accusation.name);
    member.incarnation = accusation.incarnation;
    this.#enter(member, "suspect");
    const { profile, members, now, outbox } = this.#context;
    const expected = confirmationsExpected(profile.suspicionMultiplier, members.size);
    member.suspicion = new Suspicion(now, accusation.from, expected);
    outbox.event({ kind: "suspected", name: member.name, from: accusation.from });
    this.countdown.set(member, member.suspicion);
  }

  /** Handles a `dead` message. If this member gossips it on, `onFinished` is called when that broadcast ends. */
  dead(claim: Dead, onFinished?: () => void): void {
    const member = this.#context.members.get(claim.name);
    if (member === undefined) return;
    if (claim.incarnation < member.incarnation) {
      this.self.refuteStaleDeath(claim);
      return;
    }
    if (!this.#acceptsIncarnation(claim.incarnation, member)) return;
    if (member.state === "dead" || member.state === "left") return;
    if (member.name === this.#context.name) {
      if (!this.self.leaving) {
        this.self.refute(claim.incarnation);
        return;
      }
      if (claim.from !== claim.name) return;
    }
    this.countdown.stop(member);
    this.#sender.broadcastMember(claim, claim.name, onFinished);
    member.incarnation = claim.incarnation;
    this.#enter(member, claim.from === claim.name ? "left" : "dead");
    this.#listener.roster.gone(member);
    // Now that the member is gone, another process may use its name. If one has already tried (`claimant`), send it the
    // old member's incarnation, which it must exceed in order to join.
    if (member.claimant !== undefined) this.#sendRequiredIncarnation(member, member.claimant);
    member.claimant = undefined;
  }

  /**
   * Merges the member list from a peer's push/pull. A member that the peer reports as dead is only marked as suspect
   * here, because the peer itself may have been partitioned from a healthy member.
   */
  merge(rows: readonly MemberRow[]): void {
    const { name: self } = this.#context;
    for (const { state, ...row } of rows) {
      const { name, incarnation } = row;
      switch (state) {
        case "alive":
          this.alive({ kind: "alive", ...row });
          break;
        case "left":
          this.dead({ kind: "dead", name, incarnation, from: name });
          break;
        case "dead":
        case "suspect":
          this.suspect({ kind: "suspect", name, incarnation, from: self });
          break;
      }
    }
  }

  /** The local state for a push/pull. It includes the tombstones of members that have left, up to the member limit. */
  rows(): MemberRow[] {
    const listed = this.#context.members.values().map(rowOf);
    return [...listed, ...this.tombstones.rows()].slice(0, limits.gossipMembersMax);
  }

  /**
   * Returns true if the member died or left more than `gossipToDeadMs` ago, so that the caller can remove it from the
   * list. If such a member left gracefully, this also creates its tombstone.
   */
  forget(member: SwimMember): boolean {
    if (member.state !== "dead" && member.state !== "left") return false;
    const { now, profile } = this.#context;
    if (this.#context.ms(now - member.stateTick) <= profile.gossipToDeadMs) return false;
    // Check Serf's roster too. If a leaving member's final message was lost, SWIM marks it as dead, but its leave
    // intent still shows that it left gracefully.
    const status = this.#listener.roster.get(member.name)?.status;
    if (member.state === "left" || status === "left") this.tombstones.add(member);
    return true;
  }

  #add(claim: Alive): SwimMember {
    const member: SwimMember = {
      name: claim.name,
      address: claim.address,
      meta: claim.meta,
      versions: claim.versions,
      incarnation: 0,
      state: "dead",
      stateTick: this.#context.now,
      suspicion: undefined,
      suspicionTask: undefined,
      claimant: undefined,
      reminderTick: 0,
    };
    this.#context.members.add(member);
    return member;
  }

  /**
   * Whether to accept an `alive` message that gives a known member a different address.
   *
   * If the member is considered alive, the message is rejected as a conflict. Either two processes use the same name,
   * or the member restarted before its crash was detected.
   *
   * If the member is dead or has left, the message needs a higher incarnation, so that an outdated message cannot
   * revive the member. If the incarnation is too low, the new address is sent the incarnation that it must exceed.
   * (memberlist instead reserves the name for a configurable time, which is unlimited by default.)
   */
  #mayMove(member: SwimMember, claim: Alive): boolean {
    if (member.state === "dead" || member.state === "left") {
      if (claim.incarnation > member.incarnation) return true;
      if (this.#context.now >= member.reminderTick) {
        this.#sendRequiredIncarnation(member, claim.address);
      }
      return false;
    }
    const isOurs = member.name === this.#context.name;
    this.#context.outbox.count(isOurs ? "name_conflict" : "address_conflict");
    if (!isOurs) member.claimant = claim.address;
    this.#listener.conflict(member, claim);
    return false;
  }

  /**
   * Sends a departed member's `dead` message to a process that now uses the same name. From that message, the process
   * learns which incarnation it must exceed in order to rejoin.
   */
  #sendRequiredIncarnation(member: SwimMember, to: Address): void {
    const { name, incarnation, state } = member;
    const reminder = this.#context.ticks(limits.gossipReminderIntervalMs);
    member.reminderTick = this.#context.now + reminder;
    const from = state === "left" ? name : this.#context.name;
    this.#sender.send(to, name, { kind: "dead", name, incarnation, from });
  }

  #revive(member: SwimMember, claim: Alive): void {
    const before = member.state;
    const { address, meta } = member;
    const isSame = address.port === claim.address.port && equalBytes(address.ip, claim.address.ip);
    const changed = !isSame || !equalBytes(meta, claim.meta);
    this.countdown.stop(member);
    this.#sender.broadcastMember(claim, claim.name);
    member.incarnation = claim.incarnation;
    member.address = claim.address;
    member.meta = claim.meta;
    member.versions = claim.versions;
    member.claimant = undefined;
    if (before !== "alive") this.#enter(member, "alive");
    if (before === "dead" || before === "left") this.#listener.roster.joined(member);
    else if (changed) this.#listener.roster.updated(member);
  }

  #enter(member: SwimMember, state: SwimMember["state"]): void {
    member.state = state;
    member.stateTick = this.#context.now;
  }

  #hasCapacityFor(name: string): boolean {
    const { members } = this.#context;
    return members.size < limits.gossipMembersMax && this.#listener.roster.hasCapacityFor(name);
  }

  #acceptsIncarnation(incarnation: number, member: SwimMember | undefined): boolean {
    const isAccepted = isAcceptable(incarnation, member?.incarnation);
    if (!isAccepted) this.#context.outbox.count("incarnation_refused");
    return isAccepted;
  }
}

/** Validates an `alive` message. Returns the counter to increment if it is invalid, and undefined otherwise. */
function flawOf(claim: Alive, ours: Versions): CountName | undefined {
  if (!isMemberName(claim.name)) return "member_name_invalid";
  if (!isAddress(claim.address)) return "address_refused";
  if (!areCompatible(claim.versions, ours)) return "versions_refused";
  if (claim.meta.length > limits.gossipMetaBytesMax) return "meta_refused";
  return undefined;
}

/**
 * Whether to accept an incarnation number from a message. If a forged message could set the 32-bit maximum, the accused
 * member could not refute it with a higher number. So an incarnation may only slightly exceed the larger of `known` and
 * `gossipIncarnationMax`, a value that no normal member reaches.
 */
function isAcceptable(incarnation: number, known = 0): boolean {
  const { gossipIncarnationMax, gossipIncarnationStepMax, gossipIncarnationLast } = limits;
  return (
    Number.isSafeInteger(incarnation) &&
    incarnation >= 0 &&
    incarnation <= Math.max(gossipIncarnationMax, known) + gossipIncarnationStepMax &&
    incarnation < gossipIncarnationLast
  );
}

/**
 * Whether two members support each other's memberlist and Serf protocol versions. An incompatible member must not be
 * added to the member list, because peers would then reject every push/pull that includes the list.
 */
function areCompatible(theirs: Versions, ours: Versions): boolean {
  if (theirs.length !== 6) return false;
  return [0, 3].every((first) => supports(theirs, ours, first) && supports(ours, theirs, first));
}

/**
 * Whether the protocol version that `one` uses is within the range that `other` supports. `first` is the position of
 * the protocol's three bytes (min, max, current): 0 for memberlist, and 3 for Serf.
 */
function supports(one: Versions, other: Versions, first: number): boolean {
  const [min = 0, max = 0] = other.subarray(first);
  const current = one[first + 2] ?? 0;
  return min > 0 && current >= min && current <= max;
}

/** The number of pings before a suspect is declared dead, `probeTimeoutMs` apart. */
const FINAL_PINGS = 4;

/** Runs the suspicion timers. A suspect that has not refuted the suspicion by the deadline is declared dead. */
class Countdown {
  /** Pings a suspect again before it is declared dead; set by the prober. */
  pingAgain: (member: SwimMember) => void = () => undefined;
  readonly #context: GossipContext;
  /** Declares the member dead. Called when its suspicion timer expires. */
  readonly #end: (member: SwimMember) => void;

  constructor(context: GossipContext, end: (member: SwimMember) => void) {
    this.#context = context;
    this.#end = end;
  }

  /** Recomputes the suspicion's deadline, and declares the member dead if the deadline has passed. */
  set(member: SwimMember, suspicion: Suspicion): void {
    const { profile, members, now } = this.#context;
    const { suspicionMultiplier, suspicionMaxMultiplier, probeIntervalMs } = profile;
    const minMs = suspicionMinMs(suspicionMultiplier, members.size, probeIntervalMs);
    const maxMs = minMs * suspicionMaxMultiplier;
    const ms = suspicionMs(suspicion.confirmations, suspicion.expected, minMs, maxMs);
    const ticksLeft = suspicion.startTick + this.#context.ticks(ms) - now;
    member.suspicionTask?.cancel();
    if (ticksLeft <= 0) this.#end(member);
    else this.#countDown(member, ticksLeft);
  }

  /** Ends the suspicion, because the member is alive or gone. */
  stop(member: SwimMember): void {
    member.suspicionTask?.cancel();
    member.suspicionTask = undefined;
    member.suspicion = undefined;
  }

  /**
   * Declares the suspect dead after `ticksLeft`, and pings it a few times just before. Most members learn of a
   * suspicion only through gossip and may have missed the refutation, so each member checks the suspect directly. If
   * the suspect has really failed, this costs only a few extra packets per member.
   */
  #countDown(member: SwimMember, ticksLeft: number): void {
    const step = this.#context.ticks(this.#context.profile.probeTimeoutMs);
    const asked = Math.min(FINAL_PINGS, Math.floor((ticksLeft - 1) / step));
    const later = (ticks: number, left: number): void => {
      member.suspicionTask = this.#context.schedule.after(ticks, () => {
        if (left === 0) {
          this.#end(member);
          return;
        }
        this.pingAgain(member);
        later(step, left - 1);
      });
    };
    later(ticksLeft - asked * step, asked);
  }
}

/** This member's own state, and its reactions to gossip about itself. */
class Self {
  /** Set before this member announces its leave. From then on it does not refute its own death. */
  leaving = false;
  incarnation = 1;
  meta: Uint8Array;
  readonly #context: GossipContext;
  readonly #sender: Sender;

  constructor(context: GossipContext, sender: Sender, meta: Uint8Array) {
    this.#context = context;
    this.#sender = sender;
    this.meta = meta;
  }

  /** Builds the `alive` message that announces this member's current state. */
  alive(): Alive {
    const { name, address, versions } = this.#context;
    const { incarnation, meta } = this;
    return { kind: "alive", name, address, versions, incarnation, meta };
  }

  /**
   * Handles an `alive` message about this member. It is either an echo of this member's own broadcast, which is
   * ignored, or a message from before a restart, which may have to be refuted.
   */
  receiveAlive(member: SwimMember, claim: Alive): void {
    if (claim.incarnation < member.incarnation) return;
    const same =
      claim.incarnation === member.incarnation &&
      equalBytes(claim.meta, member.meta) &&
      equalBytes(claim.versions, member.versions);
    if (!same) this.refute(claim.incarnation);
  }

  /**
   * Refutes a claim about this member by broadcasting `alive` with an incarnation above `accused`. This also worsens
   * the local health score, because being suspected suggests that this member is slow.
   */
  refute(accused: number): void {
    this.incarnation = Math.max(this.incarnation, accused) + 1;
    this.#context.awareness.apply(1);
    this.#context.outbox.count("refuted");
    const self = this.#context.members.get(this.#context.name);
    if (self !== undefined) self.incarnation = this.incarnation;
    this.#sender.broadcastMember(this.alive(), this.#context.name);
  }

  /**
   * Handles a `dead` message with an outdated incarnation. If the message is about this member, its sender has missed
   * the refutation, so this member broadcasts `alive` again.
   */
  refuteStaleDeath(claim: Dead): void {
    if (claim.name !== this.#context.name || this.leaving) return;
    if (this.#sender.hasBroadcast(claim.name)) return;
    this.#sender.broadcastMember(this.alive(), claim.name);
  }
}
