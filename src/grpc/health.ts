import { createRequire } from "node:module";
import type { Server, ServerWritableStream } from "@grpc/grpc-js";
import type * as Library from "grpc-health-check";
import { LOG_SERVICE } from "../api/index.ts";
import { withFields } from "../base/index.ts";
import { addLazyService } from "./lazy-service.ts";

const require = createRequire(import.meta.url);

type WatchCall = ServerWritableStream<{ service: string }, { status: string }>;

/** The empty name is the whole server. */
const SERVICES = ["", LOG_SERVICE];

const METHODS = [
  { path: "/grpc.health.v1.Health/Check", requestStream: false, responseStream: false },
  { path: "/grpc.health.v1.Health/List", requestStream: false, responseStream: false },
  { path: "/grpc.health.v1.Health/Watch", requestStream: false, responseStream: true },
];

const UNKNOWN = Object.freeze({ service: "?" });

/**
 * Implements `grpc.health.v1.Health`. `Watch` is implemented here because the library keeps every
 * name that was ever watched, and does not end its streams at shutdown.
 */
export class Health {
  #library: Library.HealthImplementation | undefined;
  readonly #watchers = new Set<WatchCall>();
  readonly #serving = new Map<string, boolean>();

  #isClosed = false;

  /** `names`: all services that can be checked. */
  constructor(serving: boolean, names: readonly string[] = SERVICES) {
    this.setServing(serving, names);
  }

  /** Default: all services. */
  setServing(serving: boolean, names: readonly string[] = [...this.#serving.keys()]): void {
    for (const name of names) {
      this.#serving.set(name, serving);
      this.#library?.setStatus(name, statusWord(serving));
    }
    for (const call of this.#watchers) this.#sendStatus(call);
  }

  /** Ends all watches. */
  close(): void {
    this.#isClosed = true;
    for (const call of this.#watchers) call.end();
    this.#watchers.clear();
  }

  /** Loads the library now. For a port that exists to be probed. */
  addToServer(server: Pick<Server, "addService">): void {
    if (this.#library === undefined) {
      this.#library = new (loadLibrary().HealthImplementation)();
      for (const [name, serving] of this.#serving)
        this.#library.setStatus(name, statusWord(serving));
    }
    this.#library.addToServer({
      addService: (definition, handlers) =>
        server.addService(
          definition,
          withFields(handlers, {
            watch: (call: WatchCall) => {
              this.#watch(call);
            },
          }),
        ),
    });
  }

  /** Loads the library at the first call. */
  addLazilyToServer(server: Pick<Server, "addService">): void {
    addLazyService(server, METHODS, (loading) => this.addToServer(loading));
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

function loadLibrary(): typeof Library {
  return require("grpc-health-check") as typeof Library;
}

function statusWord(serving: boolean): "SERVING" | "NOT_SERVING" {
  return serving ? "SERVING" : "NOT_SERVING";
}

/** The serialized descriptor of `grpc/health/v1/health.proto`, with its imports. */
export function healthFileDescriptors(): Buffer[] {
  const [method] = Object.values(loadLibrary().service);
  return method?.requestType.fileDescriptorProtos ?? [];
}
