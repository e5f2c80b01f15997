import type { GossipContext } from "./context.ts";
import * as limits from "./limits.ts";
import type { Address, PushPull } from "./message.ts";
import type { Serf } from "./serf.ts";
import type { MemberStates } from "./states.ts";
import type { Streams } from "./streams.ts";

/** Above this number of members, the push/pull interval grows each time the cluster doubles in size. */
const SCALE_MEMBERS = 32;

export interface ExchangeEnd {
  done(membersCount: number): void;
  failed(text: string): void;
}

/**
 * Returns the interval between push/pulls (full state exchanges). It is longer in large clusters, to limit the load.
 */
export function pushPullIntervalMs(intervalMs: number, membersCount: number): number {
  if (membersCount <= SCALE_MEMBERS) return intervalMs;
  return intervalMs * (Math.ceil(Math.log2(membersCount) - Math.log2(SCALE_MEMBERS)) + 1);
}

/**
 * Exchanges complete states with another member over TCP, at a join and periodically. This corrects
 * what gossip has missed, because gossip reaches all members only with high probability.
 */
export class PushPuller {
  readonly #context: GossipContext;
  readonly #states: MemberStates;
  readonly #streams: Streams;
  readonly #serf: Serf;
  #busy = false;

  constructor(context: GossipContext, states: MemberStates, streams: Streams, serf: Serf) {
    this.#context = context;
    this.#states = states;
    this.#streams = streams;
    this.#serf = serf;
  }

  start(): void {
    const { profile, members } = this.#context;
    const intervalMs = (): number => pushPullIntervalMs(profile.pushPullIntervalMs, members.size);
    this.#context.repeat(intervalMs, () => this.#sync());
  }

  /** Starts a push/pull with the member at `to`, in order to join its cluster. Returns the id of the TCP stream. */
  join(to: Address, ignoreOld: boolean, end: ExchangeEnd): number {
    return this.#exchange(to, true, ignoreOld, end);
  }

  /** Responds to a peer's push. As in memberlist, a response is sent even if the peer's state is rejected. */
  respond(push: PushPull): PushPull {
    // Respond with the state from before the merge, so that the peer does not receive its own data.
    const local = this.#local(false);
    this.#merge(push, push.join, false);
    return local;
  }

  #sync(): void {
    const { members, name } = this.#context;
    if (this.#busy || this.#states.self.leaving) return;
    const [member] = members.pick(1, (each) => each.name !== name && each.state === "alive");
    if (member === undefined) return;
    this.#busy = true;
    const end = (): void => {
      this.#busy = false;
    };
    this.#exchange(member.address, false, false, { done: end, failed: end });
  }

  #exchange(to: Address, join: boolean, ignoreOld: boolean, end: ExchangeEnd): number {
    const timeoutMs = this.#context.profile.streamTimeoutMs;
    return this.#streams.open(to, this.#local(join), timeoutMs, {
      replied: (message) => {
        if (message.kind === "error") {
          end.failed(message.text);
        } else if (message.kind !== "push-pull") {
          end.failed(`the peer responded with "${message.kind}" instead of its state`);
        } else if (this.#merge(message, join, ignoreOld)) {
          end.done(message.members.length);
        } else {
          end.failed("the peer's protocol versions are not compatible");
        }
      },
      failed: (text) => end.failed(text),
    });
  }

  #local(join: boolean): PushPull {
    return { kind: "push-pull", join, members: this.#states.rows(), serf: this.#serf.local() };
  }

  #merge(remote: PushPull, join: boolean, ignoreOld: boolean): boolean {
    const { outbox, members } = this.#context;
    const alive = [...remote.members, ...members.values()].filter(({ state }) => state === "alive");
    const fits = remote.members.length <= limits.gossipMembersMax;
    if (!fits || !versionsFit(alive)) {
      outbox.count("push_pull_refused");
      return false;
    }
    this.#states.merge(remote.members);
    if (remote.serf !== undefined) this.#serf.merge(remote.serf, join, ignoreOld);
    return true;
  }
}

/**
 * Whether each member's current protocol version lies within every member's supported range. The memberlist and Serf
 * versions are checked separately.
 */
function versionsFit(members: readonly { readonly versions: Uint8Array }[]): boolean {
  for (const [min, max, current] of [
    [0, 1, 2],
    [3, 4, 5],
  ] as const) {
    let lowest = 0;
    let highest = 255;
    for (const { versions } of members) {
      lowest = Math.max(lowest, versions[min] ?? 0);
      highest = Math.min(highest, versions[max] ?? 0);
    }
    for (const { versions } of members) {
      const spoken = versions[current] ?? 0;
      if (spoken < lowest || spoken > highest) return false;
    }
  }
  return true;
}
