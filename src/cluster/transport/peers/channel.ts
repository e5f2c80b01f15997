import type { Duplex } from "node:stream";
import { backoffMs, below, isError, onAbort } from "#base";
import type { Clock, Observer, Random } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import type { PeerComplaints } from "./complaints.ts";
import type { Frame } from "./frame.ts";
import type { Hello, HelloResponse, PeerIdentity } from "./hello.ts";
import { OutgoingConnection } from "./outgoing.ts";

export interface ChannelDeps {
  /** Builds the handshake message. Called for each connection, because either server's identity may have changed. */
  readonly hello: () => Hello;
  /** Opens a connection. Rejects if `signal` is aborted. */
  readonly dial: (signal: AbortSignal) => Promise<Duplex>;
  /** See `PeerLinkOptions.rejects`. */
  readonly rejects?: ((peer: PeerIdentity) => string | undefined) | undefined;
  readonly onResponse: (response: HelloResponse) => void;
  /** Called when a message was dropped. */
  readonly onUnreachable: () => void;
  /** Called when an open connection has closed. `silentMs` is how long its pings went without a pong. */
  readonly onEnded: (silentMs: number) => void;
  readonly clock: Clock;
  readonly random: Random;
  readonly observer: Observer;
  /** Shared by the connections to a peer. */
  readonly complaints: PeerComplaints;
}

/**
 * One of the connections to a peer, which is reopened after failures. Its queue is limited; the
 * oldest messages are dropped first, because the latest ones are the most useful. While the peer is
 * unreachable, messages are dropped immediately, because Raft resends them. RPC replies wait for the next connection
 * instead: their caller cannot tell that this server is unable to reach it, and would wait for its timeout.
 */
export class PeerChannel {
  readonly #deps: ChannelDeps;
  #isClosed = false;
  /** Aborts the current connection attempt or reconnection backoff. */
  #interrupt = new AbortController();
  /** Shortens the current reconnection backoff to at most `ms`. */
  #hasten: ((ms: number) => void) | undefined;
  /** The time of the last attempt that was started early because the peer sent a message. */
  #wokenAt = -Infinity;
  readonly #running: Promise<void>;
  #queue: Frame[] = [];
  #queueBytes = 0;
  /** When the newest RPC reply was queued. */
  #repliedAt = -Infinity;
  /** True if a large frame was queued since the queue last drained. `peerQueueLargeFactor` then raises its limits. */
  #hasLarge = false;
  #state: "dialing" | "open" | "away" = "dialing";
  #connection: OutgoingConnection | undefined;
  #failures = 0;
  #openedAt: number | undefined;
  #wasRejected = false;
  /** True if the current connection attempt was aborted because the peer's address changed. */
  #isOutdated = false;

  constructor(deps: ChannelDeps) {
    this.#deps = deps;
    this.#running = this.#run();
  }

  get isOpen(): boolean {
    return this.#state === "open";
  }

