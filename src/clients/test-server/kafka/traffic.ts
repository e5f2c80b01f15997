import type { Socket } from "node:net";
import { systemClock } from "#base";
import type {
  ConsumerHeartbeatResponse,
  FetchRequest,
  FetchResponse,
  Interceptor,
  KafkaCall,
  MetadataRequest,
  MetadataResponse,
} from "#protocols/kafka";
import * as limits from "../limits.ts";
import type { Expected } from "../patience.ts";
import { Crashes } from "./crashes.ts";
import { Fetches } from "./fetches.ts";
import { type GroupRequest, type GroupResponse, Members } from "./members.ts";
import { withoutFollowers } from "./metadata.ts";
import { NewConnections } from "./new-connections.ts";
import { remember } from "./recent.ts";
import { Sessions } from "./sessions.ts";

type Answer = (request: unknown, call: KafkaCall) => unknown;

/** Receives all Kafka requests of a test server, and passes them to the parts that track them. */
export class KafkaTraffic {
  readonly fetches: Fetches;
  readonly members: Members = new Members();
  readonly sessions: Sessions;
  readonly crashes: Crashes;
  readonly newConnections: NewConnections = new NewConnections();
  /** The ids of the topics that Metadata requests have created, by name. */
  readonly autoCreated: Map<string, number> = new Map();
  /** Without fetches. */
  readonly running: Set<Expected> = new Set();
  /** By client id. It is the only sign of progress while kafkajs handles a batch. */
  readonly producedAtMs: Map<string, number> = new Map();
  isUsed = false;
  readonly intercept: Interceptor = this.#handle.bind(this) as Interceptor;
  readonly #onChange: () => void;

  constructor(onChange: () => void) {
    this.#onChange = onChange;
    this.fetches = new Fetches(onChange, (...args) => this.crashes.noteRefetches(...args));
    this.sessions = new Sessions((...args) => this.crashes.noteDeparture(...args));
    this.crashes = new Crashes(this.fetches, this.members, this.sessions);
  }

  noteConnection(socket: Socket): void {
    this.isUsed = true;
    this.newConnections.add(socket);
  }

  /** Call it before the server breaks its connections, so that their clients do not count as crashed. */
  forgetConnections(): void {
    this.fetches.forgetConnections();
    this.sessions.forgetConnections();
  }

  async #handle(request: unknown, call: KafkaCall, answer: Answer): Promise<unknown> {
    this.isUsed = true;
    this.newConnections.note(call);
    if (call.api === "Fetch") {
      return this.fetches.handle(
        request as FetchRequest,
        call,
        (changed) => answer(changed, call) as Promise<FetchResponse>,
      );
    }
    const nowMs = systemClock.monotonic();
    if (call.api === "Produce") remember(this.producedAtMs, call.clientId, nowMs);
    const expected = { untilMs: nowMs + limits.requestWaitMs };
    this.running.add(expected);
    try {
      if (call.api === "Metadata") {
        return await this.#metadata(request as MetadataRequest, call, answer);
      }
      const response = (await answer(request, call)) as GroupResponse | undefined;
      this.members.note(call, request as GroupRequest, response);
      this.sessions.note(call, request as GroupRequest, response);
      if (response?.assignment) this.fetches.forgetRefetches();
      return call.api === "ConsumerGroupHeartbeat"
        ? withShortInterval(response as ConsumerHeartbeatResponse)
        : response;
    } finally {
      this.running.delete(expected);
      this.newConnections.note(call);
      this.#onChange();
    }
  }

  async #metadata(
    request: MetadataRequest,
    call: KafkaCall,
    answer: Answer,
  ): Promise<MetadataResponse> {
    const names = request.topics?.flatMap(({ name }) => name ?? []) ?? [];
    const missing = names.filter((name) => call.topics.named(name) === undefined);
    const response = (await answer(request, call)) as MetadataResponse;
    for (const name of missing) {
      const created = call.topics.named(name);
      if (created !== undefined) remember(this.autoCreated, name, created.id);
    }
    return withoutFollowers(response, request, call);
  }
}

function withShortInterval(response: ConsumerHeartbeatResponse): ConsumerHeartbeatResponse {
  const heartbeatIntervalMs = Math.min(
    response.heartbeatIntervalMs ?? 0,
    limits.heartbeatIntervalMs,
  );
  return { ...response, heartbeatIntervalMs };
}
