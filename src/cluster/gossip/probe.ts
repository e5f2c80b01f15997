import type { GossipContext } from "./context.ts";
import type { Suspicion } from "./lifeguard.ts";
import * as limits from "./limits.ts";
import { sameAddress, type SwimMember } from "./member.ts";
import type { Ack, Address, IndirectPing, Nack, Ping, Source, Suspect } from "./message.ts";
import type { Task } from "./schedule.ts";
import type { Sender } from "./sender.ts";
import type { MemberStates } from "./states.ts";
import type { Streams } from "./streams.ts";

/** The memberlist protocol versions from which a peer supports nacks and TCP pings. */
const NACK_VERSION = 4;
const TCP_PING_VERSION = 3;
/** During an indirect probe, the direct ping is repeated this many times per `probeTimeoutMs`. */
const PINGS_PER_TIMEOUT = 4;

/** A ping outside the regular probe rounds, sent on behalf of another member or to resolve a name conflict. */
interface Call {
  readonly kind: "call";
  readonly onAck: () => void;
}

interface Probe {
  readonly kind: "probe";
  readonly member: SwimMember;
  readonly startTick: number;
  readonly endTick: number;
  nacksExpected: number;
  nacks: number;
  tcpAcked: boolean;
  readonly tasks: Task[];
}

/**
 * The failure detector. It probes one member at a time. If the member does not respond, other
 * members probe it too, and a TCP ping is tried. The member is suspected only if nothing succeeds
 * within the interval (SWIM, section 3.1; nacks and the extended interval: Lifeguard, section
 * IV-A).
 */
export class Prober {
  readonly #context: GossipContext;
  readonly #sender: Sender;
  readonly #states: MemberStates;
  readonly #streams: Streams;
  readonly #waiting = new Map<number, Probe | Call>();
  /** The suspicions for which this member already sends reminders to the suspect (see `#remind`). */
  readonly #reminded = new WeakSet<Suspicion>();
  #sequence: number;
  #busy = false;
  #late = false;
  #relaysCount = 0;

  constructor(context: GossipContext, sender: Sender, states: MemberStates, streams: Streams) {
    this.#context = context;
    this.#sender = sender;
    this.#states = states;
    this.#streams = streams;
    this.#sequence = context.random.u32();
    states.countdown.pingAgain = (member) => this.#accuse(member, this.#newPing(member));
  }

  start(): void {
    const intervalMs = (): number => this.#context.profile.probeIntervalMs;
    this.#context.repeat(intervalMs, () => this.#probeNext());
  }

