/**
 * Forwards worker calls from a follower to the leader. They share a connection with Raft's entries, which drops
 * messages if too many bytes are queued. So only a few calls run at a time, and the follower fetches a long response in
 * chunks.
 *
 * `work`: the subject, prefixed with its length as a u16, then a WorkRequest. The reply: 0 and a WorkResponse, or 1 ·
 * ticket u32 · length u32. `workPiece`: ticket u32 · position u32. The reply has the bytes from there on. `schedule`:
 * the subject, then a ScheduleRequest. The reply: a ScheduleResponse.
 */
import {
  decodeScheduleRequest,
  decodeScheduleResponse,
  decodeWorkRequest,
  decodeWorkResponse,
  encodeChange,
  encodeScheduleRequest,
  encodeScheduleResponse,
  encodeWorkRequest,
  encodeWorkResponse,
  explainOverlap,
} from "#api/codecs";
import { limitError, ProglogError, reported, Semaphore } from "#base";
import type {
  Clock,
  ConfigurationMember,
  Observer,
  ScheduleRequest,
  ScheduleResult,
  WorkRequest,
  WorkResponse,
} from "#base";
import { isPoll, workBudget } from "#server/service";
import type { WorkControl } from "#server/service";
import type { PeerCalls } from "#cluster/transport";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "../limits.ts";

const WHOLE = 0;
const CHUNKED = 1;

function busy(): ProglogError {
  const message =
    "too many worker calls are waiting for the leader: retry later, or call the leader";
  return limitError("consumer_calls", message, { notAppended: true });
}

/** The leader, and a signal that is aborted soon after a different leader is known. */
export interface WorkLeader {
  readonly member: ConfigurationMember;
  readonly replaced: AbortSignal;
}

/** The follower's side of forwarded worker calls. */
export class WorkSender {
  readonly #calls: Pick<PeerCalls, "call">;
  readonly #observer: Observer;
  readonly #requests = new Semaphore(limits.forwardedWorkCallsMax);
  readonly #chunkSlots = new Semaphore(limits.forwardedWorkChunksMax);

  constructor(calls: Pick<PeerCalls, "call">, observer: Observer) {
    this.#observer = observer;
    this.#calls = calls;
  }

  /**
   * `leaderNow` is called when the call gets a slot, and throws if the call should no longer be sent. A call that was
   * sent is not cancelled when its client cancels, because only its response names the leases to release.
   */
  async send(
    request: WorkRequest,
    subject: string,
    leaderNow: () => WorkLeader,
  ): Promise<WorkResponse> {
    return this.#inSlot(encodeWorkRequest(request), subject, async (payload) => {
      const leader = leaderNow();
      const reply = await this.#call(leader, "work", payload);
      if (reply[0] === WHOLE) return decodeWorkResponse(reply.subarray(1));
      return decodeWorkResponse(await this.#fetch(leader, reply, subject));
    });
  }

  async schedule(
    request: ScheduleRequest,
    subject: string,
    leaderNow: () => WorkLeader,
  ): Promise<ScheduleResult[]> {
    const message = encodeScheduleRequest(request, request.changes.map(encodeChange));
    // Keep waiting even if the leader is replaced: only its response tells the outcome, and the call cannot be retried.
    const options = { timeoutMs: baseLimits.forwardTimeoutMs };
    return this.#inSlot(message, subject, async (payload) => {
      const reply = await this.#calls
        .call(leaderNow().member, "schedule", payload, options)
        .catch((caught: unknown) => {
          throw caught instanceof ProglogError ? explainOverlap(caught) : caught;
        });
      return decodeScheduleResponse(asBuffer(reply));
    });
  }

  #inSlot<T>(
    message: Buffer,
    subject: string,
    exchange: (payload: Buffer) => Promise<T>,
  ): Promise<T> {
    if (!this.#requests.mayWait(subject, limits.forwardedWorkWaitingMax)) {
      throw reported(this.#observer, busy(), subject);
    }
    const name = Buffer.from(subject);
    const head = Buffer.alloc(2);
    head.writeUInt16LE(name.length);
    const payload = Buffer.concat([head, name, message]);
    const units = Math.ceil(payload.length / limits.forwardedWorkCallBytes);
    return this.#requests.run(
      () => exchange(payload),
      subject,
      Math.min(units, limits.forwardedWorkCallsMax),
    );
  }

  #fetch(leader: WorkLeader, reply: Buffer, subject: string): Promise<Buffer> {
    return this.#chunkSlots.run(async () => {
      const ticket = reply.readUInt32LE(1);
      const length = reply.readUInt32LE(5);
      const chunks: Buffer[] = [];
      for (let at = 0; at < length; at += limits.forwardedWorkChunkBytes) {
        const asked = Buffer.alloc(8);
        asked.writeUInt32LE(ticket, 0);
        asked.writeUInt32LE(at, 4);
        // The call itself was carried out, so an error must not have `notAppended`.
        const chunk = await this.#call(leader, "workPiece", asked).catch((caught: unknown) => {
          throw new ProglogError("UNAVAILABLE", ProglogError.from(caught).message);
        });
        chunks.push(chunk);
      }
      return Buffer.concat(chunks);
    }, subject);
  }

  async #call(leader: WorkLeader, method: "work" | "workPiece", payload: Buffer): Promise<Buffer> {
    const { member, replaced: signal } = leader;
    const options = { timeoutMs: baseLimits.forwardTimeoutMs, signal };
    try {
      return asBuffer(await this.#calls.call(member, method, payload, options));
    } catch (caught) {
      if (!signal.aborted || ProglogError.from(caught).code !== "CANCELLED") throw caught;
      throw new ProglogError("UNAVAILABLE", `${member.name} lost leadership before it responded`);
    }
  }
}

