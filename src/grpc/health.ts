import type { Server, ServerWritableStream } from "@grpc/grpc-js";
import { HealthImplementation, service as HEALTH_SERVICE } from "grpc-health-check";
import { LOG_SERVICE } from "../api/index.ts";

type WatchCall = ServerWritableStream<{ service: string }, { status: string }>;

/** The empty name is the whole server. */
const SERVICES = ["", LOG_SERVICE];

const UNKNOWN = Object.freeze({ service: "?" });

/**
 * Implements `grpc.health.v1.Health`. `Watch` is implemented here because the library keeps every
 * name that was ever watched, and does not end its streams at shutdown.
 */
export class Health {
  readonly #library: HealthImplementation;
  readonly #watchers = new Set<WatchCall>();
  readonly #serving = new Map<string, boolean>();

  #isClosed = false;

  /** `names`: all services that can be checked. */
  constructor(serving: boolean, names: readonly string[] = SERVICES) {
    this.#library = new HealthImplementation();
    this.setServing(serving, names);
  }

  /** Default: all services. */
  setServing(serving: boolean, names: readonly string[] = [...this.#serving.keys()]): void {
    for (const name of names) {
      this.#serving.set(name, serving);
      this.#library.setStatus(name, statusWord(serving));
    }
    for (const call of this.#watchers) this.#sendStatus(call);
  }

  /** Ends all watches. */
  close(): void {
    this.#isClosed = true;
    for (const call of this.#watchers) call.end();
    this.#watchers.clear();
  }

  addToServer(server: Pick<Server, "addService">): void {
    this.#library.addToServer({
      addService: (definition, handlers) =>
        server.addService(definition, {
          ...handlers,
          watch: (call: WatchCall) => {
            this.#watch(call);
          },
        }),
    });
  }

  #watch(call: WatchCall): void {
    // Clients without permissions can watch, for any length of time. Unknown names are not stored.
    if (!this.#serving.has(call.request.service)) call.request = UNKNOWN;
    this.#sendStatus(call);
    if (this.#isClosed) {
      call.end();
      return;
    }
    this.#watchers.add(call);
    call.on("cancelled", () => this.#watchers.delete(call));
  }

  #sendStatus(call: WatchCall): void {
    const serving = this.#serving.get(call.request.service);
    call.write({ status: serving === undefined ? "SERVICE_UNKNOWN" : statusWord(serving) });
  }
}

function statusWord(serving: boolean): "SERVING" | "NOT_SERVING" {
  return serving ? "SERVING" : "NOT_SERVING";
}

/** The serialized descriptor of `grpc/health/v1/health.proto`, with its imports. */
export function healthFileDescriptors(): Buffer[] {
  const [method] = Object.values(HEALTH_SERVICE);
  return method?.requestType.fileDescriptorProtos ?? [];
}