  /**
   * Called when the other connection to this peer has closed after `silentMs` of silence. Returns true if this
   * connection kept receiving pongs for at least `peerHungMs` of that time. The peer was then alive, so the other
   * connection must have hung.
   */
  hasOutlived(silentMs: number): boolean {
    if (!this.isOpen || this.#openedAt === undefined) return false;
    const openMs = this.#deps.clock.monotonic() - this.#openedAt;
    return Math.min(openMs, silentMs) - this.#silentMs() >= limits.peerHungMs;
  }

  send(frame: Frame): void {
    const isReply = frame.isReply === true;
    if ((this.#state === "away" && !isReply) || this.#isClosed) {
      this.#lost([frame]);
      return;
    }
    if (isReply) this.#repliedAt = this.#deps.clock.monotonic();
    if (frame.bytes > baseLimits.entryPayloadBytesMax) this.#hasLarge = true;
    else this.#hasLarge &&= this.#queueBytes + (this.#connection?.waitingBytes ?? 0) > 0;
    this.#queue.push(frame);
    this.#queueBytes += frame.bytes;
    if (this.#state === "open") this.#pump();
    this.#trimQueue();
  }

  /**
   * Cuts the reconnection backoff short, because a message from the peer shows that it is up. Outgoing messages are
   * queued until the connection opens.
   *
   * Early attempts are rate-limited. Otherwise, two servers whose connections close right after the handshake would
   * keep triggering each other's next attempt in a tight loop.
   */
  wake(): void {
    if (this.#state !== "away" || this.#wasRejected || this.#hasten === undefined) return;
    this.#state = "dialing";
    const nowMs = this.#deps.clock.monotonic();
    this.#wokenAt = Math.max(nowMs, this.#wokenAt + limits.peerWakePauseMs);
    this.#hasten(this.#wokenAt - nowMs);
  }

  /**
   * Aborts the current attempt or backoff, and dials again. An open connection is kept: it may already lead to the new
   * address, and otherwise its ping timeout closes it.
   */
  redial(): void {
    if (this.#state === "open") return;
    this.#failures = 0;
    this.#isOutdated = this.#hasten === undefined;
    this.#interrupt.abort();
    this.#connection?.cut("the peer has a new address");
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#interrupt.abort();
    this.#connection?.cut("closed by this server");
    await this.#running;
  }

  /**
   * Drops the oldest queued messages until the queue is within its limits, but never the newest message. Bytes in the
   * socket's buffer count toward the size limit. RPC replies are dropped last: they are never resent, so dropping one
   * makes its caller wait for a timeout.
   */
  #trimQueue(): void {
    const dropped: Frame[] = [];
    const inSocket = this.#connection?.waitingBytes ?? 0;
    const factor = this.#hasLarge ? limits.peerQueueLargeFactor : 1;
    while (
      this.#queue.length > factor * limits.peerQueueMessagesMax ||
      (this.#queue.length > 1 && this.#queueBytes + inSocket > factor * limits.peerQueueBytesMax)
    ) {
      const at = this.#queue.findIndex(({ isReply }) => isReply !== true);
      const [oldest] = this.#queue.splice(at < 0 || at === this.#queue.length - 1 ? 0 : at, 1);
      if (oldest === undefined) break;
      this.#queueBytes -= oldest.bytes;
      dropped.push(oldest);
    }
    this.#lost(dropped);
  }

  #dropAllButReplies(): void {
    const keepsReplies =
      !this.#isClosed && this.#deps.clock.monotonic() - this.#repliedAt < limits.peerReplyKeptMsMax;
    const isKept = ({ isReply }: Frame): boolean => keepsReplies && isReply === true;
    const dropped = this.#queue.filter((frame) => !isKept(frame));
    this.#queue = this.#queue.filter(isKept);
    this.#queueBytes = this.#queue.reduce((sum, { bytes }) => sum + bytes, 0);
    this.#lost(dropped);
  }

  #lost(frames: readonly Frame[]): void {
    if (frames.length === 0) return;
    this.#deps.observer.count("peer_messages_dropped_total", frames.length);
    if (!this.#isClosed) this.#deps.onUnreachable();
    for (const { onLost } of frames) onLost?.();
  }

  #silentMs(): number {
    return (this.#connection?.pingsOutstanding ?? 0) * limits.peerPingIntervalMs;
  }

  #pump(): void {
    const connection = this.#connection;
    let sent = 0;
    for (const frame of this.#queue) {
      if (connection?.isWritable !== true) break;
      connection.write(frame);
      this.#queueBytes -= frame.bytes;
      sent += 1;
    }
    if (sent > 0) for (const { onWritten } of this.#queue.splice(0, sent)) onWritten?.();
  }

  async #run(): Promise<void> {
    while (!this.#hasEnded()) {
      this.#state = "dialing";
      this.#openedAt = undefined;
      this.#wasRejected = false;
      const reason = await this.#connect();
      const silentMs = this.#silentMs();
      this.#connection = undefined;
      // If the attempt was aborted because the peer's address changed, nothing was sent. Keep the queue and redial.
      if (this.#takeOutdated()) continue;
      this.#state = "away";
      this.#dropAllButReplies();
      if (this.#wasOpen()) this.#deps.onEnded(silentMs);
      if (this.#hasEnded()) break;
      this.#deps.observer.count("peer_connections_failed_total");
      this.#deps.complaints.ended(this.#deps.hello().to.name, reason, this.#wasOpen());
      await this.#pause();
    }
  }

  /**
   * Reads `#isClosed` through a method. After a direct check of the field, TypeScript would assume that it stays false,
   * although the channel can close during any `await`.
   */
  #hasEnded(): boolean {
    return this.#isClosed;
  }

  #takeOutdated(): boolean {
    const isOutdated = this.#isOutdated && !this.#isClosed && !this.#wasOpen();
    this.#isOutdated = false;
    return isOutdated;
  }

  #wasOpen(): boolean {
    return this.#openedAt !== undefined;
  }

  /** Opens a connection. Resolves with the reason once the connection has closed or the attempt has failed. */
  async #connect(): Promise<string> {
    const { dial, hello, clock, observer } = this.#deps;
    this.#interrupt = new AbortController();
    const { signal } = this.#interrupt;
    const cancel = clock.after(baseLimits.handshakeTimeoutMs, () => {
      this.#interrupt.abort(new Error("the connection attempt timed out"));
    });
    let socket: Duplex;
    try {
      observer.count("peer_dials_total");
      socket = await orAborted(dial(signal), signal);
    } catch (error) {
      return reasonOf(error);
    } finally {
      cancel();
    }
    if (socket.destroyed) return "closed immediately";
    return new Promise((resolve) => {
      this.#connection = new OutgoingConnection({
        socket,
        hello: hello(),
        clock,
        onResponse: (response) => this.#handleResponse(response),
        onDrain: () => {
          if (this.#state === "open") this.#pump();
        },
        onEnd: resolve,
      });
      if (this.#hasEnded()) this.#connection.cut("closed by this server");
    });
  }

  #handleResponse(response: HelloResponse): void {
    const reason = response.kind === "welcome" ? this.#deps.rejects?.(response.from) : undefined;
    this.#wasRejected = response.kind === "refused" || reason !== undefined;
    if (reason !== undefined) {
      this.#connection?.cut(reason);
      return;
    }
    this.#deps.onResponse(response);
    if (response.kind === "refused") return;
    this.#openedAt = this.#deps.clock.monotonic();
    this.#deps.complaints.opened();
    this.#state = "open";
    this.#pump();
  }

  #pause(): Promise<void> {
    const { clock } = this.#deps;
    const lived = this.#openedAt === undefined ? 0 : clock.monotonic() - this.#openedAt;
    if (lived >= limits.peerRetryMsMax) this.#failures = 0;
    const ms = this.#pauseMs();
    this.#failures += 1;
    this.#interrupt = new AbortController();
    const { signal } = this.#interrupt;
    const endsAt = clock.monotonic() + ms;
    return new Promise((resolve) => {
      const end = (): void => {
        cancel();
        this.#hasten = undefined;
        resolve();
      };
      let cancel = clock.after(ms, end);
      this.#hasten = (sooner) => {
        cancel();
        if (sooner <= 0) end();
        else cancel = clock.after(Math.min(sooner, endsAt - clock.monotonic()), end);
      };
      onAbort(signal, end);
    });
  }

  #pauseMs(): number {
    const { peerRetryMsMin, peerRetryMsMax } = limits;
    const doubled = backoffMs(this.#failures + 1, peerRetryMsMin, peerRetryMsMax);
    const longest = this.#wasRejected ? peerRetryMsMax : doubled;
    return longest / 2 + below(this.#deps.random, longest / 2 + 1);
  }
}

/**
 * Describes a connection error. Falls back to the error code, because Node leaves the message empty when all of a
 * host's addresses have failed.
 */
function reasonOf(error: unknown): string {
  if (!isError(error)) return String(error);
  return error.message === ""
    ? ((error as NodeJS.ErrnoException).code ?? error.name)
    : error.message;
}

/**
 * Waits for a connection attempt, but rejects as soon as `signal` is aborted. If the attempt succeeds after the abort,
 * the socket is closed.
 */
function orAborted(dialled: Promise<Duplex>, signal: AbortSignal): Promise<Duplex> {
  return new Promise((resolve, reject) => {
    onAbort(signal, () => reject(signal.reason as Error));
    dialled.then((socket) => {
      if (!signal.aborted) {
        resolve(socket);
        return;
      }
      socket.on("error", () => undefined);
      socket.destroy();
    }, reject);
  });
}