interface KeptResponse {
  readonly bytes: Buffer;
  readonly cancelExpiry: () => void;
}

/**
 * The leader's side of forwarded worker calls. A forwarded call never waits for a lease, and is never forwarded again.
 */
export class WorkReceiver {
  readonly #local: WorkControl;
  readonly #clock: Clock;
  /** Responses that wait to be fetched, by follower and then by ticket, oldest first. */
  readonly #kept = new Map<number, Map<number, KeptResponse>>();
  #ticket = 0;

  constructor(calls: Pick<PeerCalls, "handle">, local: WorkControl, clock: Clock) {
    this.#local = local;
    this.#clock = clock;
    calls.handle("work", (payload, { replicaId }) => this.#respond(asBuffer(payload), replicaId));
    calls.handle("schedule", async (payload) => {
      const { subject, message } = partsOf(asBuffer(payload));
      return encodeScheduleResponse(
        await local.schedule(decodeScheduleRequest(message), { subject }),
      );
    });
    calls.handle("workPiece", (payload, { replicaId }) =>
      this.#chunk(asBuffer(payload), replicaId),
    );
  }

  close(): void {
    for (const [from, responses] of this.#kept) {
      for (const ticket of responses.keys()) this.#drop(from, ticket);
    }
  }

  async #respond(payload: Buffer, from: number): Promise<Uint8Array> {
    const { subject, message } = partsOf(payload);
    const request = decodeWorkRequest(message, workBudget());
    const caller = { subject, heldMs: isPoll(request) ? request.waitMs : undefined };
    const response = await this.#local.work(Object.assign(request, { waitMs: 0 }), caller);
    const bytes = encodeWorkResponse(response);
    if (bytes.length <= limits.forwardedWorkCallBytes) {
      return Buffer.concat([Buffer.of(WHOLE), bytes]);
    }
    const reply = Buffer.alloc(9, CHUNKED);
    reply.writeUInt32LE(this.#keep(from, bytes), 1);
    reply.writeUInt32LE(bytes.length, 5);
    return reply;
  }

  #keep(from: number, bytes: Buffer): number {
    const ticket = (this.#ticket = (this.#ticket + 1) >>> 0);
    const responses = this.#kept.get(from) ?? new Map<number, KeptResponse>();
    let keptBytes = bytes.length;
    for (const response of responses.values()) keptBytes += response.bytes.length;
    if (keptBytes > limits.forwardedWorkKeptBytesMax) {
      throw limitError(
        "read_memory",
        "too many large records are waiting to be sent to this server: retry the call, or call the leader",
      );
    }
    const cancelExpiry = this.#clock.after(baseLimits.forwardTimeoutMs, () =>
      this.#drop(from, ticket),
    );
    this.#kept.set(from, responses.set(ticket, { bytes, cancelExpiry }));
    // A follower has at most `forwardedWorkCallsMax` calls in flight, so if more responses are kept, it must have
    // abandoned the oldest.
    const [oldest = ticket] = responses.keys();
    if (responses.size > limits.forwardedWorkCallsMax) this.#drop(from, oldest);
    return ticket;
  }

  #chunk(asked: Buffer, from: number): Uint8Array {
    const ticket = asked.readUInt32LE(0);
    const start = asked.readUInt32LE(4);
    const bytes = this.#kept.get(from)?.get(ticket)?.bytes;
    if (bytes === undefined) {
      throw new ProglogError(
        "UNAVAILABLE",
        "the leader no longer has the response: retry the call",
      );
    }
    const end = start + limits.forwardedWorkChunkBytes;
    if (end >= bytes.length) this.#drop(from, ticket);
    return bytes.subarray(start, end);
  }

  #drop(from: number, ticket: number): void {
    const responses = this.#kept.get(from);
    responses?.get(ticket)?.cancelExpiry();
    responses?.delete(ticket);
    if (responses?.size === 0) this.#kept.delete(from);
  }
}

function partsOf(payload: Buffer): { subject: string; message: Buffer } {
  const end = 2 + payload.readUInt16LE(0);
  return { subject: payload.toString("utf8", 2, end), message: payload.subarray(end) };
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
