import { systemClock } from "#base";
import type {
  ConsumerHeartbeatResponse,
  FetchRequest,
  FetchResponse,
  Interceptor,
  KafkaCall,
} from "#protocols/kafka";
import * as limits from "../limits.ts";
import type { Expected } from "../patience.ts";
import { Fetches } from "./fetches.ts";
import { type GroupRequest, type GroupResponse, Members } from "./members.ts";
import { remember } from "./recent.ts";

type Answer = (request: unknown, call: KafkaCall) => unknown;

/** Receives all Kafka requests of a test server, and passes them to the parts that track them. */
export class KafkaTraffic {
  readonly fetches: Fetches;
  readonly members: Members = new Members();
  /** Without fetches. */
  readonly running: Set<Expected> = new Set();
  /** By client id. It is the only sign of progress while kafkajs handles a batch. */
  readonly producedAtMs: Map<string, number> = new Map();
  isUsed = false;
  readonly intercept: Interceptor = this.#handle.bind(this) as Interceptor;
  readonly #onChange: () => void;

  constructor(onChange: () => void) {
    this.#onChange = onChange;
    this.fetches = new Fetches(onChange);
  }

  async #handle(request: unknown, call: KafkaCall, answer: Answer): Promise<unknown> {
    this.isUsed = true;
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
      const response = await answer(request, call);
      this.members.note(call, request as GroupRequest, response as GroupResponse | undefined);
      return call.api === "ConsumerGroupHeartbeat"
        ? withShortInterval(response as ConsumerHeartbeatResponse)
        : response;
    } finally {
      this.running.delete(expected);
      this.#onChange();
    }
  }
}

function withShortInterval(response: ConsumerHeartbeatResponse): ConsumerHeartbeatResponse {
  const heartbeatIntervalMs = Math.min(
    response.heartbeatIntervalMs ?? 0,
    limits.heartbeatIntervalMs,
  );
  return { ...response, heartbeatIntervalMs };
}