  ping(ping: Ping, from: Address): void {
    if (ping.name !== "" && ping.name !== this.#context.name) return;
    // Ignore this member's own pings. During a name conflict, it pings the other address that claims its name. If that
    // address is an old one that still leads here, an ack would wrongly suggest that a second process uses the name.
    if (this.#isOurs(ping.source)) return;
    const to = ping.source ?? from;
    const name = ping.source?.name ?? "";
    const ack = ackOf(ping.sequence);
    const { farewell } = this.#sender;
    if (farewell.length === 0) this.#sender.send(to, name, ack);
    else this.#sender.sendOnly(to, name, ack, ...farewell);
  }

  indirectPing(request: IndirectPing, from: Address): void {
    const { profile, outbox } = this.#context;
    if (this.#relaysCount >= limits.gossipRelaysMax) {
      outbox.count("relay_limit");
      return;
    }
    const { source, target, name } = request;
    const respond = (message: Ack | Nack): void =>
      this.#sender.send(source ?? from, source?.name ?? "", message);
    const sequence = this.#nextSequence();
    this.#relaysCount += 1;
    const timeout = this.#context.after(profile.probeTimeoutMs, () => {
      if (!this.#waiting.delete(sequence)) return;
      this.#relaysCount -= 1;
      if (request.nack) respond({ kind: "nack", sequence: request.sequence });
    });
    const onAck = (): void => {
      timeout.cancel();
      this.#relaysCount -= 1;
      respond(ackOf(request.sequence));
    };
    this.#waiting.set(sequence, { kind: "call", onAck });
    this.#sender.send(target, name, this.#ping(sequence, name));
  }

  ack(ack: Ack): void {
    const probe = this.#waiting.get(ack.sequence);
    if (probe === undefined) return;
    this.#waiting.delete(ack.sequence);
    if (probe.kind === "probe") this.#succeed(probe);
    else probe.onAck();
  }

  nack(nack: Nack): void {
    const probe = this.#waiting.get(nack.sequence);
    if (probe?.kind === "probe") probe.nacks += 1;
  }

  /**
   * Pings an address repeatedly for up to `ms` milliseconds, to learn whether a member with this name responds there.
   * The member need not be in the member list.
   */
  call(to: Address, name: string, ms: number, onAck: () => void): void {
    const { schedule, profile, now } = this.#context;
    const sequence = this.#nextSequence();
    const endTick = now + this.#context.ticks(ms);
    const pause = this.#context.ticks(profile.probeTimeoutMs);
    this.#waiting.set(sequence, { kind: "call", onAck });
    const ask = (): void => {
      if (!this.#waiting.has(sequence)) return;
      if (this.#context.now >= endTick) {
        this.#waiting.delete(sequence);
        return;
      }
      this.#sender.sendOnly(to, name, this.#ping(sequence, name));
      schedule.after(pause, ask);
    };
    ask();
  }

  #probeNext(): void {
    // A probe can outlast the interval if local health is poor. The next probe then starts as soon as it finishes.
    if (this.#busy) {
      this.#late = true;
      return;
    }
    const { members, name } = this.#context;
    const member = members.nextToProbe(
      (each) => each.name !== name && (each.state === "alive" || each.state === "suspect"),
      (each) => this.#states.forget(each),
    );
    if (member !== undefined) this.#begin(member);
  }

  #begin(member: SwimMember): void {
    const { schedule, profile, awareness, now } = this.#context;
    const sequence = this.#nextSequence();
    const ping = this.#ping(sequence, member.name);
    const lasts = this.#context.ticks(awareness.scale(profile.probeIntervalMs));
    const timeout = this.#context.ticks(profile.probeTimeoutMs);
    const probe: Probe = {
      kind: "probe",
      member,
      startTick: now,
      endTick: now + lasts,
      nacksExpected: 0,
      nacks: 0,
      tcpAcked: false,
      tasks: [],
    };
    this.#busy = true;
    this.#waiting.set(sequence, probe);
    probe.tasks.push(
      schedule.after(timeout, () => this.#askOthers(probe, sequence)),
      schedule.after(lasts, () => this.#fail(probe, sequence)),
    );
    if (member.state === "alive") {
      this.#sender.send(member.address, member.name, ping);
      return;
    }
    // A suspect receives the suspicion with the ping, so that it can refute immediately (Lifeguard,
    // IV-C).
    this.#accuse(member, ping);
  }

  /**
   * Repeatedly sends the suspect a `suspect` message and a ping until the suspicion ends, so that the suspect can
   * return its refutation with an ack. memberlist spreads refutations only by gossip. When a third of all packets are
   * lost, some of those refutations arrive too late.
   */
  #remind(member: SwimMember, suspicion: Suspicion): void {
    this.#context.after(this.#context.profile.probeTimeoutMs, () => {
      if (member.suspicion !== suspicion) return;
      this.#accuse(member, this.#newPing(member));
      this.#remind(member, suspicion);
    });
  }

  /**
   * Sends a `suspect` message and a ping to the suspect in one packet. The `suspect` message comes first, so that the
   * receiver can piggyback its refutation on the ack.
   */
  #accuse(member: SwimMember, ping: Ping): void {
    this.#sender.sendOnly(member.address, member.name, this.#accusationOf(member), ping);
  }

  #accusationOf({ incarnation, name }: SwimMember): Suspect {
    return { kind: "suspect", incarnation, name, from: this.#context.name };
  }

  /**
   * Repeats an unanswered direct ping until the probe ends, so that packet loss does not cause a false suspicion. This
   * adds no traffic when the first ping is acknowledged in time.
   */
  #askAgain(probe: Probe, sequence: number): void {
    const { schedule, profile, now } = this.#context;
    const { address, name } = probe.member;
    this.#sender.sendOnly(address, name, this.#ping(sequence, name));
    const pause = this.#context.ticks(profile.probeTimeoutMs / PINGS_PER_TIMEOUT);
    if (now + pause >= probe.endTick) return;
    probe.tasks.push(schedule.after(pause, () => this.#askAgain(probe, sequence)));
  }

  #askOthers(probe: Probe, sequence: number): void {
    const { members, profile, name, now } = this.#context;
    const { member } = probe;
    this.#askAgain(probe, sequence);
    const helpers = members.pick(
      profile.indirectProbes,
      (each) => each.name !== name && each.name !== member.name && each.state === "alive",
    );
    for (const helper of helpers) {
      if ((helper.versions[1] ?? 0) >= NACK_VERSION) probe.nacksExpected += 1;
      this.#sender.send(helper.address, helper.name, {
        kind: "indirect-ping",
        sequence,
        target: member.address,
        name: member.name,
        nack: true,
        source: this.#source(),
      });
    }
    if ((member.versions[1] ?? 0) < TCP_PING_VERSION) return;
    const timeoutMs = this.#context.ms(Math.max(1, probe.endTick - now));
    this.#streams.open(member.address, this.#ping(sequence, member.name), timeoutMs, {
      replied: (reply) => {
        if (reply.kind === "ack" && reply.sequence === sequence) probe.tcpAcked = true;
      },
      failed: () => undefined,
    });
  }

  #succeed(probe: Probe): void {
    const { awareness, outbox, now } = this.#context;
    awareness.apply(-1);
    const latencyTicks = now - probe.startTick;
    outbox.event({ kind: "probed", name: probe.member.name, latencyTicks });
    this.#end(probe);
  }

  #fail(probe: Probe, sequence: number): void {
    const { awareness, outbox } = this.#context;
    this.#waiting.delete(sequence);
    const { member } = probe;
    if (probe.tcpAcked) {
      outbox.event({ kind: "tcp-only", name: member.name });
      this.#end(probe);
      return;
    }
    outbox.count("probe_failed");
    // The members that were asked to probe indirectly send a nack if they cannot reach the target either. A missing
    // nack suggests a problem with this member's own network, so each one worsens the local health score.
    const missing = probe.nacksExpected - probe.nacks;
    awareness.apply(probe.nacksExpected > 0 ? Math.max(0, missing) : 1);
    this.#states.suspect(this.#accusationOf(member));
    const { suspicion } = member;
    if (suspicion !== undefined && !this.#reminded.has(suspicion)) {
      this.#reminded.add(suspicion);
      this.#remind(member, suspicion);
    }
    this.#end(probe);
  }

  #end(probe: Probe): void {
    for (const task of probe.tasks) task.cancel();
    this.#busy = false;
    if (!this.#late) return;
    this.#late = false;
    this.#probeNext();
  }

  #ping(sequence: number, name: string): Ping {
    return { kind: "ping", sequence, name, source: this.#source() };
  }

  /** Creates a ping whose ack is not tracked. Its purpose is to make a suspect send back its refutation. */
  #newPing({ name }: SwimMember): Ping {
    return this.#ping(this.#nextSequence(), name);
  }

  #source(): Source {
    const { name, address } = this.#context;
    return { name, ip: address.ip, port: address.port };
  }

  #isOurs(source: Source | undefined): boolean {
    const { name, address } = this.#context;
    return source?.name === name && sameAddress(source, address);
  }

  /**
   * Returns the next ping sequence number. The counter starts at a random 32-bit value, so that forged acks and acks
   * from before a restart are unlikely to match a pending ping.
   */
  #nextSequence(): number {
    this.#sequence = (this.#sequence + 1) >>> 0;
    return this.#sequence;
  }
}

export function ackOf(sequence: number): Ack {
  return { kind: "ack", sequence, payload: null };
}
